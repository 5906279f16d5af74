package queues

import (
	"context"
	"errors"
	"sync"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// outgoing counts the tasks that have left a queue and not yet arrived, by their destination.
func (q *Queues) outgoing(ctx context.Context, row *v1.StoredQueue) (map[string]int64, error) {
	ids, err := q.TaskPartitions(ctx, row)
	if err != nil {
		return nil, err
	}
	var mu sync.Mutex
	sums := map[string]int64{}
	return sums, q.each(ctx, int32(len(ids)), func(ctx context.Context, n int32) error {
		found, err := ViewRows(ctx, q.router, q.BucketOf(ids[n]), router.CallMR, func(v *storage.View) (map[string]int64, error) {
			m, err := ViewMeta(v, ids[n])
			if err != nil || m == nil {
				return nil, err
			}
			return rows.MovingTasks(v, m.UID)
		})
		// A damaged partition is when the rest of the description is needed most, and that reports its failure.
		if errors.Is(err, rows.ErrCorrupt) {
			return nil
		}
		mu.Lock()
		defer mu.Unlock()
		for queue, tasks := range found {
			sums[queue] += tasks
		}
		return q.StoreError(err)
	})
}
