package fanout

import (
	"context"
	"encoding/binary"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard/keyspace"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// SpaceSticky holds when sticky queues were last used: namespace NUL queue NUL worker
// → version | unix nanoseconds 8. Its number is on disk.
const SpaceSticky = keyspace.Sticky

func stickyPrefix(id routing.Partition) []byte { return append(queueKey(id.Namespace, id.Queue), 0) }

func stickyKey(id routing.Partition) []byte { return append(stickyPrefix(id), id.Sticky...) }

// NoteSticky writes down when a sticky queue is in use. It refuses a new one that would exceed the quota.
func (q *Queues) NoteSticky(ctx context.Context, id routing.Partition, now int64) error {
	home := id.Sibling(0)
	row := binary.BigEndian.AppendUint64([]byte{rows.FormatV1}, uint64(now))
	return q.putLimited(ctx, stickyRows, id.Namespace, home.Hash(), stickyKey(id), row)
}

// StickyQueues lists the sticky queues beside a queue that were last used before a
// time.
func (q *Queues) StickyQueues(ctx context.Context, home routing.Partition, before int64) (ids []routing.Partition, err error) {
	ids, err = views.Rows(ctx, q.router, q.BucketOf(home), router.CallMR, func(v *storage.View) (ids []routing.Partition, err error) {
		from := stickyPrefix(home)
		to := append(queueKey(home.Namespace, home.Queue), 1)
		var bad error
		err = v.Scan(SpaceSticky, from, to, false, func(key, value []byte) bool {
			if len(value) != 9 || value[0] != rows.FormatV1 {
				bad = rows.Corrupt("sticky queue")
				return false
			}
			if int64(binary.BigEndian.Uint64(value[1:])) < before {
				ids = append(ids, routing.Partition{Namespace: home.Namespace, Queue: home.Queue, Sticky: string(key[len(from):])})
			}
			return true
		})
		if err == nil {
			err = bad
		}
		return ids, err
	})
	return ids, q.StoreError(err)
}

// DropSticky deletes a sticky queue, unless it has tasks and force is not set.
func (q *Queues) DropSticky(ctx context.Context, id routing.Partition, force bool) (tasks int64, err error) {
	if tasks, err = q.DropPartition(ctx, id, force); err != nil || tasks > 0 {
		return tasks, err
	}
	home := id.Sibling(0)
	_, err = q.router.Call(ctx, q.BucketOf(home), router.CallRW, FnStickyForget, QueueArgs(home.Hash(), stickyKey(id), nil))
	return 0, q.StoreError(err)
}

func useSticky(tx *storage.Tx, args []byte) ([]byte, error) {
	hash, key, row, err := splitQueueArgs(args)
	if err != nil {
		return nil, err
	}
	return nil, tx.Put(SpaceSticky, hash, key, row)
}

func forgetStickyRow(tx *storage.Tx, args []byte) ([]byte, error) {
	_, key, _, err := splitQueueArgs(args)
	if err != nil {
		return nil, err
	}
	return nil, tx.Delete(SpaceSticky, key)
}
