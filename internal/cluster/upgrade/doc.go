// Package upgrade takes a node, and with it the cluster, from one feature level to the next. docs/upgrading.md describes it
// for operators.
//
// Inspect looks at a data directory before the node changes anything in it. Once the node runs, its Service does the rest.
//
// Each replica set records the level in its log, and the cluster's level is the highest of these. Nodes learn it from their
// own member and from gossip, and a master whose replica set is behind raises it, after it has migrated the rows. So a
// finish that is cut short completes by itself, and a replica set that is added later catches up.
//
// Whether all nodes support a level is decided from what the running ones remember of the others; see Roster.
package upgrade
