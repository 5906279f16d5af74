package queuerow

import (
	"bytes"
	"cmp"
	"slices"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/autoscale/scaling"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/keyhome"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// A queue's row says which partition is the home of an id, and which may have been before. "Routing by task ID" in
// docs/partitions.md has the rule.

// maxPast is the most outlines of past placements that a row has.
const maxPast = 64

// PlacementOf returns the placement that a queue's row prescribes.
func PlacementOf(q *v1.StoredQueue) routing.Placement {
	n := min(max(q.GetWritePartitions(), 1), routing.MaxPartitions)
	return routing.NewPlacement(n, BacklogsOf(q.GetPlacement().GetBacklog()), q.GetPlacement().GetBacklogCap())
}

// BacklogsOf decodes the backlog of each partition from its one-byte form.
func BacklogsOf(levels []byte) []int64 {
	backlogs := make([]int64, len(levels))
	for p, level := range levels {
		backlogs[p] = scaling.Backlog(level)
	}
	return backlogs
}

// PlacementVersion returns the version of a row's placement. Versions are times, so that they keep growing when a queue
// is deleted and created again.
func PlacementVersion(q *v1.StoredQueue) int64 {
	return cmp.Or(q.GetPlacement().GetVersion(), q.GetCreatedAt().AsTime().UnixNano())
}

// OutlineOf returns the outline of a past placement.
func OutlineOf(p *v1.PastPartitions) routing.Outline {
	return routing.Outline{Partitions: p.GetWritePartitions(), Reach: p.GetReach()}
}

// Forgotten reports whether all ids that were accepted under a past placement may be used again. now is in unix
// nanoseconds.
func Forgotten(p *v1.PastPartitions, now int64) bool {
	return p.GetUntil() != nil && now-p.GetUntil().AsTime().UnixNano() >= rows.DedupWindow
}

// SetPlacement spreads new tasks over the first write partitions of a queue, by the backlogs if there is a cap (limit),
// and remembers the placement before. It reports whether the row has changed.
func SetPlacement(q *v1.StoredQueue, write int32, backlog []byte, limit, now int64) bool {
	next := &v1.StoredPlacement{Version: max(now, PlacementVersion(q)+1)}
	if routing.NewPlacement(write, BacklogsOf(backlog), limit).Outline().Reach > 0 {
		next.Backlog = backlog[:write]
		next.BacklogCap = limit
	}
	if p := q.GetPlacement(); write == q.GetWritePartitions() && next.BacklogCap == p.GetBacklogCap() && bytes.Equal(next.Backlog, p.GetBacklog()) {
		return false
	}
	old := PlacementOf(q).Outline()
	past := slices.DeleteFunc(q.GetPastPartitions(), func(p *v1.PastPartitions) bool { return Forgotten(p, now) || OutlineOf(p) == old })
	if len(past) >= maxPast { // one outline that includes all partitions stands for them
		for _, p := range past {
			old.Partitions = max(old.Partitions, p.GetWritePartitions())
		}
		past = nil
		old.Reach = old.Partitions
	}
	q.PastPartitions = append(past, &v1.PastPartitions{WritePartitions: old.Partitions, Reach: old.Reach})
	if write != q.GetWritePartitions() {
		keys := KeyPlacementOf(q, now).Resize(next.Version, write)
		q.KeyPlacement = &v1.StoredKeyPlacement{Version: keys.Version, Fewest: keys.Fewest, Most: keys.Most, Changes: q.GetKeyPlacement().GetChanges() + 1}
	}
	q.WritePartitions, q.Placement = write, next
	return true
}

// KeyPlacementOf returns where a queue's keys, and the ids of their tasks, can be. now is in unix nanoseconds.
func KeyPlacementOf(q *v1.StoredQueue, now int64) keyhome.Placement {
	n := min(max(q.GetWritePartitions(), 1), routing.MaxPartitions)
	stored := q.GetKeyPlacement()
	// When the last stray has left a partition, the ids of its tasks are still needed there for a while.
	if stored == nil || (stored.GetSettled() != nil && now-stored.GetSettled().AsTime().UnixNano() >= rows.DedupWindow) {
		return keyhome.Settled(stored.GetVersion(), n)
	}
	return keyhome.Placement{Version: stored.GetVersion(), Partitions: n, Fewest: stored.GetFewest(), Most: stored.GetMost()}
}
