// Package placement interprets the rule that says whether partitions belong to the masters of their buckets or are placed by
// the hash ring. It does no I/O and reads no clock.
//
// Each replica set stores the rule for its own partitions, and its master reports it to the routers. So a node learns of
// the master and the rule together. Masters copy the newest rule from each other. Package peers applies it.
package placement
