// Package raftrpc carries the messages between the members of a Raft group over gRPC.
//
// A [Transport] is both the client and the server: it is the raft.Transport of this member, and is
// registered with a gRPC server for calls from other members. Members are identified by ID. Their
// addresses are looked up for each connection, so they can change.
//
// # Connections
//
// There are two connections to each member. One is for heartbeats and votes, which must not wait
// behind large entries. The other one is for entries and snapshots. If heartbeats time out, both
// connections are closed and opened again. After a network failure, a new connection works long
// before an old one has noticed that it is broken. From feature level 6 on, heartbeats share a stream.
//
// A [Prober] has a third connection, with which a replica tests that it can call its master.
//
// # Entries
//
// Entries are sent over one stream per term and member. Many requests can be in flight, and are
// answered in order. The receiver skips entries that it has already applied and that Raft can no
// longer look up there. If a member cannot be reached, the transport retries at a steady rate,
// because Raft itself would wait longer and longer.
//
// Requests and large entries are split into messages of about half a megabyte. The number and size
// of requests in flight are limited for each member.
//
// # Identification
//
// The first message of every stream and each single request has the cluster ID, the name of the
// replica set, and the identities of the sender and the receiver. If they do not match, the request
// is rejected with FAILED_PRECONDITION.
//
// The identity of a member is created with its data directory; see [NewIdentity]. A member that has
// lost its data is therefore a new member. It has no vote until its group gives it one, and does
// not count for a master that knew the old member.
package raftrpc
