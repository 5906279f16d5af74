package owner

import (
	"context"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/runner"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

// A backlog in a partition that is not in memory is found only by a poll that comes to that very partition. So a root
// has the other partitions of its queue loaded, and they offer it the tasks that they cannot hand out. A root is never
// loaded on request, so nothing cascades.

// loadSiblings has the other partitions loaded in the background, if r is a root.
func (t *Table) loadSiblings(r *runner.Runner) {
	if !r.ID().IsRoot() || t.options.NoForceLoad || r.Counts().GetRead() <= 1 {
		return
	}
	t.Background(func(ctx context.Context) {
		_ = background.Each(t.Node, background.Siblings(r.ID(), 1, r.Counts().GetRead()), func(_ int32, id routing.Partition) error {
			ctx, cancel := context.WithTimeout(ctx, background.StoreTimeout)
			defer cancel()
			if err := t.askToLoad(ctx, id, false); err != nil && ctx.Err() == nil {
				t.Log.Debug("cannot load a partition for its root", "partition", id.String(), "err", err)
			}
			return nil
		})
	})
}

func (t *Table) askToLoad(ctx context.Context, id routing.Partition, released bool) error {
	peer, _, err := t.Peers.Owner(id)
	if err != nil {
		return err
	}
	resp, err := peer.ForceLoadPartition(ctx, &v1.ForceLoadPartitionRequest{Namespace: id.Namespace, Queue: id.Queue, Partition: id.Number, Released: released})
	if released {
		return err // The metric counts what roots ask for.
	}
	result := "loaded"
	switch {
	case err != nil:
		result = "failed"
	case resp.GetWasLoaded():
		result = "unnecessary"
	case resp.GetEmpty():
		result = "empty"
	}
	t.forces.WithLabelValues(result).Inc()
	return err
}

// ForceLoadPartition loads a partition, or keeps it in memory, unless it has no tasks.
func (t *Table) ForceLoadPartition(ctx context.Context, req *v1.ForceLoadPartitionRequest) (*v1.ForceLoadPartitionResponse, error) {
	id, err := background.Addressed(req)
	if err != nil {
		return nil, err
	}
	if req.GetReleased() {
		if err := t.unloadIfTaken(ctx, id); err != nil {
			return nil, err
		}
		if id.IsRoot() {
			return &v1.ForceLoadPartitionResponse{}, nil
		}
	}
	if id.IsRoot() {
		return nil, reason.New(codes.InvalidArgument, reason.InvalidForward, nil, "a root partition cannot be force-loaded")
	}
	if r := t.Present(id); r != nil {
		if r.Status.Working.Load() {
			r.Touch()
		}
		r.Post(partition.RootLoaded{})
		return &v1.ForceLoadPartitionResponse{WasLoaded: true}, nil
	}
	if !t.Owns(id) {
		return nil, background.ErrNotOwned
	}
	m, ok, err := t.StoredMeta(ctx, id)
	if err != nil {
		return nil, err
	}
	if n := m.Counts; !ok || n.Tasks() == n.Dead {
		return &v1.ForceLoadPartitionResponse{Empty: true}, nil
	}
	if _, err := t.Runner(ctx, id, ToUse); err != nil {
		return nil, err
	}
	return &v1.ForceLoadPartitionResponse{}, nil
}

// ForceUnloadPartition unloads a partition. The next call to it loads it again.
func (t *Table) ForceUnloadPartition(ctx context.Context, req *v1.ForceUnloadPartitionRequest) (*v1.ForceUnloadPartitionResponse, error) {
	id, err := background.Addressed(req)
	if err != nil {
		return nil, err
	}
	wasLoaded, err := t.unload(ctx, id)
	if err != nil {
		return nil, err
	}
	return &v1.ForceUnloadPartitionResponse{WasLoaded: wasLoaded}, nil
}
