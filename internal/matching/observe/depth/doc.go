// Package depth measures how many tasks every queue has and how long the oldest one has been waiting, for metrics.
//
// The numbers come from the rows in the store, so they do not depend on which partitions are in memory: a queue whose
// workers are gone, or a whole cluster after a restart, shows what waits. Adding and completing tasks costs nothing
// more, because each write of a partition contains its counts anyway.
//
// With many queues, the work follows what has changed. The monitor keeps the numbers of all queues, and reads only those
// again that the journals of the replica sets name, or that have leases or tasks whose time has come. Few queues are
// all read again if that holds for any of them.
//
// Only an owner can tell when a lease ends and what becomes of its task. So partitions that are found with leases and
// without an owner are loaded. Partitions that their queue has forgotten, as after a restore, are reclaimed.
//
//	read.go      the function that reads the partitions and queues of one bucket, in pages
//	occupied.go  finds the buckets that are worth reading
//	census.go    adds partitions up to queues
//	summary.go   decides which queues are shown by name
//	monitor.go   measures again and again, at a limited rate, on one node of the cluster
//	journal.go   the function that tells which rows a member has written
//	follow.go    reads only the queues that have changed
//	counts.go    what the history of queues gets
//	metrics.go   what Prometheus gets
package depth
