package matching

import (
	"context"
	"errors"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/runner"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/queuerow"
)

// ConfigurePartition has a partition in memory follow its queue's row, and with a root its sticky queues.
func (e *Engine) ConfigurePartition(ctx context.Context, req *v1.ConfigurePartitionRequest) (*v1.ConfigurePartitionResponse, error) {
	id, err := background.Addressed(req)
	if err != nil {
		return nil, err
	}
	e.Panics.Forget(id) // An operator is attending to the queue.
	e.RowChanged()      // before Present, so that a partition that is not found there reads the row
	var owners []*runner.Runner
	if r := e.Present(id); r != nil {
		owners = append(owners, r)
	}
	if id.IsRoot() {
		for _, r := range e.All() {
			if r.ID().Sticky != "" && r.ID().Namespace == id.Namespace && r.ID().Queue == id.Queue {
				owners = append(owners, r)
			}
		}
	}
	if len(owners) == 0 {
		return &v1.ConfigurePartitionResponse{}, nil
	}
	q, err := e.GetRow(ctx, id.Namespace, id.Queue)
	if err != nil {
		return nil, err
	}
	for _, r := range owners {
		r.Follow(ctx, q)
	}
	return &v1.ConfigurePartitionResponse{}, nil
}

func (e *Engine) PublishCounts(_ context.Context, req *v1.PublishCountsRequest) (*v1.PublishCountsResponse, error) {
	id, err := background.Addressed(req)
	if err != nil {
		return nil, err
	}
	r := e.Present(id)
	if r == nil {
		return &v1.PublishCountsResponse{}, nil
	}
	if c := req.GetCounts(); queuerow.Plausible(c) && c.GetRead() <= routing.MaxPartitions && c.GetVersion() > 0 {
		r.LearnCounts(c)
	}
	drained := id.Number >= r.Counts().GetWrite() && !r.Status.Working.Load()
	return &v1.PublishCountsResponse{WasLoaded: true, Drained: drained, Backlog: r.Status.Backlog.Load(), Added: r.Status.Added.Load()}, nil
}

// maintain does the periodic upkeep of a queue, at its root.
func (e *Engine) maintain(root *runner.Runner) {
	if root.Settings().FrozenAt != 0 {
		return
	}
	id := root.ID()
	e.Background(func(ctx context.Context) { e.forgetSticky(ctx, id) })
	e.Background(func(ctx context.Context) {
		if err := errors.Join(e.EndPastPlacements(ctx, id), e.SettleKeys(ctx, id)); err != nil {
			e.Log.Debug("not all partitions have confirmed the placement of their queue", "queue", id.String(), "err", err)
		}
		e.DropLeft(ctx, id, e.Early())
	})
	if counts := root.Counts(); counts.GetRead() > counts.GetWrite() && counts.GetVersion() == 0 {
		e.Background(func(ctx context.Context) { e.Shrink(ctx, id) })
	}
}
