// Package autoscale manages the partition count of a queue, on the owner of its root. Package scaling makes the decisions.
//
// The counts and what the manager remembers are in the queue's row, where everything
// that concerns the queue as a whole looks for its partitions anyway. A change is
// swapped in against the row that it was worked out from, so a root that has lost its
// partition cannot interfere with its successor. A partition reads the row after it
// was taken, so it never goes by older counts than those that were in effect when it
// was loaded.
//
// Before the read count falls below a partition, that partition is dropped: its owner
// says that there is no task in it, dead ones included, and deletes its rows. When
// the owner cannot be reached, or the partition is not in memory, the root does that
// itself in the store, and fences a possible owner by it.
package autoscale
