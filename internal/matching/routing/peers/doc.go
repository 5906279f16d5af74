// Package peers connects the matching nodes of a cluster. It implements fanout.Peers with the
// membership of the cluster and the hash ring of its matching nodes. It also carries
// MatchingService (conn.go), with a server for the partitions of an engine, and a client that has
// the same interface as an engine.
//
// A partition belongs to the master of its bucket if the rule of that replica set says so, and the
// master is an active matching node (assignments.go). Otherwise package routing finds it on the ring,
// which has the matching nodes that package reach chooses.
// Assignments, ring and connections are kept in a snapshot, which is replaced on news from gossip or the
// router, and read without a lock. The engine is notified of each change, but searches the store only
// once a second while buckets move. A [Relay] serves callers that know only the ring.
//
// Connections to a node that has left are closed after a delay, so that its last answers can
// arrive. If the node returns before that, they are used again. The delay is short if gossip no
// longer lists the node, so that calls do not wait for one that is frozen.
//
// A socket on which calls wait is pinged while it is quiet, and closed when it stays silent (watch.go). Until there is
// a new one, calls to that node fail at once, so that their callers look for the owner again.
//
// Errors keep their reason: a [Client] returns the error that the engine on the other node
// returned. If the connection is lost after a request that changes something was sent, the reason
// is OUTCOME_UNKNOWN. If nothing was sent, it is NOT_READY.
package peers
