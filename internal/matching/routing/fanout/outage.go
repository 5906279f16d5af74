package fanout

import (
	"cmp"
	"context"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/queuerow"
)

// isOutage reports whether an error says that a replica set is down, and will stay so for a while.
func isOutage(err error) bool { return reason.Of(err) == reason.NoMajority }

// outageOf returns an error if the replica set of a partition is known to be down.
func (q *Queues) outageOf(id routing.Partition) error {
	if q.router == nil {
		return nil
	}
	return q.StoreError(q.router.CheckMajority(q.BucketOf(id)))
}

// describeIfUp is describePartition, but marks a partition whose replica set is down.
func (q *Queues) describeIfUp(ctx context.Context, row *v1.StoredQueue, n int32, load, workers bool) (d *v1.DescribePartitionResponse, err error) {
	if err = q.outageOf(routing.Root(row.GetNamespace(), row.GetName()).Sibling(n)); err == nil {
		d, err = q.describePartition(ctx, row, n, load, workers)
	}
	if isOutage(err) {
		return &v1.DescribePartitionResponse{Partition: &v1.PartitionDescription{Partition: n, Unavailable: new(reason.From(err).Message())}}, nil
	}
	return d, err
}

// describeWithoutRow describes the partitions of a queue whose row cannot be read. It fails with that outage unless this node or
// one of the first partitions knows how many there are.
func (q *Queues) describeWithoutRow(ctx context.Context, req *v1.DescribeQueueRequest, outage error) (*v1.DescribeQueueResponse, error) {
	row := &v1.StoredQueue{Namespace: req.GetNamespace(), Name: req.GetQueue()}
	counts := q.table.countsOf(req.GetNamespace())[req.GetQueue()]
	for n := int32(0); n < askAtOnce && counts == nil; n++ {
		d, _ := q.describeIfUp(ctx, row, n, false, false)
		counts = d.GetCounts()
	}
	if !queuerow.Plausible(counts) {
		return nil, outage
	}
	row.ReadPartitions = counts.GetRead()
	row.WritePartitions = counts.GetWrite()
	all := make([]*v1.DescribePartitionResponse, min(counts.GetRead(), routing.MaxPartitions))
	err := q.each(ctx, int32(len(all)), func(ctx context.Context, n int32) (err error) {
		all[n], err = q.describeIfUp(ctx, row, n, false, req.GetIncludeWorkers())
		return err
	})
	if err != nil {
		return nil, cmp.Or(ctx.Err(), outage)
	}
	resp := q.sumUp(ctx, row, all)
	resp.SettingsUnavailable = new(reason.From(outage).Message())
	return resp, nil
}

// countsOf returns the counts of the namespace's queues that this process has used lately.
func (t *queueTable) countsOf(namespace string) map[string]*v1.PartitionCounts {
	t.mu.Lock()
	defer t.mu.Unlock()
	all := map[string]*v1.PartitionCounts{}
	for _, turn := range [...]map[QueueName]*queueEntry{t.before, t.now} {
		for name, e := range turn {
			if k := e.known.Load(); k != nil && name.Namespace == namespace {
				all[name.Queue] = k.counts
			}
		}
	}
	return all
}
