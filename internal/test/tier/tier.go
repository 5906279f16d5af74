package tier

import (
	"os"
	"slices"
	"testing"
)

// A Kind of test decides where it runs. Its value is its name, which is how the runner finds it in the source.
type Kind string

const (
	// CI needs a program such as PostgreSQL, or too much time for make test.
	CI Kind = "CI"
	// Verify takes minutes, and runs only in make verify.
	Verify Kind = "Verify"
	// NoRace never runs with the race detector: it computes much on one goroutine, counts allocations, or judges built
	// programs from outside. It may be declared together with CI.
	NoRace Kind = "NoRace"
)

// Attribute is the key under which a test that is left out reports its kind to go test -json.
const Attribute = "tier"

// Declare skips the test unless this run includes all of its kinds.
func Declare(t testing.TB, kinds ...Kind) {
	t.Helper()
	tier := current()
	if !slices.Contains([]string{"", "test", "ci", "verify"}, tier) {
		t.Fatalf("TEST_TIER is %q; use test, ci or verify", tier)
	}
	for _, kind := range kinds {
		if testing.Short() || !kind.runsIn(tier, RaceDetector) {
			t.Attr(Attribute, string(kind))
			t.Skipf("this run leaves out tier.%s", kind)
		}
	}
}

func (k Kind) runsIn(tier string, race bool) bool {
	switch k {
	case CI:
		return tier != "test"
	case Verify:
		return tier == "verify"
	case NoRace:
		return !race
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
