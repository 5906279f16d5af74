// Package permits is a partition's side of a named limit; package arbiter has the protocol. Like the partition, it does no I/O and
// reads no clock. partition/named_limit.go connects the two.
//
// A partition asks only for tasks that a worker would take, so that a queue without workers keeps nothing from the others. A permit
// names its tasks, and goes back unless a poll comes for it at once. Nothing here is stored: the next owner asks anew.
//
//	gate.go      questions and answers
//	takers.go    the polls for which it is worth asking
//	wants.go     which tasks it asks for
//	charges.go   the requests that are running: their costs, further calls and outcomes
//	backoffs.go  the tasks that an outage may have sent into backoff
package permits
