// Package legacy knows the formats of release 15dfdb1, feature level 1, so that no other package has to. Level 1 differs
// from level 2 in these ways:
//
//	meta.json      has no copy and no id of the replica set; a member without a vote is "mute"
//	arguments      of the functions on partitions and queues have version 1, except those of a batch
//	meta row       has version 2, and counts no bytes
//	backlog keys   have 0x10 added to the priority
//	leases         have version 1 or 2, without the size of the body
//	timers         of retries are on the wall clock
//	expiry         has no rows
//
// Rows are migrated by commands in the log, not on each member by itself. So all members end up with the same rows, a
// member that lags or is rebuilt meanwhile needs nothing special, and a crash at any point loses no more than the step
// that was under way. The log before these commands still has those of 15dfdb1, which are carried out as they were then.
package legacy
