// Package owner keeps the table of the partitions that a node has in memory, and loads and unloads them.
//
// A node takes a partition when a call needs it (load.go), when the queue's root asks it to (force.go), or when its
// alarm rings. Loading increments the range ID in the store, which fences off the previous owner (package fence).
//
// A node loses a partition when:
//
//   - the ring assigns it to another node (janitor.go)
//   - another node has taken it, so that the store rejects a write or a read, or one fails for another reason
//   - polls wait in it, and the node cannot reach a majority of its replica set (janitor.go)
//   - it has been idle for Options.IdleTime (janitor.go), or another one needs its room (evict.go, memory.go)
//   - it is deleted, with its queue or because the queue has shrunk ([Table.WhileDeleting])
//   - it panics, or is repaired ([Table.WhileUnloaded])
//   - the node shuts down ([Table.Stop])
//
// partition/failure.go decides what happens to the requests in flight.
package owner
