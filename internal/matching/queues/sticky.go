package queues

import (
	"context"
	"encoding/binary"
	"math"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// spaceSticky holds when sticky queues were last used: namespace NUL queue NUL worker
// → version | unix nanoseconds 8. Its number is on disk.
const spaceSticky storage.Space = 0x1f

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
	ids, err = ViewRows(ctx, q.router, q.BucketOf(home), router.CallMR, func(v *storage.View) (ids []routing.Partition, err error) {
		from := stickyPrefix(home)
		to := append(queueKey(home.Namespace, home.Queue), 1)
		var bad error
		err = v.Scan(spaceSticky, from, to, false, func(key, value []byte) bool {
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

// purgeSticky deletes the sticky queues that have only tasks which the purge concerns. Those of workers
// that are gone would otherwise use up the namespace's quota for a day.
func (q *Queues) purgeSticky(ctx context.Context, req *v1.PurgeQueueRequest, done *progress) error {
	ids, err := q.StickyQueues(ctx, routing.Root(req.GetNamespace(), req.GetQueue()), math.MaxInt64)
	if err != nil {
		return err
	}
	return q.changeEach(ctx, int32(len(ids)), func(i int32) error {
		m, _, err := q.StoredMeta(ctx, ids[i])
		if c := m.Counts; err != nil || c.Tasks() == 0 || c.Leased > 0 || c.Dead > 0 && !req.GetIncludeDead() {
			return err
		}
		// The row of its last use stays, because its worker may load it again at once.
		if _, err = q.DropPartition(ctx, ids[i], true); err != nil {
			done.note(0, err)
			return err
		}
		done.note(m.Counts.Tasks(), nil)
		return nil
	})
}

func useSticky(tx *storage.Tx, args []byte) ([]byte, error) {
	hash, key, row, err := splitQueueArgs(args)
	if err != nil {
		return nil, err
	}
	return nil, tx.Put(spaceSticky, hash, key, row)
}

func forgetStickyRow(tx *storage.Tx, args []byte) ([]byte, error) {
	_, key, _, err := splitQueueArgs(args)
	if err != nil {
		return nil, err
	}
	return nil, tx.Delete(spaceSticky, key)
}
