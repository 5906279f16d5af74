// Package claims is the part of a partition that keeps the index of unique values: which tasks and windows claim each value. Like
// the partition, it does no I/O: it adds rows to batches, asks for reads, and takes their results. Package unique decides what an
// add does with what the index says.
//
//	index.go    how the claims follow their tasks, and the claim expiries that bring a value up again
//	round.go    what is known about the values of the adds that are being decided
//	read.go     the read of a round
//	filter.go   a filter that spares new values that read
//
// Times are on the partition's own clock, unless they are those of a task.
package claims
