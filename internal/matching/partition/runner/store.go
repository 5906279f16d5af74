package runner

import (
	"context"
	"sync/atomic"

	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/base/stack"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/apierr"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/fence"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// claim is what shows that a runner still owns its partition. The plain fields are set by Load.
type claim struct {
	uid, rangeID uint64
	ahead        int64         // the partition's time less the monotonic clock
	written      atomic.Uint64 // batches that the store has acknowledged
	// doubts counts how often the partition was seen to belong to another node, and confirmed for how many of these
	// the store has shown that none has taken it.
	doubts, confirmed atomic.Int64
}

func (r *Runner) write(b *partition.Batch) {
	defer func() {
		if v := recover(); v != nil { // on the way to the store
			r.wrote(b, r.env.panicked(r.id, apierr.Caught(v)))
		}
	}()
	r.env.batchOps.Observe(float64(b.Ops))
	r.env.batchBytes.Observe(float64(len(b.Args)))
	r.env.Write(r.bucket, b.Args, func(_ []byte, err error) { r.wrote(b, err) })
}

// wrote takes the outcome of a write, once. It answers the callers before the partition hears of the write, which saves
// them a turn. So their next request may reach a partition that does not yet know that the batch is durable. That is
// safe: the partition only keeps in memory for longer what a read might miss.
func (r *Runner) wrote(b *partition.Batch, err error) {
	if b.Told.Swap(true) {
		return
	}
	if err != nil {
		r.Post(partition.WriteFailed{Batch: b, Err: r.env.StoreError(err)})
		return
	}
	r.written.Add(1)
	for _, req := range b.Requests {
		answer(req, nil)
	}
	r.Post(partition.Written{Batch: b})
}

func (r *Runner) startRead(read partition.Read) {
	r.Go(func() partition.Event {
		stack.Grow()
		ctx, cancel := context.WithTimeout(context.Background(), background.StoreTimeout)
		defer cancel()
		result, err := r.env.Read(ctx, r, read)
		if err != nil {
			return partition.ReadFailed{Err: r.env.PartitionError(r.id, err)}
		}
		return result
	}, func(err error) partition.Event { return partition.ReadFailed{Err: err} })
}

// read serves the partition's own reads. They only need to see its writes, and whatever it decides from them is fenced by the next
// one. So a master in this process is not made to confirm that it still is, which would take a round trip.
func (r *Runner) read(ctx context.Context, read partition.Read) (partition.Event, error) {
	run := func(v *storage.View) (partition.Event, error) { return read.Run(v, r.uid) }
	written := r.written.Load()
	result, ok := views.LocalRows(ctx, r.env.Router, r.bucket, func(v *storage.View) (partition.Event, error) {
		if partition.ReadsLines(read) {
			if err := r.env.lineReads.Acquire(ctx, 1); err != nil {
				return nil, err
			}
			defer r.env.lineReads.Release(1)
		}
		if err := r.checkView(v, written); err != nil {
			return nil, err
		}
		return run(v)
	})
	if ok {
		return result, nil
	}
	return background.View(ctx, r, run)
}

func (r *Runner) View(ctx context.Context, fn func(*storage.View) error) error {
	return background.WhileLoaded(ctx, r, func(ctx context.Context) error { return r.view(ctx, fn) })
}

func (r *Runner) view(ctx context.Context, fn func(*storage.View) error) error {
	written := r.written.Load()
	_, err := views.Rows(ctx, r.env.Router, r.bucket, router.CallMR, func(v *storage.View) (none struct{}, _ error) {
		err := r.checkView(v, written)
		if err == nil {
			return none, fn(v)
		}
		if err == fence.ErrMoved {
			r.Post(partition.Fail{Err: err})
		}
		return none, err
	})
	return err
}

// checkView returns fence.ErrMoved unless a view has this runner's range ID, and so many of its batches. Rows that were restored from
// a backup can have the one without the other.
func (r *Runner) checkView(v *storage.View, written uint64) error {
	row, ok, err := v.Get(rows.SpaceMeta, []byte(r.key))
	if err != nil {
		return err
	}
	if uid, rangeID, batch, known := rows.MetaIdentity(row); ok && known && uid == r.uid && rangeID == r.rangeID && batch >= written {
		return nil
	}
	return fence.ErrMoved
}

func (r *Runner) Lookup(ctx context.Context, look func(*storage.View) error, do func(look uint64) partition.AnyRequest) error {
	// This ignores ctx: a lookup that has begun must also end in the partition.
	begin := &partition.BeginLookup{}
	if err := r.Do(context.Background(), begin); err != nil {
		return err
	}
	var next partition.AnyRequest
	err := r.View(ctx, look)
	if err == nil {
		next = do(begin.Number)
	}
	if next == nil {
		r.Post(partition.EndLookup{})
		return r.env.StoreError(err)
	}
	expect(next)
	r.Post(next)
	select {
	case <-Answered(next):
		return next.Base().Err
	case <-r.exited:
		select {
		case <-Answered(next):
			return next.Base().Err
		default:
			return background.ErrUnloaded
		}
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Confirm makes sure that the partition has been neither taken by another node nor restored from a backup since it was
// loaded. Writes and views find that out by themselves; this is for answers that rest on memory alone. If it has, the
// partition is unloaded, and the error is background.ErrUnloaded.
func (r *Runner) Confirm(ctx context.Context) error {
	err := r.View(ctx, func(*storage.View) error { return nil })
	if reason.Of(err) == reason.PartitionMoved {
		return background.ErrUnloaded
	}
	return r.env.StoreError(err)
}

// Recheck is Confirm for a partition that may be in doubt. One that is back also reads its queue's row, because
// changes were announced to the other node meanwhile.
func (r *Runner) Recheck(ctx context.Context) error {
	doubts := r.doubts.Load()
	// Until the partition belongs to this node again, whatever is read here can be outdated at once.
	back := r.Uncertain() && r.env.Owns(r.id)
	if err := r.Confirm(ctx); err != nil || !back {
		return err
	}
	// The partition of a deleted queue must still answer the call that drops it.
	if _, err := r.Reload(ctx); err != nil && reason.Of(err) != reason.QueueNotFound {
		return err
	}
	r.confirmed.Store(doubts)
	return nil
}

// Doubt notes that the partition belongs to another node at the moment.
func (r *Runner) Doubt() { r.doubts.Add(1) }

// Uncertain reports whether Recheck has yet to dispel a doubt.
func (r *Runner) Uncertain() bool { return r.doubts.Load() != r.confirmed.Load() }

func (r *Runner) Time() int64 {
	wall := r.env.Now()
	return r.env.Monotonic() + r.ahead - (wall - r.Settings().At(wall))
}
