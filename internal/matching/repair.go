package matching

import (
	"context"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/repair"
)

// RepairPartition checks or fixes the rows of a partition. It runs on the owner, because only that knows of panics and can
// keep the partition from being loaded.
func (e *Engine) RepairPartition(ctx context.Context, req *v1.RepairPartitionRequest) (*v1.RepairPartitionResponse, error) {
	id, err := background.PartitionOf(&v1.PartitionHeader{Partition: req.GetPartition(), StickyWorker: req.GetStickyWorker()}, req.GetNamespace(), req.GetQueue())
	if err != nil {
		return nil, err
	}
	if !e.Owns(id) {
		return nil, background.ErrNotOwned
	}
	work := repair.InStore(ctx, e.Router, id, e.Now(), e.Log)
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
