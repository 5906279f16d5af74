// Package keyspace has the two things needed to address rows in the store: spaces, and the hash of a sharding key.
//
// Package shard re-exports both. They live here so that a partition's state machine can use them without depending on
// the store's errors, and through those on gRPC and protobuf.
package keyspace
