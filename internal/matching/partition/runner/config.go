package runner

import (
	"context"
	"sync"
	"sync/atomic"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/queuerow"
)

// config is what a runner knows of its queue's row. The state machine has its own copy of the settings.
type config struct {
	configuring sync.Mutex
	configured  int64 // when the row was changed, in unix nanoseconds; guarded by configuring
	settings    atomic.Pointer[partition.Settings]
	revision    atomic.Pointer[queuerow.Revision]  // nil while loading
	counts      atomic.Pointer[v1.PartitionCounts] // from the row or the root
}

func (r *Runner) Settings() *partition.Settings { return r.settings.Load() }
func (r *Runner) Counts() *v1.PartitionCounts   { return r.counts.Load() }

// Configured returns when the row that the partition follows was changed.
func (r *Runner) Configured() int64 {
	r.configuring.Lock()
	defer r.configuring.Unlock()
	return r.configured
}

// Reload reads the queue's row and follows it.
func (r *Runner) Reload(ctx context.Context) (*v1.StoredQueue, error) {
	var q *v1.StoredQueue
	err := background.WhileLoaded(ctx, r, func(ctx context.Context) (err error) {
		q, err = r.env.GetRow(ctx, r.id.Namespace, r.id.Queue)
		return err
	})
	if err != nil {
		r.env.Log.Debug("cannot reload queue settings", "queue", r.id.Queue, "err", err)
		return nil, err
	}
	r.Follow(ctx, q)
	return q, nil
}

// Follow configures the partition from a row that has just been read. If the partition knows a later one, either two
// reads have overtaken each other, or the row has gone back and has to catch up.
func (r *Runner) Follow(ctx context.Context, q *v1.StoredQueue) {
	if known := r.revision.Load(); known != nil && known.AheadOf(q) {
		// A former owner may remember a queue that has been deleted since.
		err := r.Confirm(ctx)
		if err == nil {
			err = r.env.CatchUp(ctx, r.id, *known)
		}
		if err == nil {
			q, err = r.env.GetRow(ctx, r.id.Namespace, r.id.Queue)
		}
		if err != nil { // The revision stays, so the next read tries again.
			r.env.Log.Debug("cannot compare a partition with its queue", "partition", r.id.String(), "err", err)
			return
		}
	}
	r.Configure(q)
}

// Configure takes over a row unless a newer one was first. Concurrent reads can overtake each other, and a queue that was
// just paused must not resume.
func (r *Runner) Configure(q *v1.StoredQueue) {
	r.configuring.Lock()
	if q.GetUpdatedAt().AsTime().UnixNano() >= r.configured {
		r.Post(partition.Configure{Settings: r.takeRow(q)})
	}
	r.configuring.Unlock()
	r.Host.Scale(q)
}

func (r *Runner) takeRow(q *v1.StoredQueue) partition.Settings {
	settings, revision := convert.Settings(q), queuerow.RevisionOf(q)
	r.configured = q.GetUpdatedAt().AsTime().UnixNano()
	r.settings.Store(&settings)
	r.revision.Store(&revision)
	if r.id.Sticky == "" {
		r.LearnCounts(queuerow.CountsOf(q))
		r.Host.Place(q) // last, so that whoever sees the placement also sees its counts
	}
	return settings
}

// LearnCounts takes over partition counts, unless it knows newer ones.
func (r *Runner) LearnCounts(c *v1.PartitionCounts) {
	for {
		old := r.counts.Load()
		if queuerow.OlderCounts(c, old) {
			return
		}
		if r.counts.CompareAndSwap(old, c) {
			if c.GetRead() != old.GetRead() {
				r.Post(partition.Visit(r.setShare))
			}
			return
		}
	}
}

// setShare runs on the goroutine, so the last share is always that of the latest counts.
func (r *Runner) setShare(c *partition.Partition) {
	c.Step(partition.SetShare{Share: 1 / float64(max(r.Counts().GetRead(), 1))})
}
