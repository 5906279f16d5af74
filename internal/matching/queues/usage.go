package queues

import (
	"cmp"
	"context"
	"math"
	"sync"

	"golang.org/x/sync/errgroup"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// Usage is what a namespace has in the store.
type Usage struct {
	Queues, Tasks, Bytes int64
	// Partitions and StickyQueues are those of the queue that has the most.
	Partitions, StickyQueues int64
}

// Usage counts what a namespace stores, including sticky queues. It reads little of each partition and loads none.
func (q *Queues) Usage(ctx context.Context, namespace string) (Usage, error) {
	// Whole rows can be large, with their fairness keys.
	type queue struct {
		name       string
		partitions int32
	}
	all, err := ViewRows(ctx, q.router, q.NamespaceBucket(namespace), router.CallMR, func(v *storage.View) (all []queue, bad error) {
		err := scanQueues(v, namespace, func(_, value []byte) bool {
			var row *v1.StoredQueue
			row, bad = DecodeRow(value)
			all = append(all, queue{row.GetName(), CountsOf(row).GetRead()})
			return bad == nil
		})
		return all, cmp.Or(err, bad)
	})
	if err != nil {
		return Usage{}, q.StoreError(err)
	}
	var mu sync.Mutex
	u := Usage{Queues: int64(len(all))}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(askAtOnce)
	for _, row := range all {
		g.Go(func() error {
			root := routing.Root(namespace, row.name)
			ids, err := q.StickyQueues(ctx, root, math.MaxInt64)
			if err != nil {
				return err
			}
			sticky := len(ids)
			for n := range row.partitions {
				ids = append(ids, root.Sibling(n))
			}
			var tasks, size int64
			for _, id := range ids {
				p, err := q.partitionUsage(ctx, id)
				if err != nil {
					return err
				}
				tasks, size = tasks+p.Tasks, size+p.Bytes
			}
			mu.Lock()
			defer mu.Unlock()
			u.Tasks, u.Bytes = u.Tasks+tasks, u.Bytes+size
			u.Partitions, u.StickyQueues = max(u.Partitions, int64(len(ids)-sticky)), max(u.StickyQueues, int64(sticky))
			return nil
		})
	}
	err = g.Wait()
	return u, err
}

// partitionUsage includes the outbox, where a tenant could otherwise keep tasks for as long as their destination is full.
func (q *Queues) partitionUsage(ctx context.Context, id routing.Partition) (Usage, error) {
	u, err := ViewRows(ctx, q.router, q.BucketOf(id), router.CallMR, func(v *storage.View) (Usage, error) {
		m, err := ViewMeta(v, id)
		if err != nil || m == nil {
			return Usage{}, err
		}
		tasks, size, err := rows.TasksInOutbox(v, m.UID)
		return Usage{Tasks: m.Counts.Tasks() + tasks, Bytes: m.Bytes + size}, err
	})
	return u, q.StoreError(err)
}

func scanQueues(v rows.View, namespace string, fn func(key, value []byte) bool) error {
	return v.Scan(rows.SpaceQueues, queueKey(namespace, ""), append([]byte(namespace), 1), false, fn)
}
