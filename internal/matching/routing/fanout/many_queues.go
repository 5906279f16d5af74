package fanout

import (
	"cmp"
	"context"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/queuerow"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// These bound a call that names no queue: the number of queues, and the size of their rows.
const (
	readableQueues = 1000
	readableBytes  = 4 << 20
)

// namedOrReadable returns the row of a queue or, without a name, of the first queues that the caller may read.
func (q *Queues) namedOrReadable(ctx context.Context, namespace, name string) (queues []*v1.StoredQueue, more bool, err error) {
	if q.router == nil {
		return nil, false, errNoStore
	}
	if name != "" {
		row, err := q.GetRow(ctx, namespace, name)
		return []*v1.StoredQueue{row}, false, err
	}
	viewer := access.Viewer(ctx)
	type page struct {
		queues []*v1.StoredQueue
		more   bool
	}
	found, err := views.Rows(ctx, q.router, q.NamespaceBucket(namespace), router.CallMR, func(v *storage.View) (p page, bad error) {
		size := 0
		err := v.Scan(rows.SpaceQueues, queueKey(namespace, ""), append([]byte(namespace), 1), false, func(key, value []byte) bool {
			if !viewer.May(access.Read, namespace, string(key[len(namespace)+1:])) {
				return true
			}
			if len(p.queues) == readableQueues || size >= readableBytes {
				p.more = true
				return false
			}
			var row *v1.StoredQueue
			row, bad = queuerow.Decode(value)
			p.queues = append(p.queues, row)
			size += len(value)
			return bad == nil
		})
		return p, cmp.Or(err, bad)
	})
	return found.queues, found.more, q.StoreError(err)
}

// eachTaskPartition calls fn for the TaskPartitions of some queues, several at a time.
func (q *Queues) eachTaskPartition(ctx context.Context, queues []*v1.StoredQueue, fn func(context.Context, *v1.StoredQueue, routing.Partition) error) error {
	return q.each(ctx, int32(len(queues)), func(ctx context.Context, i int32) error {
		ids, err := q.TaskPartitions(ctx, queues[i])
		if err != nil {
			return err
		}
		return q.each(ctx, int32(len(ids)), func(ctx context.Context, n int32) error { return fn(ctx, queues[i], ids[n]) })
	})
}
