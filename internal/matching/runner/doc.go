// Package runner runs the state machine of a partition. Each partition in memory has one goroutine, which passes events
// in and carries out the work that comes back: writes, reads, calls to other partitions and background jobs. Many
// callers share a turn of this loop, a batch and a sync.
//
// The runner knows no feature. It starts their calls and jobs through its [Host], and they see it as a [job.Partition].
//
//	runner.go    the fields, by who uses them
//	loop.go      the goroutine
//	submit.go    how callers hand over requests and wait for answers
//	store.go     writes, reads and lookups
//	config.go    the queue's settings and partition counts
//	jobs.go      background jobs
//	panics.go    what a panic does to its partition
package runner
