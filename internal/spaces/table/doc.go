// Package table keeps rows with fields and indexes in a bucket. It is the untyped core of package
// store/space: a field is a value that package tuple has encoded.
//
// Every bucket stores the schema that applies to it, and how far its new indexes are built. What a
// command does follows from this row and never from declarations in the member's program. Members
// with different programs therefore write the same rows, and the state of a migration moves, splits
// and recovers with the bucket.
//
//	inherited row: schema                          → version of this layout, Schema, progress
//	schema 0 space 0 0 primary key                 → Row
//	schema 0 space 0 index 0 parts, primary key    → primary key
//	schema 0 space 0 unique index 0 parts          → primary key; like other indexes if a part is nil
//
// Keys of rows and entries contain the fields of the sharding key, so no two buckets have the same.
// The exported structs are encoded into rows and commands, so their fields must not change.
package table
