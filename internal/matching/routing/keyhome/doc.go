// Package keyhome decides which partition accepts the tasks of a key, so that no two partitions ever hold the same key.
// It is pure: package matching carries the messages and reads the rows.
//
// A key's home follows from the number of write partitions. When that changes, the key stays where it is, as a stray,
// until nothing is left of it there. The rule has three parts:
//
//   - The home accepts a key once all of its former homes have said that they do not hold it. If one does, the home
//     passes the tasks on to that one.
//   - Any other partition accepts a key only while it holds it, and otherwise passes the tasks on to the home.
//   - "I do not hold it" is final for a placement. Before a partition says so, it refuses all adds that were decided
//     under older placements, lets those of strays finish, and waits until its writes are durable.
//
// So the strays of a partition only ever become fewer, and a home can remember what it was told. Once no partition
// has strays, the former homes can be forgotten.
//
// The tests explore all interleavings of this while a queue goes from 4 to 16 to 2 partitions and owners are killed.
package keyhome
