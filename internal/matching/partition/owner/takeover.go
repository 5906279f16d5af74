package owner

import (
	"context"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/runner"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// A node with outdated news can take a partition from its owner and add tasks to it. The owner notices that when it next writes,
// which polls of an empty queue never make it do. So the other node tells it, and in case that one dies first, the owner also
// looks for itself while news may be outdated. The periodic refresh finds whatever is left.

const (
	// After a change of owners, polled partitions are confirmed so often, with a pause before each round.
	takeoverRounds = 10
	takeoverPause  = 2 * time.Second
)

// announceRelease tells the owner of a partition that this node has let go of it, if it has tasks.
func (t *Table) announceRelease(r *runner.Runner) {
	if r.ID().Sticky != "" || !r.Status.Working.Load() || t.Owns(r.ID()) {
		return
	}
	t.Background(func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(ctx, background.StoreTimeout)
		defer cancel()
		if err := t.askToLoad(ctx, r.ID(), true); err != nil && ctx.Err() == nil {
			t.Log.Debug("cannot tell the owner of a partition that this node had it", "partition", r.ID().String(), "err", err)
		}
	})
}

// watchForTakeovers begins the rounds anew.
func (t *Table) watchForTakeovers() {
	if t.options.Owns == nil || t.roundsLeft.Swap(takeoverRounds) > 0 {
		return
	}
	t.Background(func(ctx context.Context) {
		since := t.Monotonic()
		for pace.Sleep(ctx, takeoverPause) {
			began := t.Monotonic()
			unused := func(e *entry) bool { return !e.running() || (e.Status.Waiting.Load() == 0 && e.LastUsed() < since) }
			t.confirmAll(ctx, slices.DeleteFunc(t.snapshot(), unused))
			since = began
			if t.roundsLeft.Add(-1) == 0 {
				return
			}
		}
	})
}

// unloadIfTaken unloads a partition that another node has loaded since this one did. Its polls end, and load it again.
func (t *Table) unloadIfTaken(ctx context.Context, id routing.Partition) error {
	r := t.Present(id)
	if r == nil {
		return nil
	}
	err := r.Confirm(ctx)
	if err == background.ErrUnloaded {
		return t.AwaitExit(ctx, r)
	}
	return err
}
