// Package repair checks and fixes the stored rows of one partition, a page at a time. rows.Check decides what is wrong
// and what to do about it; this package orders the passes and the writes.
//
// Fixing acts as an owner of the partition: it raises the range id and writes ordinary batches. So no earlier owner can
// write any more, and if a later one takes the partition, fixing fails without harm and can be repeated.
package repair
