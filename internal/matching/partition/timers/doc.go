// Package timers is the part of a partition that keeps its scheduled tasks: delays, which wait for a time of the wall clock, and
// pauses before retries, which wait for a duration on the partition's own clock. Like the partition, it does no I/O: it adds rows to
// batches, asks for reads, and takes their results.
//
// A timer goes this way:
//
//	Add ──▶ only in the store ──Read──▶ in memory ──Promote──▶ fetching ──Fetched──▶ ready, which is the partition's business
//
// Its row stays in the store until the task is leased.
//
//	table.go   adding and deleting timers, and what the partition may ask about them
//	index.go   the earliest timers of one clock, and the reads that fill them up
//	fetch.go   reading the bodies of tasks that came due
//	count.go   how many tasks are due, when they do not all fit into memory
package timers
