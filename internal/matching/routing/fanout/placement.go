package fanout

import (
	"context"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/queuerow"
)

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
	version := queuerow.PlacementVersion(row)
	err = q.each(ctx, partitions, func(ctx context.Context, n int32) error {
		_, err := q.Confirm(ctx, root.Sibling(n), version)
		return err
	})
	if err != nil {
		return err
	}
	_, err = q.ChangeRow(ctx, root.Namespace, root.Queue, func(row *v1.StoredQueue) error {
		for _, p := range row.GetPastPartitions() {
			if p.GetUntil() == nil && queuerow.PlacementVersion(row) == version {
				p.Until = convert.Timestamp(q.now())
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
			row.KeyPlacement.Settled = convert.Timestamp(q.now())
		}
		return nil
	})
	return err
}
