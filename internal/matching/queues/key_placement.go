package queues

import (
	"context"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/keyhome"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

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
