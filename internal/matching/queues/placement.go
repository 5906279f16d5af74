package queues

import (
	"bytes"
	"cmp"
	"context"
	"slices"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/keyhome"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/scaling"
)

// A queue's row says which partition is the home of an id, and which may have been before. "Where an id lives" in
// docs/partitions.md has the rule.

// maxPast is the most outlines of past placements that a row has.
const maxPast = 64

// PlacementOf returns the placement that a queue's row prescribes.
func PlacementOf(q *v1.StoredQueue) routing.Placement {
	n := min(max(q.GetWritePartitions(), 1), routing.MaxPartitions)
	return routing.NewPlacement(n, backlogsOf(q.GetPlacement().GetBacklog()), q.GetPlacement().GetBacklogCap())
}

func backlogsOf(levels []byte) []int64 {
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
	if routing.NewPlacement(write, backlogsOf(backlog), limit).Outline().Reach > 0 {
		next.Backlog, next.BacklogCap = backlog[:write], limit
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
		past, old.Reach = nil, old.Partitions
	}
	q.PastPartitions = append(past, &v1.PastPartitions{WritePartitions: old.Partitions, Reach: old.Reach})
	if write != q.GetWritePartitions() {
		keys := KeyPlacementOf(q, now).Resize(next.Version, write)
		q.KeyPlacement = &v1.StoredKeyPlacement{Version: keys.Version, Fewest: keys.Fewest, Most: keys.Most, Changes: q.GetKeyPlacement().GetChanges() + 1}
	}
	q.WritePartitions, q.Placement = write, next
	return true
}

// Confirm returns once a partition can store no more tasks under placements before the given version. No id that it has
// stored until then is above highest.
func (q *Queues) Confirm(ctx context.Context, id routing.Partition, version int64) (highest routing.TaskID, err error) {
	err = q.callOwner(ctx, id, func(peer v1.MatchingServiceServer) error {
		resp, err := peer.ConfirmPlacement(ctx, &v1.ConfirmPlacementRequest{Namespace: id.Namespace, Queue: id.Queue, Partition: id.Number, Placement: version})
		copy(highest[:], resp.GetHighestId())
		return err
	})
	return highest, err
}

// EndPastPlacements has all partitions confirm a queue's placement, and notes the time. Only from then on do past
// placements age: a partition that had missed the change may have accepted tasks until now.
func (q *Queues) EndPastPlacements(ctx context.Context, root routing.Partition) error {
	row, err := q.GetRow(ctx, root.Namespace, root.Queue)
	var partitions int32
	for _, p := range row.GetPastPartitions() {
		if p.GetUntil() == nil {
			partitions = max(partitions, p.GetWritePartitions())
		}
	}
	if partitions == 0 {
		return err
	}
	version := PlacementVersion(row)
	err = q.each(ctx, partitions, func(ctx context.Context, n int32) error {
		_, err := q.Confirm(ctx, root.Sibling(n), version)
		return err
	})
	if err != nil {
		return err
	}
	_, err = q.ChangeRow(ctx, root.Namespace, root.Queue, func(row *v1.StoredQueue) error {
		for _, p := range row.GetPastPartitions() {
			if p.GetUntil() == nil && PlacementVersion(row) == version {
				p.Until = Timestamp(q.now())
			}
		}
		return nil
	})
	return err
}

// PassOn adds tasks of req at their homes under the placement with the given version. homes has their indices by
// partition, and their results go to the same indices.
func (q *Queues) PassOn(ctx context.Context, req *v1.AddTasksRequest, homes map[int32][]int, version int64, results []*v1.AddTasksResponse_Result) error {
	err := q.addGroups(ctx, nil, &known{placementVersion: version}, req, homes, results)
	if reason.Of(err) == reason.StalePartitionCounts {
		return err // the caller tries again with a newer placement
	}
	// The partition that passes tasks on has already stored its own.
	return partly(err)
}

// KeyPlacementOf returns where a queue's keys, and the ids of their tasks, can be. now is in unix nanoseconds.
func KeyPlacementOf(q *v1.StoredQueue, now int64) keyhome.Placement {
	n, stored := min(max(q.GetWritePartitions(), 1), routing.MaxPartitions), q.GetKeyPlacement()
	// When the last stray has left a partition, the ids of its tasks are still needed there for a while.
	if stored == nil || stored.GetSettled() != nil && now-stored.GetSettled().AsTime().UnixNano() >= rows.DedupWindow {
		return keyhome.Settled(stored.GetVersion(), n)
	}
	return keyhome.Placement{Version: stored.GetVersion(), Partitions: n, Fewest: stored.GetFewest(), Most: stored.GetMost()}
}

// AskForKeys sends req to the partition id.
func (q *Queues) AskForKeys(ctx context.Context, id routing.Partition, req *v1.FindKeysRequest) (resp *v1.FindKeysResponse, err error) {
	req.Namespace, req.Queue, req.Partition = id.Namespace, id.Queue, id.Number
	err = q.callOwner(ctx, id, func(peer v1.MatchingServiceServer) (err error) {
		resp, err = peer.FindKeys(ctx, req)
		return err
	})
	return resp, err
}

// SettleKeys notes the time if all keys of a queue are at home. No key can leave home until the next placement.
func (q *Queues) SettleKeys(ctx context.Context, root routing.Partition) error {
	row, err := q.GetRow(ctx, root.Namespace, root.Queue)
	p := row.GetKeyPlacement()
	if p == nil || p.GetSettled() != nil {
		return err
	}
	// One stray is enough to give up, and partitions that are being emptied are the most likely to have one.
	for n := p.GetMost() - 1; n >= 0; n-- {
		found, err := q.AskForKeys(ctx, root.Sibling(n), &v1.FindKeysRequest{Placement: p.GetVersion(), List: true})
		if !found.GetListed() || len(found.GetGuests()) > 0 {
			return err
		}
	}
	_, err = q.ChangeRow(ctx, root.Namespace, root.Queue, func(row *v1.StoredQueue) error {
		if row.GetKeyPlacement().GetVersion() == p.GetVersion() {
			row.KeyPlacement.Settled = Timestamp(q.now())
		}
		return nil
	})
	return err
}
