package turn

// State is valid until the partition opens, takes or ends a batch.
type State struct {
	// Now is the monotonic clock, in unix nanoseconds.
	Now int64
	// Newest is the number of the newest batch. All batches up to Durable are durable.
	Newest, Durable uint64
	// Idle says that no batch is open, waiting or being written.
	Idle bool
	// Closing says that the partition is about to leave memory, and so begins no work that nobody waits for.
	Closing bool
}

// Readable reports whether a read that begins now sees all changes up to a batch.
func (s State) Readable(batch uint64) bool {
	// A batch that has stayed empty is never written, so it never becomes durable.
	return batch <= s.Durable || s.Idle
}
