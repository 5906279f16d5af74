package queues

import (
	"cmp"
	"context"
	"math"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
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
	for n := range max(CountsOf(row).GetRead(), row.GetLeftPartitions()) {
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
