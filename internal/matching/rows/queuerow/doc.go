// Package queuerow encodes a queue's row and interprets it: its partition counts, the placement of its IDs and keys, and its revision.
// It does no I/O. Package fanout reads and writes the row.
package queuerow
