package fanout

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access/quota"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/autoscale/scaling"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/queuerow"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// Quota returns a namespace's limit of queues, partitions or sticky queues, or a negative number for none. refuse makes
// the error for exceeding it.
type Quota func(namespace string, r quota.Resource) (limit int64, refuse func() error)

// mostPartitions returns how many partitions a queue can get without another change of its configuration.
func (q *Queues) mostPartitions(row *v1.StoredQueue) int32 {
	s := queuerow.ScalingSettings(row, q.partitions).WithDefaults()
	if s.Mode != scaling.On {
		return s.Configured
	}
	return max(cmp.Or(s.Fixed, s.Max), row.GetConfig().GetPartitions())
}

// admitPartitions refuses a configuration that allows more partitions than both the quota and the previous
// configuration. So a queue can still be changed after its quota was lowered.
func (q *Queues) admitPartitions(row *v1.StoredQueue, before int32) error {
	limit, refuse := q.quota(row.GetNamespace(), quota.Partitions)
	if limit >= 0 && int64(q.mostPartitions(row)) > max(limit, int64(before)) {
		return refuse()
	}
	return nil
}

// limitedRows are rows whose number has a quota.
type limitedRows struct {
	resource quota.Resource
	space    storage.Space
	// names is how many names at the front of a key, each followed by NUL, say which rows count together.
	names int
	// exists is the error for a row that is there already. With nil, the row is replaced.
	exists error
	// fn stores a row, and fnWithin is the name of putWithin.
	fn, fnWithin string
}

var (
	queueRows  = limitedRows{quota.Queues, rows.SpaceQueues, 1, errQueueExists, FnQueueCreate, FnQueueCreateWithin}
	stickyRows = limitedRows{quota.StickyQueues, SpaceSticky, 2, nil, FnStickyUse, FnStickyUseWithin}
)

// putLimited stores a row, if the quota of its namespace allows.
func (q *Queues) putLimited(ctx context.Context, l limitedRows, namespace string, hash uint32, key, row []byte) error {
	if q.router == nil {
		return errNoStore
	}
	bucket := shard.BucketOf(hash, q.router.BucketCount())
	limit, refuse := q.quota(namespace, l.resource)
	if limit < 0 {
		_, err := q.router.Call(ctx, bucket, router.CallRW, l.fn, QueueArgs(hash, key, row))
		return q.StoreError(err)
	}
	// Looking first keeps a flood of refused requests out of the log.
	full, err := views.Rows(ctx, q.router, bucket, router.CallMR, func(v *storage.View) (bool, error) { return l.exceeds(v, key, limit) })
	if err != nil {
		return q.StoreError(err)
	}
	if full {
		return refuse()
	}
	row = append(binary.BigEndian.AppendUint64(nil, uint64(limit)), row...)
	stored, err := q.router.Call(ctx, bucket, router.CallRW, l.fnWithin, QueueArgs(hash, key, row))
	if err == nil && len(stored) == 0 {
		return refuse()
	}
	return q.StoreError(err)
}

// exceeds reports whether a row with this key would be one too many.
func (l limitedRows) exceeds(v rows.View, key []byte, limit int64) (bool, error) {
	if _, ok, err := v.Get(l.space, key); err != nil || ok {
		return false, cmp.Or(err, l.exists)
	}
	names := bytes.Split(key, []byte{0})
	prefix := string(bytes.Join(names[:min(l.names, len(names))], []byte{0}))
	err := v.Scan(l.space, []byte(prefix+"\x00"), []byte(prefix+"\x01"), false, func(_, _ []byte) bool { limit--; return limit > 0 })
	return limit <= 0, err
}

// putWithin is l.fn with a limit of 8 bytes in front of the row. Its result is empty if there are that many rows.
func (l limitedRows) putWithin(tx *storage.Tx, args []byte) ([]byte, error) {
	hash, key, row, err := splitQueueArgs(args)
	if err != nil || len(row) < 8 {
		return nil, rows.Corrupt("queue arguments")
	}
	if full, err := l.exceeds(tx, key, int64(binary.BigEndian.Uint64(row))); err != nil || full {
		return nil, err
	}
	return []byte{1}, tx.Put(l.space, hash, key, row[8:])
}

func scanQueues(v rows.View, namespace string, fn func(key, value []byte) bool) error {
	return v.Scan(rows.SpaceQueues, queueKey(namespace, ""), append([]byte(namespace), 1), false, fn)
}
