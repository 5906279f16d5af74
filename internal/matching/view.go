package matching

import (
	"context"

	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/queues"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// viewOwned returns what fn finds in the rows of an owner's partition. They may be those of
// another owner that took the partition meanwhile: what is in memory would not fit to them,
// so then fn is not called, the error says that the partition has moved, and the owner drops
// it. Like that of ViewRows, fn may run again.
func viewOwned[T any](ctx context.Context, e *Engine, o *runner, fn func(*storage.View) (T, error)) (T, error) {
	// Rows that were restored from a backup can have this owner's range id, but lack its later writes.
	written := o.written.Load()
	return queues.ViewRows(ctx, e.router, o.bucket, router.CallMR, func(v *storage.View) (T, error) {
		row, ok, err := v.Get(rows.SpaceMeta, []byte(o.key))
		if err == nil {
			if uid, rangeID, batch, known := rows.MetaIdentity(row); ok && known && uid == o.uid && rangeID == o.rangeID && batch >= written {
				return fn(v)
			}
			o.internal(partition.Fail{Err: errMoved})
			err = errMoved
		}
		var none T
		return none, err
	})
}

// confirm makes sure that a partition has been neither taken by another node nor restored from a backup since it was loaded.
// Writes and reads find out by themselves; this is for answers that rest on memory alone. If it has,
// the owner drops the partition, and the error is errUnloaded.
func (e *Engine) confirm(ctx context.Context, o *runner) error {
	strayed := o.strayed.Load()
	_, err := viewOwned(ctx, e, o, func(*storage.View) (none struct{}, err error) { return none, nil })
	if reason.Of(err) == reason.PartitionMoved {
		return errUnloaded
	}
	// Another node may take the partition at any time until it belongs to this one again.
	if err == nil && e.owns(o.id) {
		o.confirmed.Store(strayed)
	}
	return e.StoreError(err)
}

// uncertain reports whether another node may have taken the partition because it belonged to that for a while.
func (o *runner) uncertain() bool { return o.strayed.Load() != o.confirmed.Load() }

// read carries out a read that a partition asked for.
func (e *Engine) read(ctx context.Context, o *runner, request any) (answer any, err error) {
	return viewOwned(ctx, e, o, func(v *storage.View) (any, error) { return partition.Read(v, o.uid, request) })
}

// viewStored returns what fn finds in the rows of a partition, without its owner, or the zero value if it has no rows.
func viewStored[T any](ctx context.Context, e *Engine, id routing.Partition, fn func(v *storage.View, uid uint64) (T, error)) (T, error) {
	return queues.ViewStored(ctx, e.Queues, id, fn)
}
