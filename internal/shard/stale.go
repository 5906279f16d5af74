package shard

import "time"

// A replica set that returns with older data may claim buckets that others have. This file decides what becomes of
// its copies.
//
// The upper half of a transfer number is the bucket's epoch. Whatever breaks the history of a bucket begins a new
// one: a forced creation, and a recovery. Within an epoch, each owner got its rows from the one before, so a higher
// number proves that a copy descends from another. Across epochs it proves nothing, and a person has to choose.

// epochZero is the Unix time from which epochs are counted, in seconds.
const epochZero = 1_700_000_000

// EpochFloor returns the transfer number above which a new epoch begins, given the highest one that any replica set
// remembers. The time keeps it apart from epochs that only a backup remembers.
func EpochFloor(highest uint64, now time.Time) uint64 {
	// The upper limit leaves room for later epochs, however wrong the clock is.
	return max(highest, uint64(min(max(now.Unix()-epochZero, 0), 1<<31))*forcedJump)
}

// NextEpoch returns the first transfer number of the epoch above EpochFloor.
func NextEpoch(highest uint64, now time.Time) uint64 { return EpochFloor(highest, now) + forcedJump }

// SameEpoch reports whether two transfer numbers of a bucket belong to one unbroken history.
func SameEpoch(a, b uint64) bool { return a/forcedJump == b/forcedJump }

// Holds reports whether the replica set has all rows of the bucket: it owns it, or can still take it back.
func (r Row) Holds() bool { return r.Owns() || r.State == Sent }

// Verdict is what a recovered replica set does with its copy of a bucket.
type Verdict uint8

// Verdicts.
const (
	// Uncontested: the other replica set is no reason not to serve the copy.
	Uncontested Verdict = iota
	// Contested: the copy is kept and not served, until one of the two is gone.
	Contested
	// Superseded: the other copy descends from this one, which can be deleted.
	Superseded
)

// Against judges the recovered copy r by the state and the transfer number of the bucket at another replica set.
func (r Row) Against(other Row) Verdict {
	// With an equal number, the other one is the destination of this one's move.
	later := other.Transfer > r.Transfer || other.Transfer == r.Transfer && (r.Moving() || r.State == Sent)
	switch {
	case !other.Holds():
		// However high its number is, the transfer may have been aborted, or have brought the bucket back.
		return Uncontested
	case later && (SameEpoch(r.Transfer, other.Transfer) || r.State == Receiving):
		return Superseded
	case !later && (other.State == Sent || r.State == Receiving):
		return Uncontested // an ordinary move, which ends by itself
	}
	return Contested
}

// Resumes reports whether an uncontested copy begins a new epoch, given the highest transfer number that the other
// replica sets have seen. A SENT bucket does unless its destination may still take it: it is the only copy left.
func (r Row) Resumes(highest uint64) bool {
	return r.Owns() || r.State == Sent && highest != r.Transfer
}

// resumed returns the row after EventResume.
func (r Row) resumed(floor uint64) Row {
	if !r.Holds() {
		return r
	}
	if r.State == Sending || r.State == Sent {
		r.State = owned(r.ReadOnly)
	}
	return Row{State: r.State, Transfer: max(r.Transfer, floor) + forcedJump}
}
