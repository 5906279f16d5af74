// Package tier lets a test say where it runs: in make test, make ci or make verify.
//
//	tier.Declare(t, tier.CI)
//
// A test that declares nothing runs in make test, and with the race detector in make ci. A declaration may stand in a helper
// of the same package. The packages that make/tests.mk lists in LONG_PACKAGES run only in make ci.
//
// The Makefile sets TEST_TIER to test, ci or verify. Without it, go test runs all but the long forms, and skips the tests
// whose programs are not installed.
package tier
