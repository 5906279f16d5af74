package attempt

import "time"

// LeaseKey has the Lease in a handler's context.
type LeaseKey struct{}

// Lease is for a handler whose work runs elsewhere, and may go on without it. Only the handler's goroutine may use it.
type Lease interface {
	// SetTime changes the lease time from the next extension on, which becomes due at once. It does not wait.
	SetTime(d time.Duration)
	// MarkUnstarted makes the release of the task say that no work on it has begun.
	MarkUnstarted()
	// Keep waits for d while the lease is extended, and gives the handler's slot to another task. If the worker stops first, Keep
	// returns early and leaves the lease to expire after d. The handler's outcome is then not reported.
	Keep(d time.Duration)
}
