// Package spread decides which buckets move, so that the partitions of each busy queue are spread over the replica sets in
// proportion to their weights. It does no I/O and reads no clock.
//
// A Tracker turns samples of the load into a ranked list of busy queues. Plan then evens out the number of partitions of
// each, not their rates, so a load that merely fluctuates gives it nothing to do.
//
// Partitions can share a bucket. A move must therefore make its queue more even, and no queue of a higher rank less so.
// This also means that the moves come to an end.
package spread
