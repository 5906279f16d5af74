// Package storage gives the rows of a replica set their meaning: buckets with states, and functions
// registered by name, which are the only way to read and write the rows.
//
// A write function runs on every replica, in the order of the log, on one bucket. The state of the
// bucket is checked at the same position of the log, so the check can never be stale. A read
// function runs on a snapshot.
//
// # Rows
//
// A row is (bucket, space, key) → (hash, value). hash is the 32-bit hash of the row's sharding key,
// so that buckets can be split later. In the engine:
//
//	key     bucket (4 bytes, big endian) | space (1 byte) | key
//	value   hash (4 bytes, big endian) | value
//
// So each bucket is one range of keys, and each space of a bucket is one, too.
//
// Bucket 0 is not a real bucket. Its space 1, "_bucket", records which buckets are here, and in
// which state. Its space 0 belongs to the engine.
//
// # Spaces
//
// The numbers of spaces are on disk. 0 to 15 are reserved for this package (kv uses 8). The others
// are for its users.
//
// # Files
//
//	storage.go, registry.go             calls of functions, and their registration
//	machine.go                          what a command of the log does, on every member
//	limits.go                           limits on names, rows and results; panics of functions
//	own_writes.go                       letting a function read what it has written
//	peer_functions.go                   refusing functions that other members lack
//	buckets.go, bucketrows.go           the buckets that are here, and their states
//	move_steps.go                       the commands that change these states
//	send*.go, move_*.go, capture.go     moving buckets away while they are written
//	receive.go                          the destination's side of a move
//	chunk.go, chunk_table.go            the rows of a move, as they are sent and logged
//	recovery.go                         moves that lost the member that worked on them
//	fence.go                            not serving buckets that may belong to others
//	stale.go                            buckets that had left before the replica set was recovered
//	split*.go                           doubling the number of buckets
//	inherited.go                        rows that both halves of a split bucket keep
//	compare*.go, differences.go         comparing the rows of the members
//	cut.go, write_gate.go, restore.go   snapshots for a backup; closing the replica set for a restore
//	expunge.go                          getting deleted rows out of the files
//	refs.go                             keeping a bucket where it is
//	mapcall.go                          calls on many buckets
//	requests.go                         applying a write once, however often it is sent
//	observe.go                          listeners for bucket states, and the history behind replication lag
//	level.go, inspect.go                the feature level; whether this program can use stored data
//	metadata.go, members.go             the replica set: names, weight, lock, members
//
// These files stay one package because calls, moves, splits and comparisons are all steps of one state
// machine: they share the bucket table, its locks and the transaction of a command. Separating them would
// export that state without hiding anything.
package storage
