package queues

import (
	"cmp"
	"context"
	"encoding/binary"
	"math"
	"strings"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// Quota returns how many queues a namespace may have, or a negative number for any. refuse makes the error for one more.
type Quota func(namespace string) (limit int64, refuse func() error)

// Usage is what a namespace has in the store.
type Usage struct{ Queues, Tasks, Bytes int64 }

// Usage counts what a namespace stores, including sticky queues. It reads one row of each partition and loads none.
func (q *Queues) Usage(ctx context.Context, namespace string) (Usage, error) {
	all, err := ViewRows(ctx, q.router, q.NamespaceBucket(namespace), router.CallMR, func(v *storage.View) (all []*v1.StoredQueue, bad error) {
		err := scanQueues(v, namespace, func(_, value []byte) bool {
			var row *v1.StoredQueue
			row, bad = DecodeRow(value)
			all = append(all, row)
			return bad == nil
		})
		return all, cmp.Or(err, bad)
	})
	if err != nil {
		return Usage{}, q.StoreError(err)
	}
	var tasks, size atomic.Int64
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(askAtOnce)
	for _, row := range all {
		g.Go(func() error {
			root := routing.Root(namespace, row.GetName())
			ids, err := q.StickyQueues(ctx, root, math.MaxInt64)
			if err != nil {
				return err
			}
			for n := range CountsOf(row).GetRead() {
				ids = append(ids, root.Sibling(n))
			}
			for _, id := range ids {
				m, _, err := q.StoredMeta(ctx, id)
				if err != nil {
					return err
				}
				tasks.Add(m.Counts.Tasks())
				size.Add(m.Bytes)
			}
			return nil
		})
	}
	err = g.Wait()
	return Usage{int64(len(all)), tasks.Load(), size.Load()}, err
}

func scanQueues(v rows.View, namespace string, fn func(key, value []byte) bool) error {
	return v.Scan(rows.SpaceQueues, queueKey(namespace, ""), append([]byte(namespace), 1), false, fn)
}

// insertRow stores the row of a new queue, if the quota of its namespace allows.
func (q *Queues) insertRow(ctx context.Context, queue *v1.StoredQueue) error {
	limit, refuse := q.quota(queue.GetNamespace())
	if limit < 0 {
		return q.callQueue(ctx, FnQueueCreate, queue)
	}
	// Looking first keeps a flood of refused requests out of the log.
	full, err := ViewRows(ctx, q.router, q.NamespaceBucket(queue.GetNamespace()), router.CallMR, func(v *storage.View) (bool, error) {
		return exceeds(v, queueKey(queue.GetNamespace(), queue.GetName()), limit)
	})
	if err != nil {
		return q.StoreError(err)
	}
	if full {
		return refuse()
	}
	row, err := encodeQueue(queue)
	if err != nil {
		return err
	}
	created, err := q.callQueueRow(ctx, FnQueueCreateWithin, queue, append(binary.BigEndian.AppendUint64(nil, uint64(limit)), row...))
	if err == nil && len(created) == 0 {
		return refuse()
	}
	return err
}

// exceeds reports whether a new queue with this key would be one too many.
func exceeds(v rows.View, key []byte, limit int64) (bool, error) {
	if _, ok, err := v.Get(rows.SpaceQueues, key); err != nil || ok {
		return false, cmp.Or(err, errQueueExists)
	}
	namespace, _, _ := strings.Cut(string(key), "\x00")
	err := scanQueues(v, namespace, func(_, _ []byte) bool { limit--; return limit > 0 })
	return limit <= 0, err
}

// createQueueRowWithin is createQueueRow with a limit of 8 bytes in front of the row. Its result is empty if the
// namespace has that many queues.
func createQueueRowWithin(tx *storage.Tx, args []byte) ([]byte, error) {
	hash, key, row, err := splitQueueArgs(args)
	if err != nil || len(row) < 8 {
		return nil, rows.Corrupt("queue arguments")
	}
	if full, err := exceeds(tx, key, int64(binary.BigEndian.Uint64(row))); err != nil || full {
		return nil, err
	}
	return []byte{1}, tx.Put(rows.SpaceQueues, hash, key, row[8:])
}
