// Package runner runs the state machine of a partition, one turn at a time. A turn passes the waiting events in and starts the
// work that comes back: writes, reads, calls to other partitions and background jobs. A caller who finds the runner resting takes
// the turn itself. Events that arrive meanwhile share the next one, on a goroutine that ends when none are left.
//
// The runner knows no feature. It starts their calls and jobs through its [Host], and they see it as a [background.Partition].
//
//	runner.go    the fields, by who uses them
//	loop.go      turns
//	submit.go    how callers hand over requests and wait for answers
//	together.go  requests that share a sync
//	store.go     writes, reads and lookups
//	config.go    the queue's settings and partition counts
//	jobs.go      background jobs
//	panics.go    what a panic does to its partition
package runner
