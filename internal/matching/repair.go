package matching

import (
	"context"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/queues"
	"github.com/switchyard-dev/switchyard/internal/matching/repair"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// repairRows is how many rows a repair checks in one view.
const repairRows = 5000

var errFixing = reason.New(codes.Unavailable, reason.PartitionMoved, nil, "this partition of the queue is being repaired; retry")

// RepairPartition implements v1.MatchingServiceServer. It runs on the owner, because only that knows of panics and can
// keep the partition from being loaded.
func (e *Engine) RepairPartition(ctx context.Context, req *v1.RepairPartitionRequest) (*v1.RepairPartitionResponse, error) {
	id, err := partitionOf(&v1.PartitionHeader{Partition: req.GetPartition(), StickyWorker: req.GetStickyWorker()}, req.GetNamespace(), req.GetQueue())
	if err != nil {
		return nil, err
	}
	if !e.owns(id) {
		return nil, errNotOwned
	}
	job := e.repairJob(ctx, id)
	job.Report.Failure, job.Report.OutOfService = e.panics.of(id, e.monotonic())
	if !req.GetFix() {
		err = job.Check()
	} else if err = e.whileUnloaded(ctx, id, job.Fix); err == nil && job.Report.CountsChecked {
		job.Report.Fixed = true
		e.panics.forget(id)
		// Polls that wait at other partitions find this one's tasks only while it is in memory. If it cannot be loaded
		// now, the next call tries again.
		if id.Number > 0 {
			_, _ = e.ForceLoadPartition(ctx, &v1.ForceLoadPartitionRequest{Namespace: id.Namespace, Queue: id.Queue, Partition: id.Number})
		}
	}
	if err != nil {
		return nil, e.StoreError(err)
	}
	return &v1.RepairPartitionResponse{Report: job.Report}, nil
}

func (e *Engine) repairJob(ctx context.Context, id routing.Partition) *repair.Job {
	bucket := e.BucketOf(id)
	return &repair.Job{
		Partition: id, PageRows: repairRows, Now: e.now(), Log: e.log,
		Report: &v1.RepairReport{Partition: id.Number, StickyWorker: id.Sticky},
		ReadMeta: func() ([]byte, error) {
			return queues.ViewRows(ctx, e.router, bucket, router.CallMR, func(v *storage.View) ([]byte, error) {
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
			return e.router.Call(ctx, bucket, router.CallMR, fnCheck, args)
		},
		Write: func(args []byte) error {
			_, err := e.router.Call(ctx, bucket, router.CallRW, fnWrite, args)
			return err
		},
	}
}

// whileUnloaded lets a partition finish its writes, and keeps it out of memory while fn runs.
func (e *Engine) whileUnloaded(ctx context.Context, id routing.Partition, fn func() error) error {
	e.mu.Lock()
	busy := e.fixing[id]
	e.fixing[id] = true
	e.mu.Unlock()
	if busy {
		return errFixing
	}
	defer func() {
		e.mu.Lock()
		defer e.mu.Unlock()
		delete(e.fixing, id)
	}()
	_, err := e.ForceUnloadPartition(ctx, &v1.ForceUnloadPartitionRequest{Namespace: id.Namespace, Queue: id.Queue, Partition: id.Number, StickyWorker: id.Sticky})
	if err != nil {
		return err
	}
	return fn()
}
