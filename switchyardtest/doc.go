// Package switchyardtest tests programs that use Switchyard against the real server, which it runs in the test's process
// with its data in memory.
//
//	yard := switchyardtest.Start(t)
//	signUp(yard.Client, "ann@example.com")
//	yard.RequireAdded(t, "mail", switchyard.Task{Kind: "welcome"})
//	yard.Drain(t, mux).RequireCompleted(t)
//	yard.Advance(t, 24*time.Hour)
//
// Each test has a server of its own, so tests can run in parallel. Whatever takes a testing.TB ends the test if it fails,
// and must be called from that test's goroutine.
package switchyardtest
