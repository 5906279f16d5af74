// Package membership provides the list of nodes in a cluster, with their roles and addresses. It
// also distributes small entries to all nodes.
//
// A Membership represents a node in the cluster. Start creates one that finds other nodes by gossip
// (SWIM with the Lifeguard improvements, by hashicorp/memberlist). Static creates one with a fixed
// list of nodes. Both provide immutable snapshots (View), notify subscribers of changes, and keep
// entries.
//
// Each node has its own view, and views can differ for a moment. Correctness must not depend on
// them: they only say which node to ask, and the store fences.
//
// # Admission
//
// If a node has another cluster ID or another number of buckets, both sides reject it with a
// RefusedError that says why, and ignore its data. A node is also rejected if its name is already
// in use by a running node at another address, or if it does not support the cluster's feature level.
//
// # Joining and leaving
//
// Seeds are contacted indefinitely, with increasing pauses, so nodes can start in any order. Nodes
// that disappeared without leaving are contacted too, so that the halves of a partitioned network
// find each other again.
//
// A node that leaves can announce the second at which it stops being active (Drain), so that all
// nodes switch at the same time. A start time does the same for a node that joins. It is only set
// when the node's clock agrees with those of the active nodes (Waits).
//
// # Links
//
// Gossip goes round a broken link, and uses another port than calls do. So each node also tells which calls
// fail (Node.Links). Package reach has the rules for that.
//
// # Entries
//
// An entry is a small value with a key that every node receives, for example the master of a
// replica set. It has a version, and the highest version wins. If versions are equal, the entry
// from the node with the greater name wins. Entries remain when the node that published them is
// gone.
//
// Sources: Das, Gupta, Motivala, "SWIM", DSN 2002; Dadgar, Phillips, Currey, "Lifeguard", 2018.
package membership
