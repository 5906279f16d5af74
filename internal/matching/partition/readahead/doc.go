// Package readahead is the part of a partition that finds tasks of some kinds further back in the store, when tasks of other kinds
// fill its memory. Like the partition, it does no I/O: it asks for reads, and takes their results.
//
// For each priority of the backlog and each clock of the timer index, a Reader knows the spans in which tasks of its kinds
// may be only in the store. At first that is everything. Reads take these spans away, and each task that is left to the
// store adds its position. So a reader looks at a row about once, however long the row stays.
package readahead
