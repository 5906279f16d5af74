// Package bulk changes many tasks at once: operations, purges, redrives, and moves to a dead-letter queue. Package
// bulkrules decides what an operation does next, and describes the protocol.
//
//	start.go     a root stores, and stops, an operation
//	run.go       the root's job, which asks the partitions for steps
//	step.go      a partition applies one page
//	handled.go   handled failures and started runs
//	purge.go, redrive.go, move.go     the calls that wait for their result
//
// partition/update_tasks.go applies a page, and rows/operations.go stores an operation.
package bulk
