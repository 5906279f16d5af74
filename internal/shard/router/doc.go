// Package router sends calls to the replica set that has their bucket.
//
// It keeps nothing on disk. A call names a bucket, a mode (write or read, and which members may
// answer a read), a function and its arguments. The router finds the replica set and its master.
// Until the caller's context ends, it follows the bucket when it moves, waits while it changes
// hands, and finds the new master when the old one is lost.
//
// # What it knows
//
// The router keeps a discovery stream to every member of every replica set (storagerpc: Discover).
// Members report who the master is, and masters report which buckets they have, and each change as
// it happens. Errors of calls also update the router. If it does not know where a bucket is, it
// asks all replica sets, once for all callers that wait.
//
// # Who waits
//
// Calls that wait for the same bucket share a queue. One of them, the leader, tries again after a
// pause that grows; the others try rarely. News about the bucket, or the first success, wakes all
// of them. So a bucket that cannot be written costs a few requests per second, whatever the number
// of callers.
//
// # One process
//
// A replica set in the same process is a *storage.Storage that is called directly. A router that
// has only such replica sets (on a single node) has no goroutines and no connections.
//
// # Files
//
//	call.go, mode.go, retry.go          calls on one bucket, who answers them, and when they are repeated
//	mapcall.go                          calls on many buckets, or on a replica set
//	notifier.go, majority.go            waiting for news, and not waiting without a majority
//	topology.go, set.go, member.go      replica sets and their members
//	discover.go, routes.go              finding buckets, and references that keep them in place
//	masters.go                          who leads each bucket, for the placement of partitions
//	sync.go                             waiting for replicas, and measuring their lag
//	info.go, alerts.go, functions.go    the state of the cluster, and what is wrong with it
//	admin.go, split.go, remains.go      administration, doubling the buckets, and what is left of a replica set
package router
