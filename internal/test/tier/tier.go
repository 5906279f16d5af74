package tier

import (
	"os"
	"testing"
)

// A Kind of test decides where it runs. Its value is its name, which is how the runner finds it in the source.
type Kind string

const (
	// Slow is left out of make quick.
	Slow Kind = "Slow"
	// Sequential computes much on one goroutine, or counts allocations. It runs in make test, and never with the race detector.
	Sequential Kind = "Sequential"
	// Simulation is like Sequential, but tries many seeds or orders of events, and so runs in make ci.
	Simulation Kind = "Simulation"
	// CI needs a program such as PostgreSQL, or too much time for make test. It runs in make ci, with the race detector.
	CI Kind = "CI"
	// Process judges built programs from outside, where the race detector does not look. It runs in make ci, without it.
	Process Kind = "Process"
	// Verify runs only in make verify.
	Verify Kind = "Verify"
)

// Attribute is the key under which a test that is left out reports its kind to go test -json.
const Attribute = "tier"

// Declare skips the test unless this run includes its kind.
func Declare(t testing.TB, kind Kind) {
	t.Helper()
	switch tier := current(); tier {
	case "", "test", "ci", "verify":
		if testing.Short() || !kind.runsIn(tier, RaceDetector) {
			t.Attr(Attribute, string(kind))
			t.Skipf("this run leaves out tier.%s", kind)
		}
	default:
		t.Fatalf("TEST_TIER is %q; use test, ci or verify", tier)
	}
}

func (k Kind) runsIn(tier string, race bool) bool {
	switch k {
	case Sequential:
		return !race
	case CI:
		return tier != "test"
	case Simulation, Process:
		return tier != "test" && !race
	case Verify:
		return tier == "verify"
	}
	return true
}

// LeaveTo skips a test that has a make target of its own, which sets its flags and prepares what it needs.
func LeaveTo(t testing.TB, target string) {
	t.Helper()
	t.Attr(Attribute, target)
	t.Skipf("make %s runs it", target)
}

// Long reports whether a test should take its long form. make deep runs every test that asks.
func Long() bool { return current() == "verify" }

// Missing ends a test for lack of a program. That is a failure in make ci and make verify, and otherwise a skip.
func Missing(t testing.TB, err error) {
	t.Helper()
	if tier := current(); tier == "ci" || tier == "verify" {
		t.Fatal(err)
	}
	t.Skip(err)
}

func current() string { return os.Getenv("TEST_TIER") }
