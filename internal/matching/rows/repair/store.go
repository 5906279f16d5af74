package repair

import (
	"context"
	"log/slog"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/fence"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// FnPage is the name of ReadPage in the store.
const FnPage = "matching.check"

// pageRows is how many rows are checked in one view.
const pageRows = 5000

// InStore returns the job for a partition of a store.
func InStore(ctx context.Context, store *router.Router, id routing.Partition, now int64, log *slog.Logger) *Job {
	bucket := shard.BucketOf(id.Hash(), store.BucketCount())
	return &Job{
		Partition: id, PageRows: pageRows, Now: now, Log: log,
		Report: &v1.RepairReport{Partition: id.Number, StickyWorker: id.Sticky},
		ReadMeta: func() ([]byte, error) {
			return views.Rows(ctx, store, bucket, router.CallMR, func(v *storage.View) ([]byte, error) {
				row, ok, err := v.Get(rows.SpaceMeta, []byte(id.Key()))
				if !ok {
					return nil, err
				}
				return append([]byte{}, row...), err
			})
		},
		ReadPage: func(args []byte) ([]byte, error) {
			// A read in this process would not notice that the operator has given up.
			if err := ctx.Err(); err != nil {
				return nil, err
			}
			return store.Call(ctx, bucket, router.CallMR, FnPage, args)
		},
		Write: func(args []byte) error {
			_, err := store.Call(ctx, bucket, router.CallRW, fence.Write, args)
			return err
		},
	}
}
