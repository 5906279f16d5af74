// Package trend keeps the last hour of every queue in memory, one value a minute.
//
// The history belongs to no partition, so it is complete whichever of them are loaded, and wherever they are. One node,
// the history owner, writes it. That is the node on which package depth counts the tasks of all queues in the store, which
// gives it the number of ready tasks and their age. A count begins at each half and full minute. What only the owners of
// partitions know, they report to it. Every 15 seconds:
//
//	0 s   each node asks its partitions what was added, completed and failed, and which workers they have
//	1 s   it sends the sums for each queue to the owner
//	4 s   the owner enters the reports and the last count, and has package lag judge each queue
//	6 s   the other nodes copy the newest minutes from the owner
//
// So every node that could become the history owner has the history. One that has just joined fetches it from the others.
// A report is sent once and never repeated; one that is lost leaves the counts of its minute too low.
//
//	book.go       the rings of minutes, and their compact form
//	recorder.go   the steps above
//	wire.go       reports and histories as messages between nodes
//	kinds.go      the kinds that wait, and that no worker takes
//	problems.go   the queues in trouble, for alerts
//	metrics.go    the workers that each queue wants, and its silent and unhandled tasks, for Prometheus
package trend
