// Package admin implements v1.ClusterService, the interface for operators of a cluster.
//
// A Service has no state of its own but a journal of the latest events, which is only for people.
// It queries the members of the replica sets through the node's router, and the membership for the
// list of nodes. Every node therefore gives the same answers for the whole cluster, even before the
// store exists. Changes use operations of the masters that are safe at any time, so two operators
// on different nodes cannot do harm.
//
// # Bootstrapping
//
// Each node has the name of its replica set in its configuration. Plan groups the nodes by these
// names and distributes the buckets. A replica set is created by one call to one of its members, in
// this order: the Raft group, the names of all planned replica sets, the weight, the buckets, and
// finally the cluster's ID, which marks the replica set as complete.
//
// If this is interrupted, the next bootstrap finds out which replica sets are complete. It checks
// that all planned ones are present, and continues with the rest. It only distributes buckets that
// no replica set has.
//
// With cluster.bootstrap, the nodes do this themselves (Form). Each one asks all storage nodes, and
// Shape.nextStep decides from the answers what it does for its own replica set.
//
// # Checking
//
// Masters report which buckets they have. During a move, a bucket may seem to have no owner or two,
// because both sides are queried one after the other. Suspicious buckets are therefore queried
// again until they are correct or no longer change.
//
// The rows of a replica are compared between two identical readings of the master, at an index that
// the replica has reached. Only then is a difference a real one.
package admin
