package matching

import (
	"context"
	"errors"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/queues"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

// A backlog in a partition that is not in memory is found only by a poll that comes
// to that very partition. So a root, when it is loaded, has the other partitions of
// its queue loaded; what they have and cannot hand out they offer to the root. Only
// roots ask and a root is never asked, so nothing cascades.

const (
	// fanOut bounds how many other partitions of a queue an owner asks at a time.
	fanOut = 16
	// forceLoadTimeout bounds the asking of one partition.
	forceLoadTimeout = 30 * time.Second
)

// rootLoaded has the other partitions loaded if o is a root.
func (e *Engine) rootLoaded(o *runner) {
	if !o.id.IsRoot() || e.options.NoForceLoad || o.partitionCounts().GetRead() <= 1 {
		return
	}
	e.background(func(ctx context.Context) { e.forceLoadOthers(ctx, o) })
}

// background runs fn until it returns or the engine stops.
func (e *Engine) background(fn func(context.Context)) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.stopping {
		return
	}
	e.workers.Go(func() { _ = e.Guarded(func() error { fn(e.forwards); return nil }) }) // a panic is logged
}

func (e *Engine) forceLoadOthers(ctx context.Context, o *runner) {
	var g errgroup.Group
	g.SetLimit(fanOut)
	for n := int32(1); n < o.partitionCounts().GetRead(); n++ {
		id := o.id.Sibling(n)
		g.Go(func() (err error) {
			defer e.Catch(&err)
			ctx, cancel := context.WithTimeout(ctx, forceLoadTimeout)
			defer cancel()
			peer, _, err := e.peers.Owner(id)
			if err == nil {
				var resp *v1.ForceLoadPartitionResponse
				resp, err = peer.ForceLoadPartition(ctx, &v1.ForceLoadPartitionRequest{Namespace: id.Namespace, Queue: id.Queue, Partition: n})
				e.metrics.forced(resp, err)
			}
			if err != nil && ctx.Err() == nil {
				e.log.Debug("cannot load a partition for its root", "partition", id.String(), "err", err)
			}
			return nil // the others are asked all the same
		})
	}
	_ = g.Wait() // no task returns an error
}

// ForceLoadPartition implements v1.MatchingServiceServer. A partition that has no
// task is left alone: it would only take memory.
func (e *Engine) ForceLoadPartition(ctx context.Context, req *v1.ForceLoadPartitionRequest) (*v1.ForceLoadPartitionResponse, error) {
	id := routing.Partition{Namespace: req.GetNamespace(), Queue: req.GetQueue(), Number: req.GetPartition()}
	if err := checkNumber(id.Number); err != nil {
		return nil, err
	}
	if id.IsRoot() {
		return nil, reason.New(codes.InvalidArgument, reason.InvalidForward, nil, "a root partition cannot be force-loaded")
	}
	if o := e.present(id); o != nil {
		o.keep()
		o.internal(partition.RootLoaded{})
		return &v1.ForceLoadPartitionResponse{WasLoaded: true}, nil
	}
	if !e.owns(id) {
		return nil, errNotOwned
	}
	m, ok, err := e.StoredMeta(ctx, id)
	if err != nil {
		return nil, err
	}
	if n := m.Counts; !ok || n.Tasks() == n.Dead {
		return &v1.ForceLoadPartitionResponse{Empty: true}, nil
	}
	if _, err := e.runner(ctx, id, loadUse); err != nil {
		return nil, err
	}
	return &v1.ForceLoadPartitionResponse{}, nil
}

// keep keeps a partition that has tasks in memory: it counts as used.
func (o *runner) keep() {
	if o.working.Load() {
		o.mu.Lock()
		o.lastUsed = o.engine.monotonic()
		o.mu.Unlock()
	}
}

// ForceUnloadPartition implements v1.MatchingServiceServer. The partition is loaded
// again by the next call to it.
func (e *Engine) ForceUnloadPartition(ctx context.Context, req *v1.ForceUnloadPartitionRequest) (*v1.ForceUnloadPartitionResponse, error) {
	id := routing.Partition{Namespace: req.GetNamespace(), Queue: req.GetQueue(), Number: req.GetPartition(), Sticky: req.GetStickyWorker()}
	if err := checkNumber(id.Number); err != nil {
		return nil, err
	}
	o := e.present(id)
	if o == nil {
		return &v1.ForceUnloadPartitionResponse{}, nil
	}
	o.stop()
	select {
	case <-o.exited:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	e.forget(o)
	return &v1.ForceUnloadPartitionResponse{WasLoaded: true}, nil
}

// refreshRows has partitions read their queue's row again, each queue's once for all
// that are here.
func (e *Engine) refreshRows() {
	now := e.monotonic()
	due := map[queues.QueueName][]*runner{}
	for _, o := range e.inMemory() {
		select {
		case <-o.loaded:
		default:
			continue
		}
		switch {
		case o.loadErr != nil || now-o.refreshed < int64(e.options.RefreshTime):
			continue
		case o.refreshed != 0: // else it has been read just now, to load it
			n := queues.QueueName{Namespace: o.id.Namespace, Queue: o.id.Queue}
			due[n] = append(due[n], o)
		}
		o.refreshed = now
	}
	if len(due) == 0 {
		return
	}
	e.background(func(ctx context.Context) {
		for n, owners := range due {
			q, err := e.GetRow(ctx, n.Namespace, n.Queue)
			if ctx.Err() != nil {
				return
			}
			if err != nil {
				e.log.Debug("cannot reload queue settings", "queue", n.Queue, "err", err)
				continue
			}
			for _, o := range owners {
				o.follow(ctx, q)
			}
			// A partition that only has waiting polls would never notice the tasks that a restore has brought back.
			e.confirmAll(ctx, owners)
		}
	})
}

// maintainQueues lets each root that is in use do what its queue needs: partitions
// with work that went idle, since nobody called them, are kept or loaded again, and
// partitions that are to go are dropped once they are empty.
func (e *Engine) maintainQueues() {
	now := e.monotonic()
	for _, o := range e.inMemory() {
		select {
		case <-o.loaded:
		default:
			continue
		}
		if o.id.Sticky != "" && o.loadErr == nil && now-o.maintainedAt > int64(stickyNote) {
			o.maintainedAt = now
			e.background(func(ctx context.Context) { _ = e.NoteSticky(ctx, o.id, e.now()) }) // again in an hour
		}
		if !o.id.IsRoot() || o.loadErr != nil || now-o.maintainedAt < int64(e.options.IdleTime)/2 {
			continue
		}
		o.maintainedAt = now
		e.background(func(ctx context.Context) { e.forgetSticky(ctx, o.id) })
		e.background(func(ctx context.Context) {
			if err := errors.Join(e.EndPastPlacements(ctx, o.id), e.SettleKeys(ctx, o.id)); err != nil {
				e.log.Debug("not all partitions have confirmed the placement of their queue", "queue", o.id.String(), "err", err)
			}
			e.dropLeft(ctx, o.id, e.early())
		})
		counts := o.counts.Load()
		if counts.GetRead() > 1 && !e.options.NoForceLoad {
			e.background(func(ctx context.Context) { e.forceLoadOthers(ctx, o) })
		}
		if counts.GetRead() > counts.GetWrite() && counts.GetVersion() == 0 {
			e.background(func(ctx context.Context) { e.Shrink(ctx, o.id) })
		}
	}
}
