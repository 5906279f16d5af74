// Package rebalancer distributes buckets over replica sets in proportion to their weights.
//
// # Planning
//
// Target returns how many buckets each replica set should have, and Imbalance how far they are from
// this. MakePlan determines which buckets to move, so that as few as possible move. A schedule
// selects the moves that can start now within the limits. These parts do no I/O and read no clock.
//
// # Busy queues
//
// Equal numbers of buckets do not mean equal load, because a queue has only a few partitions. Package
// spread chooses buckets of busy queues to move, and planExchange the idle ones that go the other way.
// The two goals do not conflict: an exchange keeps the numbers, and these are balanced with idle
// buckets as long as there are any.
//
// # Execution
//
// A Rebalancer exists on every node with storage, but is active only on the master of the replica
// set with the smallest name. This requires no election and no configuration. It acts only if all
// known replica sets have answered and together own every bucket.
//
// # Concurrent rebalancers
//
// Two rebalancers can be active for a moment: if a master does not know yet that it has been
// replaced, or if two replica sets do not know each other yet. This does no harm:
//
//   - Moves are safe, whoever requests them, and a bucket that is already moving is rejected.
//   - A destination counts all buckets that it receives, whoever sends them.
//   - A rebalancer that sees moves of another one waits until they have finished.
//
// In the worst case, a bucket moves once more than necessary.
package rebalancer
