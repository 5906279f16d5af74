// Package engine defines the interface between the meaning of a replica set's rows and their
// storage.
//
// An engine stores the rows of a replica set, and applies commands in the same order on all
// members. For the engine, keys and values are just bytes. The [Machine], which package storage
// implements, knows about functions and the states of buckets.
//
// [Engine] is deliberately small, so that a database that runs the functions in its transactions could implement it:
//
//	Propose              apply a command
//	View, ReadBarrier    read a snapshot; wait until reads reflect all committed commands
//	Watch, Status        report changes of mastership, and the member's state
//	NoRoom, Size         report a nearly full disk, and the size of a key range
//	BucketCount, Close   report the number of buckets; shut down
//
// Package raftengine is the only implementation. To add another, make it pass the conformance tests of package
// enginetest, and open it in openEngine (internal/node/core.go). Replica sets of several members also need [Group],
// verifying files needs [Verifier], and comparing members needs a Tx that is a [Freezer]. The offline commands
// "switchyard check" and "switchyard recover" know only raftengine's files.
package engine
