package views

import (
	"context"

	"github.com/switchyard-dev/switchyard/internal/matching/protocol/apierr"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// Rows returns what fn finds in the rows of a bucket at one moment. A view runs again
// when the bucket moves or its member is lost meanwhile; so fn returns all that it finds,
// made anew, and changes nothing outside of itself.
func Rows[T any](ctx context.Context, r *router.Router, b shard.BucketID, mode router.Mode, fn func(*storage.View) (T, error)) (found T, err error) {
	if err := r.View(ctx, b, mode, keepResult(&found, fn)); err != nil {
		var none T
		return none, err
	}
	return found, nil
}

// LocalRows is Rows with router.ViewLocalMaster. Unless ok is set, the caller has to use Rows, which reports any error.
func LocalRows[T any](ctx context.Context, r *router.Router, b shard.BucketID, fn func(*storage.View) (T, error)) (found T, ok bool) {
	ok = r.ViewLocalMaster(ctx, b, keepResult(&found, fn))
	return found, ok
}

func keepResult[T any](found *T, fn func(*storage.View) (T, error)) func(*storage.View) error {
	return func(v *storage.View) (err error) {
		defer func() {
			if p := recover(); p != nil { // the store has things to give back
				err = apierr.Caught(p)
			}
		}()
		if RunTwice {
			if _, err := fn(v); err != nil {
				return err
			}
		}
		*found, err = fn(v)
		return err
	}
}

// RunTwice has every view run a second time. Tests set it, so that a function that
// does not bear that shows.
var RunTwice bool

// Store locates the rows of partitions. *fanout.Queues implements it.
type Store interface {
	// StoreRouter fails in a process that has no access to the store.
	StoreRouter() (*router.Router, error)
	BucketOf(routing.Partition) shard.BucketID
	// StoreError turns an error of the store into one for callers.
	StoreError(error) error
}

// Stored returns what fn finds in the rows of a partition, without its owner, or the zero value if it has no rows.
func Stored[T any](ctx context.Context, s Store, id routing.Partition, fn func(v *storage.View, uid uint64) (T, error)) (T, error) {
	r, err := s.StoreRouter()
	if err != nil {
		var none T
		return none, err
	}
	found, err := Rows(ctx, r, s.BucketOf(id), router.CallMR, func(v *storage.View) (none T, err error) {
		m, err := Meta(v, id)
		if err != nil || m == nil {
			return none, err
		}
		return fn(v, m.UID)
	})
	return found, s.StoreError(err)
}

// Meta reads a partition's meta row; nil when there is none.
func Meta(v rows.View, id routing.Partition) (*rows.Meta, error) {
	row, ok, err := v.Get(rows.SpaceMeta, []byte(id.Key()))
	if err != nil || !ok {
		return nil, err
	}
	m := &rows.Meta{}
	return m, m.Decode(row)
}
