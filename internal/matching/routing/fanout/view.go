package fanout

import (
	"context"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/apierr"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/queuerow"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// StoreRouter implements views.Store.
func (q *Queues) StoreRouter() (*router.Router, error) {
	if q.router == nil {
		return nil, errNoStore
	}
	return q.router, nil
}

// StoredMeta reads a partition's meta row; not ok when there is none.
func (q *Queues) StoredMeta(ctx context.Context, id routing.Partition) (m rows.Meta, ok bool, err error) {
	found, err := views.Rows(ctx, q.router, q.BucketOf(id), router.CallMR, func(v *storage.View) (*rows.Meta, error) { return views.Meta(v, id) })
	if err != nil || found == nil {
		return m, false, q.StoreError(err)
	}
	return *found, true, nil
}

// KeptParents implements frontend.Backend.
func (q *Queues) KeptParents(ctx context.Context, t *v1.Task) ([]*v1.TaskRef, error) {
	id, err := apierr.ParseUUID(t.GetId())
	if err != nil {
		return nil, err
	}
	x, err := q.currentExtent(ctx, t.Namespace, t.Queue)
	if err != nil {
		return nil, err
	}
	for i := range x.GetRead() {
		at := routing.Root(t.Namespace, t.Queue).Sibling((likelyHome(id, t.Key, x.PartitionCounts) + i) % x.GetRead())
		f, err := views.Stored(ctx, q, at, func(v *storage.View, uid uint64) (f rows.Found, err error) {
			if f, _, err = rows.FindTask(v, uid, id); err == nil {
				err = f.ReadKeptBody(v, uid)
			}
			return f, err
		})
		if err != nil || f.Kept.Whole() && f.AddedAt == t.GetAddedAt().AsTime().UnixNano() {
			return convert.ParentsProto(&f.Body), err
		}
	}
	return nil, apierr.TaskNotFound(t.Queue, t.Id)
}

// A partition that the queue has given up leaves the ids of the tasks that ended there, for as long as ids are remembered
// elsewhere.

// leftBehind finds the newest task that ended in a partition that the queue has given up.
// The caller has searched the partitions below from.
func (q *Queues) leftBehind(ctx context.Context, namespace, queue string, task routing.TaskID, from int32) (f rows.Found, ok bool, err error) {
	if q.router == nil {
		return f, false, nil
	}
	row, err := q.GetRow(ctx, namespace, queue)
	// The queue may have given up or taken back partitions since the caller's search began.
	read := queuerow.CountsOf(row).GetRead()
	for n := min(from, read); n < max(row.GetLeftPartitions(), read) && err == nil; n++ {
		here, ended, failed := q.endedIn(ctx, routing.Root(namespace, queue).Sibling(n), task)
		if err = failed; ended && (!ok || here.AddedAt > f.AddedAt) {
			f, ok = here, true
		}
	}
	return f, ok, err
}

// endedIn finds a task that ended in a partition, without its owner.
func (q *Queues) endedIn(ctx context.Context, id routing.Partition, task routing.TaskID) (rows.Found, bool, error) {
	f, err := views.Rows(ctx, q.router, q.BucketOf(id), router.CallMR, func(v *storage.View) (f rows.Found, err error) {
		m, err := views.Meta(v, id)
		if err == nil && m != nil {
			f, _, err = rows.FindOutcome(v, m.UID, task)
		}
		return f, err
	})
	return f, f.Gone, q.StoreError(err)
}

// whyOver explains a lease of a partition that the queue has given up.
func (q *Queues) whyOver(ctx context.Context, id routing.Partition, token []byte) error {
	t, ok := routing.ParseToken(token)
	if !ok || q.router == nil {
		return apierr.ErrInvalidToken
	}
	f, ok, err := q.endedIn(ctx, id, t.ID)
	switch {
	case err != nil:
		return err
	case !ok || f.Seq != t.Seq:
		return apierr.ErrInvalidToken
	}
	return apierr.GoneError(t.ID.String(), &f)
}
