package matching

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/owner"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/runner"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

// A sticky queue belongs to one worker of a queue, and holds tasks that only this
// worker should run. It has one partition and no place in the tree.
//
// Only its worker's polls load it. An add to it fails at once when the worker is not
// there, so that the producer can use the queue itself. A row in the bucket of the
// queue's root says when it was last used; a root that is in use forgets those that
// were not for a day, with the tasks that are still in them.

const (
	// stickyTime is how long a sticky queue is kept after its last use.
	stickyTime = 24 * time.Hour
)

func errStickyUnavailable(id routing.Partition) error {
	return reason.New(codes.FailedPrecondition, reason.StickyWorkerUnavailable, map[string]string{"queue": id.Queue, "worker": id.Sticky},
		"worker %q is not polling its sticky queue of queue %q; add the task to the queue itself", id.Sticky, id.Queue)
}

// addSticky runs fn with a sticky queue if its worker is polling.
func (e *Engine) addSticky(ctx context.Context, id routing.Partition, fn func(*runner.Runner) error) error {
	r, err := e.runnerForAdd(ctx, id)
	if err != nil {
		return err
	}
	if err = fn(r); err == background.ErrUnloaded {
		return errStickyUnavailable(id)
	}
	return err
}

// forgetSticky deletes a queue's sticky queues that have been unused for stickyTime.
func (e *Engine) forgetSticky(ctx context.Context, home routing.Partition) {
	ids, err := e.StickyQueues(ctx, home, e.Early()-int64(stickyTime))
	for _, id := range ids {
		if err != nil {
			break
		}
		_, err = e.DropSticky(ctx, id, true)
		e.Log.Info("unused sticky queue deleted", "partition", id.String(), "err", err)
	}
	if err != nil && ctx.Err() == nil {
		e.Log.Warn("cannot check for unused sticky queues; will retry", "queue", home.String(), "err", err)
	}
}

// runnerForAdd returns the runner of the partition to add to. A sticky queue is not
// loaded by an add: when it is not in memory, its worker is not there.
func (e *Engine) runnerForAdd(ctx context.Context, id routing.Partition) (*runner.Runner, error) {
	if id.Sticky == "" {
		return e.Runner(ctx, id, owner.ToCreate)
	}
	if !e.Owns(id) {
		return nil, background.ErrNotOwned
	}
	r := e.Present(id)
	if r == nil || r.Status.Waiting.Load() == 0 && e.Monotonic()-r.Status.PolledAt.Load() > int64(owner.StickyAbsence) {
		return nil, errStickyUnavailable(id)
	}
	return r, nil
}
