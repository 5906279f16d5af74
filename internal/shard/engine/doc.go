// Package engine defines the interface between the meaning of a replica set's rows and their
// storage.
//
// An engine stores the rows of a replica set, and applies commands in the same order on all
// members. For the engine, keys and values are just bytes. The [Machine], which package storage
// implements, knows about functions and the states of buckets.
//
// There are two engines. Package raftengine replicates the log with Raft, and keeps the rows on each member's disk. Package
// pgengine keeps both in PostgreSQL. They pass the same tests, those of package enginetest, and only openEngine in package node
// chooses between them. What others must know of the difference is in [Status].
package engine
