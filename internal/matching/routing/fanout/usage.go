package fanout

import (
	"cmp"
	"context"
	"math"
	"sync"

	"golang.org/x/sync/errgroup"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/queuerow"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// Usage is what a namespace has in the store.
type Usage struct {
	Queues, Tasks, Bytes int64
	// Partitions and StickyQueues are those of the queue that has the most.
	Partitions, StickyQueues int64
	// Outage is the error of a replica set that is down. The numbers then lack what it has. If it has the list of the queues, they
	// cover only those that this node has used.
	Outage error
}

func (u *Usage) add(o Usage) {
	u.Tasks += o.Tasks
	u.Bytes += o.Bytes
	u.Partitions = max(u.Partitions, o.Partitions)
	u.StickyQueues = max(u.StickyQueues, o.StickyQueues)
	u.Outage = cmp.Or(u.Outage, o.Outage)
}

// passOver notes an outage, and returns any other error.
func (u *Usage) passOver(err error) error {
	if isOutage(err) {
		u.Outage = err
		return nil
	}
	return err
}

// Usage counts what a namespace stores, including sticky queues. It reads little of each partition and loads none.
func (q *Queues) Usage(ctx context.Context, namespace string) (u Usage, _ error) {
	all, err := q.partitionCounts(ctx, namespace)
	if err := u.passOver(err); err != nil {
		return u, err
	}
	if u.Outage != nil {
		all = map[string]int32{}
		for name, counts := range q.table.countsOf(namespace) {
			all[name] = counts.GetRead()
		}
	}
	u.Queues = int64(len(all))
	var mu sync.Mutex
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(askAtOnce)
	for name, partitions := range all {
		g.Go(func() error {
			one, err := q.queueUsage(ctx, routing.Root(namespace, name), partitions)
			mu.Lock()
			defer mu.Unlock()
			u.add(one)
			return err
		})
	}
	err = g.Wait()
	return u, err
}

// partitionCounts returns how many partitions each queue has. Whole rows can be large, with their fairness keys.
func (q *Queues) partitionCounts(ctx context.Context, namespace string) (map[string]int32, error) {
	all, err := views.Rows(ctx, q.router, q.NamespaceBucket(namespace), router.CallMR, func(v *storage.View) (all map[string]int32, bad error) {
		all = map[string]int32{}
		err := scanQueues(v, namespace, func(_, value []byte) bool {
			var row *v1.StoredQueue
			row, bad = queuerow.Decode(value)
			all[row.GetName()] = queuerow.CountsOf(row).GetRead()
			return bad == nil
		})
		return all, cmp.Or(err, bad)
	})
	return all, q.StoreError(err)
}

func (q *Queues) queueUsage(ctx context.Context, root routing.Partition, partitions int32) (u Usage, _ error) {
	ids, err := q.StickyQueues(ctx, root, math.MaxInt64)
	if err := u.passOver(err); err != nil {
		return u, err
	}
	u.Partitions = int64(partitions)
	u.StickyQueues = int64(len(ids))
	for n := range partitions {
		ids = append(ids, root.Sibling(n))
	}
	for _, id := range ids {
		p, err := q.partitionUsage(ctx, id)
		if err := u.passOver(err); err != nil {
			return u, err
		}
		u.add(p)
	}
	return u, nil
}

// partitionUsage includes the outbox, where a tenant could otherwise keep tasks for as long as their destination is full.
func (q *Queues) partitionUsage(ctx context.Context, id routing.Partition) (Usage, error) {
	u, err := views.Rows(ctx, q.router, q.BucketOf(id), router.CallMR, func(v *storage.View) (Usage, error) {
		m, err := views.Meta(v, id)
		if err != nil || m == nil {
			return Usage{}, err
		}
		tasks, size, err := rows.TasksInOutbox(v, m.UID)
		return Usage{Tasks: m.Counts.Tasks() + tasks, Bytes: m.QuotaBytes() + size}, err
	})
	return u, q.StoreError(err)
}
