package fanout

import (
	"cmp"
	"context"
	"errors"
	"math"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/queuerow"
)

// repairTime bounds the repair of one partition, which reads all of its rows.
const repairTime = time.Hour

// RepairQueue has the owners check or fix their partitions; see ClusterService. They take turns, so that the rest of
// the queue stays in service.
func (q *Queues) RepairQueue(ctx context.Context, req *v1.RepairQueueRequest, send func(*v1.RepairQueueResponse) error) error {
	ids, err := q.partitionsToRepair(ctx, req)
	if err != nil {
		return err
	}
	for _, id := range ids {
		var resp *v1.RepairPartitionResponse
		err := q.callOwner(ctx, id, func(peer v1.MatchingServiceServer) (err error) {
			ctx, cancel := context.WithTimeout(ctx, repairTime)
			defer cancel()
			resp, err = peer.RepairPartition(ctx, &v1.RepairPartitionRequest{Namespace: id.Namespace, Queue: id.Queue, Partition: id.Number,
				StickyWorker: id.Sticky, Fix: req.GetFix()})
			return err
		})
		if err == nil {
			err = send(&v1.RepairQueueResponse{Report: resp.GetReport()})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (q *Queues) partitionsToRepair(ctx context.Context, req *v1.RepairQueueRequest) (ids []routing.Partition, err error) {
	ctx, cancel := context.WithTimeout(ctx, searchTime)
	defer cancel()
	root := routing.Root(cmp.Or(req.GetNamespace(), "default"), req.GetQueue())
	row, err := q.GetRow(ctx, root.Namespace, root.Queue)
	if err != nil {
		return nil, err
	}
	// Partitions that the queue has given up still answer for their ids.
	for n := range max(queuerow.CountsOf(row).GetRead(), row.GetLeftPartitions()) {
		ids = append(ids, root.Sibling(n))
	}
	if req.Partition == nil {
		sticky, err := q.StickyQueues(ctx, root, math.MaxInt64)
		return append(ids, sticky...), err
	}
	if n := int(req.GetPartition()); n >= 0 && n < len(ids) {
		return ids[n : n+1], nil
	}
	return nil, reason.New(codes.InvalidArgument, reason.InvalidPartition, map[string]string{"queue": root.Queue},
		"queue %q has no partition %d; its partitions are numbered 0 to %d", root.Queue, req.GetPartition(), len(ids)-1)
}

// A queue's row can go back in time or vanish while its partitions on other replica sets do not. Whoever finds that a
// partition is ahead of the row moves the row forward. "After a restore" in docs/partitions.md has the rule.

var errNotBehind = errors.New("matching: the queue's row is not behind its partitions")

// reclaim has a queue's row overtake r if behind says so. The row is swapped against the one that behind has seen, so
// an ordinary change at the same time is not mistaken for a restore.
func (q *Queues) reclaim(ctx context.Context, id routing.Partition, r queuerow.Revision, behind func(*v1.StoredQueue) (bool, error)) error {
	var polled int32
	row, err := q.ChangeRow(ctx, id.Namespace, id.Queue, func(row *v1.StoredQueue) error {
		if is, err := behind(row); err != nil {
			return err
		} else if !is || row.GetDeleting() {
			return errNotBehind
		}
		polled = queuerow.CountsOf(row).GetRead()
		return queuerow.Overtake(row, r, q.now())
	})
	if err == errNotBehind {
		return nil
	} else if err != nil {
		return err
	}
	q.log.Warn("a queue was older than its partitions, as after a restore, and has reclaimed them; check its settings",
		"namespace", id.Namespace, "queue", id.Queue, "read_before", polled, "read", row.GetReadPartitions())
	// Only loaded partitions offer their tasks to the polls that are already waiting.
	var found []routing.Partition
	for n := polled; n < r.Partitions; n++ {
		found = append(found, id.Sibling(n))
	}
	q.LoadPartitions(ctx, found)
	return nil
}

// CatchUp moves a queue's row forward if it is behind a revision that the partition id has read earlier.
func (q *Queues) CatchUp(ctx context.Context, id routing.Partition, r queuerow.Revision) error {
	return q.reclaim(ctx, id, r, func(row *v1.StoredQueue) (bool, error) { return r.AheadOf(row), nil })
}

// ReclaimPartitions has queues poll their partitions up to the given ones, if these have tasks or recent ids of which the
// queue does not know. It never creates a queue: one whose row was lost looks the same as a deleted one whose partitions
// were restored.
func (q *Queues) ReclaimPartitions(ctx context.Context, ids []routing.Partition) {
	ctx, cancel := context.WithTimeout(ctx, searchTime)
	defer cancel()
	_ = q.each(ctx, int32(len(ids)), func(ctx context.Context, i int32) error {
		id := ids[i]
		err := q.reclaim(ctx, id, queuerow.Revision{Partitions: id.Number + 1}, func(row *v1.StoredQueue) (bool, error) {
			m, _, err := q.StoredMeta(ctx, id)
			return id.Number >= queuerow.CountsOf(row).GetRead() && m.Counts.Tasks() > 0 || id.Number >= queuerow.KnownPartitions(row) && m.Young(q.now()), err
		})
		if reason.Of(err) == reason.QueueNotFound {
			if m, _, _ := q.StoredMeta(ctx, id); m.Counts.Tasks() > 0 {
				q.log.Warn("the store has tasks of a queue that does not exist; create the queue to process or purge them",
					"namespace", id.Namespace, "queue", id.Queue)
			}
		} else if err != nil {
			q.log.Debug("cannot reclaim a partition", "partition", id.String(), "err", err)
		}
		return nil // the next count finds it again
	})
}
