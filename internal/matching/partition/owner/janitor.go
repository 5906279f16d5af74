package owner

import (
	"context"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

// stickyNote is how often the use of a sticky queue is recorded.
const stickyNote = time.Hour

// janitor unloads partitions that are idle or belong to other nodes, and does the periodic upkeep of the others.
func (t *Table) janitor() {
	defer close(t.janitorDone)
	ticker := time.NewTicker(min(max(t.options.IdleTime/10, time.Millisecond), 30*time.Second))
	defer ticker.Stop()
	var settled <-chan time.Time
	moved := 0 // rounds that have yet to look for partitions with a new owner
	for {
		select {
		case <-t.janitorStop:
			return
		case <-ticker.C:
			_ = t.Guarded(func() error { // A panic is logged.
				t.UnloadIdle()
				t.Shed()
				t.unloadNotOwned() // in case a change was not reported
				t.maintain(moved > 0)
				t.refreshRows()
				t.Activity.Rank()
				return nil
			})
			moved = max(moved-1, 0)
		case <-t.changed:
			moved = 2 // The first may come before the new owners know.
			// A rebalancing brings one change after another, and polls must not wait for its end.
			if settled == nil {
				settled = time.After(t.options.OwnershipDelay)
			}
		case <-settled:
			settled = nil
			t.unloadNotOwned()
		}
	}
}

// OwnershipChanged reports that Options.Owns may answer differently now.
func (t *Table) OwnershipChanged() {
	t.alarms.Rescan()
	t.PartitionsMoved()
}

// PartitionsMoved is the cheap part of OwnershipChanged. It lets go of partitions, but does not search the store for new ones.
func (t *Table) PartitionsMoved() {
	// A partition may belong to this node again before it is unloaded, so the doubt is recorded at once.
	for _, e := range t.snapshot() {
		if !t.Owns(e.ID()) {
			e.Doubt()
		}
	}
	t.watchForTakeovers()
	t.ReviewPartitions()
}

// ReviewPartitions soon unloads the partitions that belong to other nodes, and those with polls that wait in vain for a majority.
func (t *Table) ReviewPartitions() {
	select {
	case t.changed <- struct{}{}:
	default:
	}
}

// DoubtAll unloads the partitions whose rows have been replaced. Their waiting polls would miss the new tasks.
func (t *Table) DoubtAll() {
	all := t.snapshot()
	for _, e := range all {
		e.Doubt()
	}
	t.Background(func(ctx context.Context) { t.confirmAll(ctx, all) })
}

// unloadNotOwned unloads the partitions that belong to other nodes. Their waiting polls end empty, and the workers find the
// new owner. Those that are back are unloaded if another node has taken them meanwhile: their polls would miss its tasks.
func (t *Table) unloadNotOwned() {
	var back []*entry
	for _, e := range t.snapshot() {
		if !t.Owns(e.ID()) {
			t.Log.Debug("partition belongs to another node", "partition", e.ID().String())
			// The reason may be that this node cannot reach the store, and then callers would wait for the load in vain.
			e.disown()
			e.unload()
		} else if e.Status.Waiting.Load() > 0 && t.Router.CheckMajority(t.BucketOf(e.ID())) != nil {
			// The majority may be elsewhere, with a new owner. Waiting polls write nothing, so they would not find out.
			e.unload()
		} else if e.Uncertain() {
			back = append(back, e)
		}
	}
	if len(back) > 0 {
		t.Background(func(ctx context.Context) { t.confirmAll(ctx, back) })
	}
	t.options.Disowned()
}

// confirmAll ignores errors: the next call or the janitor's next round asks again.
func (t *Table) confirmAll(ctx context.Context, all []*entry) {
	_ = background.Each(t.Node, slices.All(all), func(_ int, e *entry) error {
		if <-e.loaded; e.err != nil {
			return nil
		}
		return e.Recheck(ctx)
	})
}

// UnloadIdle unloads the partitions that have not been used for Options.IdleTime.
func (t *Table) UnloadIdle() {
	before := t.Monotonic() - int64(t.options.IdleTime)
	for _, e := range t.snapshot() {
		if e.LastUsed() < before && !e.Needed() {
			e.unload()
		}
	}
}

// maintain records the use of sticky queues, and has each root look after its queue. Partitions that have tasks but no
// callers stay in memory that way, and return there if they may have moved to another node.
func (t *Table) maintain(moved bool) {
	now := t.Monotonic()
	for _, e := range t.snapshot() {
		switch id := e.ID(); {
		case !e.running():
		case id.Sticky != "" && now-e.maintained > int64(stickyNote):
			e.maintained = now
			t.Background(func(ctx context.Context) { _ = t.NoteSticky(ctx, id, t.Now()) }) // again in an hour
		case id.IsRoot() && now-e.maintained >= int64(t.options.IdleTime)/2:
			e.maintained = now
			t.options.Maintain(e.Runner)
			t.loadSiblings(e.Runner)
		case moved:
			t.loadSiblings(e.Runner)
		}
	}
}

// refreshRows has partitions read their queue's row again, once for all partitions of a queue.
func (t *Table) refreshRows() {
	now := t.Monotonic()
	due := map[routing.Partition][]*entry{}
	for _, e := range t.snapshot() {
		if !e.running() || now-e.refreshed < int64(t.options.RefreshTime) {
			continue
		}
		if e.refreshed != 0 { // Otherwise loading has just read it.
			root := routing.Root(e.ID().Namespace, e.ID().Queue)
			due[root] = append(due[root], e)
		}
		e.refreshed = now
	}
	if len(due) == 0 {
		return
	}
	t.Background(func(ctx context.Context) {
		for _, entries := range due {
			q, err := entries[0].Reload(ctx)
			if ctx.Err() != nil {
				return
			}
			if err != nil {
				continue
			}
			for _, e := range entries[1:] {
				e.Follow(ctx, q)
			}
			// A partition that only has waiting polls would never notice the tasks that a restore has brought back.
			t.confirmAll(ctx, entries)
		}
	})
}
