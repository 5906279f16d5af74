package testclock

// GatherKey is the key of a Gather in the context of a worker.
type GatherKey struct{}

// Gather forms batches in place of a worker, which would wait in real time.
// It returns when the member's batch has run, or never will.
type Gather func(Member)

// Member is a task that waits for a call of a batch handler.
type Member struct {
	// Handler is the same for members that can share a call, which takes at most Size of them.
	Handler any
	Size    int
	Item    any
	// Call calls the handler with the Items of members.
	Call func(items []any)
}
