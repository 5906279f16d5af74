package queuerow

import (
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/autoscale/scaling"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
)

// Revision is what a partition remembers of its queue's row, to notice when the row goes back.
type Revision struct {
	created, updated, placement, counts int64 // in unix nanoseconds; counts is 0 unless they are managed
	Partitions                          int32
}

// AheadOf reports whether r has something that a row lacks. Each version is compared, because a restored row may have
// been changed again, and a lost one created again.
func (r Revision) AheadOf(q *v1.StoredQueue) bool {
	row := RevisionOf(q)
	return r.updated > row.updated || r.placement > row.placement || (row.counts != 0 && r.counts > row.counts) ||
		(r.created != row.created && r.Partitions > row.Partitions)
}

// RevisionOf returns the revision of a row.
func RevisionOf(q *v1.StoredQueue) Revision {
	return Revision{
		created: q.GetCreatedAt().AsTime().UnixNano(), updated: q.GetUpdatedAt().AsTime().UnixNano(),
		placement: PlacementVersion(q), counts: CountsOf(q).GetVersion(), Partitions: KnownPartitions(q),
	}
}

// Overtake makes a row newer than r, and has it poll all partitions of r.
func Overtake(q *v1.StoredQueue, r Revision, now int64) (err error) {
	old := RevisionOf(q)
	version := 1 + max(now, r.updated, r.placement, r.counts, old.updated, old.placement, old.counts)
	q.UpdatedAt = convert.Timestamp(version)
	q.ReadPartitions = max(q.GetReadPartitions(), r.Partitions)
	if q.Placement == nil {
		q.Placement = &v1.StoredPlacement{}
	}
	q.Placement.Version = version
	// The lost placements are unknown, so any partition may have any id.
	all := max(old.Partitions, r.Partitions)
	q.PastPartitions = []*v1.PastPartitions{{WritePartitions: all, Reach: all}}
	q.KeyPlacement = &v1.StoredKeyPlacement{Version: version, Fewest: 1, Most: all, Changes: q.GetKeyPlacement().GetChanges() + 1}
	if Managed(q) {
		q.ScalingState, err = scaling.Widen(q.GetScalingState(), r.Partitions, version)
	}
	return err
}
