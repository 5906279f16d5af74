// Package scaling determines the number of partitions of a queue.
//
// A Manager belongs to the root partition of a queue. It is notified of added tasks and of the
// state of each partition, and regularly proposes new counts. A proposal takes effect only after it
// has been stored (Commit).
//
// New tasks go to the first Write partitions, and polls to the first Read ones. To remove
// partitions, the Manager first reduces the write count in steps. The surplus partitions are polled
// until they report that they are empty, and only then does the read count follow. No task is
// therefore ever in a partition without polls.
//
// The package does no I/O, reads no clock and uses no random numbers. A Manager is not safe for
// concurrent use.
package scaling
