// Package fanout is the client side of task queues. It selects the partition for a call and finds
// the owner of the partition. Calls that concern the whole queue go to all partitions. The package
// steps in every frontend, and in processes that connect to the matching nodes directly.
//
//	AddTasks                     to the home of the task's ID (placement.go; the rule is in routing/placement.go)
//	PollTasks                    where this client has the fewest polls, or by backlog (choose.go)
//	CompleteTasks and the like   to the partition that the lease token names (tasks.go)
//	DescribeQueue, PurgeQueue …  to all partitions, with merged answers (partitions.go, describe.go)
//	CreateQueue, UpdateQueue …   to the queue's row in the store (queues.go, rows.go)
//
// A client uses the partition counts that it has seen last. If they are too outdated, the partition
// rejects the call and returns the current ones. Clients therefore do not have to be notified of
// changes (counts.go).
//
// If an owner does not answer, the call is repeated at its successor. Adds have IDs and leases have
// tokens, so a repeated call is recognised. outcomes.go determines what its answer means for the
// caller.
//
// Package explain reads the queues through an Inspector (inspect.go).
package fanout
