package shard

// A replica set that was recovered from a lagging member may have forgotten that buckets have left. This file
// decides which of its copies are stale. A higher transfer number alone proves nothing: that transfer may have
// been aborted, or have brought the bucket back, and then the recovered copy is the only one.

// Holds reports whether the replica set has all rows of the bucket: it owns it, or can still take it back.
func (r Row) Holds() bool { return r.Owns() || r.State == Sent }

// SupersededBy reports whether r is a stale copy, given that another replica set holds the bucket at a transfer.
// Two copies never supersede each other.
func (r Row) SupersededBy(transfer uint64) bool {
	if r.Moving() || r.State == Sent {
		return transfer >= r.Transfer // with an equal number, the other one is the destination
	}
	return transfer > r.Transfer
}

// ForcedBefore reports whether the bucket was created by force between r and a later transfer. The later copy
// may then lack the rows of r.
func (r Row) ForcedBefore(transfer uint64) bool { return transfer/forcedJump > r.Transfer/forcedJump }
