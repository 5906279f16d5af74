// Package routing names partitions and decides which node owns each (owner.go). Placement.Home (placement.go)
// decides which partition gets a task; clients and owners both apply it, and rows/queuerow/placement.go stores it.
// choose.go and weights.go have the arithmetic for spreading tasks and polls. Rings, counts, backlogs, time
// and randomness are parameters, and nothing here waits or makes calls.
//
// The owner of a partition follows from its key on the ring of matching nodes (Owner).
// Basic routing gives every partition a key of its own. Spread routing gives a batch of
// partitions one key and lays its members on successive nodes of the ring, so that the
// partitions of a queue lie evenly on the nodes. A Gradual setting moves the keys from
// one batch size to another over time, each at its own moment, the same on every node.
//
// A task goes to a partition by the random bits of its id; a poll goes where this client
// has the fewest. When the backlogs of all partitions are known, writes go in proportion
// to the room below a cap, and polls in proportion to the backlog. This is how Temporal's
// matching client chooses; keys, owners and moments are equal to its vectors.
package routing
