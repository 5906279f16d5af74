package matching

import (
	"context"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/fence"
	"github.com/switchyard-dev/switchyard/internal/matching/job"
	"github.com/switchyard-dev/switchyard/internal/matching/queues"
	"github.com/switchyard-dev/switchyard/internal/matching/repair"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// repairRows is how many rows a repair checks in one view.
const repairRows = 5000

// RepairPartition checks or fixes the rows of a partition. It runs on the owner, because only that knows of panics and can
// keep the partition from being loaded.
func (e *Engine) RepairPartition(ctx context.Context, req *v1.RepairPartitionRequest) (*v1.RepairPartitionResponse, error) {
	id, err := job.PartitionOf(&v1.PartitionHeader{Partition: req.GetPartition(), StickyWorker: req.GetStickyWorker()}, req.GetNamespace(), req.GetQueue())
	if err != nil {
		return nil, err
	}
	if !e.Owns(id) {
		return nil, job.ErrNotOwned
	}
	work := e.repairJob(ctx, id)
	work.Report.Failure, work.Report.OutOfService = e.Panics.Of(id, e.Monotonic())
	if !req.GetFix() {
		err = work.Check()
	} else if err = e.WhileUnloaded(ctx, id, work.Fix); err == nil && work.Report.CountsChecked {
		work.Report.Fixed = true
		e.Panics.Forget(id)
		// Polls that wait at other partitions find this one's tasks only while it is in memory. If it cannot be loaded
		// now, the next call tries again.
		if id.Number > 0 {
			_, _ = e.ForceLoadPartition(ctx, &v1.ForceLoadPartitionRequest{Namespace: id.Namespace, Queue: id.Queue, Partition: id.Number})
		}
	}
	if err != nil {
		return nil, e.StoreError(err)
	}
	return &v1.RepairPartitionResponse{Report: work.Report}, nil
}

func (e *Engine) repairJob(ctx context.Context, id routing.Partition) *repair.Job {
	bucket := e.BucketOf(id)
	return &repair.Job{
		Partition: id, PageRows: repairRows, Now: e.Now(), Log: e.Log,
		Report: &v1.RepairReport{Partition: id.Number, StickyWorker: id.Sticky},
		ReadMeta: func() ([]byte, error) {
			return queues.ViewRows(ctx, e.Router, bucket, router.CallMR, func(v *storage.View) ([]byte, error) {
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
			return e.Router.Call(ctx, bucket, router.CallMR, fnCheck, args)
		},
		Write: func(args []byte) error {
			_, err := e.Router.Call(ctx, bucket, router.CallRW, fence.Write, args)
			return err
		},
	}
}
