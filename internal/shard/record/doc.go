// Package record is the form in which rows of the store travel to a backup and are kept there. It does not depend on
// the engine, and is covered by the data promise.
//
//	record  length of key (uvarint) | key | length of value (uvarint) | value
//	key     bucket (4 bytes, big endian) | space (1 byte) | key of the row
//	value   hash of the sharding key (4 bytes, big endian) | value of the row
//
// A list of records is sorted by key. In a list of changes, a record with an empty value deletes its row.
package record
