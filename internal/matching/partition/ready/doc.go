// Package ready is the part of a partition that keeps the ready tasks in memory, and decides which one a poll gets next.
// Like the partition, it does no I/O: it adds rows to batches, asks for reads, and takes their results.
//
// Tasks go by priority, then by pass, then by sequence number (rows.Position). The pass is a virtual time: with every task, a
// fairness key advances by the inverse of its weight, so a key with many tasks does not hold up the others. Tasks that came
// due have no pass. They take the next turn of their key, and within the key go by how long they have been ready.
//
//	queue.go, task.go    adding, taking and removing tasks
//	lanes.go             which fairness key goes next
//	fairness_queue.go    which task of that key goes next
//	fairness_passes.go   the passes of new tasks
//	fairness_rates.go    the rate limits of keys; also token_bucket.go and throttle.go
//	fairness_tokens.go   these limits from one owner to the next
//	fairness_loans.go    these limits over all partitions
//	flows.go             the tasks of each key, for a named limit
//	kinds*.go            polls that take only some kinds
//	window*.go           how much of the backlog is in memory
//	head.go              the age of the backlog, by which polls are spread
package ready
