package owner

import (
	"context"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/runner"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/apierr"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/fence"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/queuerow"
)

// Purpose says what a partition is loaded for.
type Purpose uint8

const (
	ToUse    Purpose = iota
	ToCreate         // like ToUse, but the queue may be created
	ToDrop           // The queue's row may be gone already.
)

// CreateIf returns ToCreate or ToUse.
func CreateIf(create bool) Purpose {
	if create {
		return ToCreate
	}
	return ToUse
}

func (t *Table) With(ctx context.Context, id routing.Partition, fn func(background.Partition) error) error {
	return t.WithRunner(ctx, id, ToUse, func(r *runner.Runner) error { return fn(r) })
}

// WithRunner is With for those who need more than a job does.
func (t *Table) WithRunner(ctx context.Context, id routing.Partition, why Purpose, fn func(*runner.Runner) error) error {
	for {
		r, err := t.Runner(ctx, id, why)
		if err != nil {
			return err
		}
		if err = fn(r); err != background.ErrUnloaded {
			return err
		}
		if err := t.AwaitExit(ctx, r); err != nil {
			return err
		}
	}
}

// WithWriterRunner is the same for background.Node.WithWriter.
func (t *Table) WithWriterRunner(ctx context.Context, id routing.Partition, fn func(*runner.Runner) error) error {
	return t.WithWriter(ctx, id, func(p background.Partition) error { return fn(p.(*runner.Runner)) })
}

// Runner returns the runner of a partition, and loads the partition if necessary.
func (t *Table) Runner(ctx context.Context, id routing.Partition, why Purpose) (*runner.Runner, error) {
	for {
		e, fresh, err := t.entry(id, why)
		if err != nil {
			return nil, err
		}
		if !e.running() {
			select {
			case <-e.loaded:
			case <-ctx.Done():
				return nil, ctx.Err()
			}
			if e.err != nil {
				return nil, e.err
			}
		}
		if fresh {
			return e.Runner, nil
		}
		if e.Uncertain() {
			if err = e.Recheck(ctx); err == background.ErrUnloaded {
				err = t.AwaitExit(ctx, e.Runner)
			}
			if err != nil {
				return nil, err
			}
		}
		select {
		case <-e.Exited():
			t.forget(e.Runner)
		default:
			return e.Runner, nil
		}
	}
}

// entry returns the entry of a partition. If there is none, it begins to load a fresh one.
func (t *Table) entry(id routing.Partition, why Purpose) (e *entry, fresh bool, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch e = t.entries[id]; {
	case t.stopping:
		return nil, false, background.ErrStopping
	case e != nil:
		return e, false, nil
	case t.deleting[id]:
		return nil, false, background.ErrDeleting
	case !t.Owns(id):
		return nil, false, background.ErrNotOwned
	case t.fixing[id]:
		return nil, false, errFixing
	}
	if err := t.Suspended(id); err != nil && why != ToDrop {
		return nil, false, err
	}
	if len(t.entries) >= t.options.MaxPartitions && !t.makeRoom(id) {
		return nil, false, reason.New(codes.ResourceExhausted, reason.Overloaded, nil,
			"the node has %d partitions in memory, which is its limit; use fewer queues at a time, or raise matching.max_partitions", t.options.MaxPartitions)
	}
	owned, disown := context.WithCancel(context.Background())
	e = &entry{Runner: runner.New(t.ctx, t.Env, id), loaded: make(chan struct{}), disown: disown}
	t.admit(e)
	t.entries[id] = e
	t.startLoad(loadRequest{owned, e, why})
	return e, true, nil
}

// load takes a partition and starts its runner. It serves everyone who waits for it, so it has a deadline of its own.
func (t *Table) load(owned context.Context, e *entry, why Purpose) {
	ctx, cancel := context.WithTimeout(owned, background.StoreTimeout)
	defer cancel()
	c, err := t.take(ctx, e, why)
	if err != nil {
		e.err = background.ErrNotOwned
		if owned.Err() == nil {
			e.err = t.PartitionError(e.ID(), err)
		}
		t.forget(e.Runner)
		e.Discard()
		close(e.loaded)
		return
	}
	e.Start(c, func(fault error) {
		if fault != nil && reason.Of(fault) != reason.StorageFailed {
			t.Log.Info("partition unloaded", "partition", e.ID().String(), "cause", fault)
		}
		t.forget(e.Runner)
		t.announceRelease(e.Runner)
		if at := e.Status.DueAt.Load(); at != 0 {
			t.alarms.Set(rows.Alarm{At: at, Partition: e.ID()})
		}
	})
	close(e.loaded)
	if why != ToDrop {
		t.loadSiblings(e.Runner)
	}
}

func (t *Table) take(ctx context.Context, e *entry, why Purpose) (_ *partition.Partition, err error) {
	defer func() {
		if v := recover(); v != nil {
			err = apierr.Caught(v)
		}
	}()
	id := e.ID()
	// Only a single node is certain to hear of each change of a row.
	var q *v1.StoredQueue
	if t.options.Owns == nil && id.IsRoot() && why != ToDrop {
		q = t.NewRow(id.Namespace, id.Queue)
	}
	if q == nil {
		if _, err := t.QueueToLoad(ctx, id, why); err != nil {
			return nil, err
		}
	}
	// This comes first, so that a sticky queue beyond the quota leaves no rows.
	if id.Sticky != "" && why != ToDrop {
		if err := t.NoteSticky(ctx, id, t.Now()); err != nil {
			return nil, err
		}
		e.maintained = t.Monotonic()
	}
	m, err := fence.Take(ctx, t.Router, id)
	if err != nil {
		return nil, err
	}
	// If the queue was deleted just before, nobody would ever delete the row that taking the partition has made.
	if q == nil {
		if q, err = t.QueueToLoad(ctx, id, why); err != nil {
			return nil, err
		}
	}
	c, err := e.Load(ctx, m, q)
	if err == nil && why != ToDrop {
		e.Host.Scale(q)
	}
	e.loadedAt = t.Monotonic()
	return c, err
}

// QueueToLoad reads the row of a partition's queue. It refuses a partition that the queue does not have, before
// anything is written for it.
func (t *Table) QueueToLoad(ctx context.Context, id routing.Partition, why Purpose) (*v1.StoredQueue, error) {
	q, err := t.GetRow(ctx, id.Namespace, id.Queue)
	if reason.Of(err) == reason.QueueNotFound {
		switch {
		case why == ToDrop:
			return &v1.StoredQueue{}, nil
		case why == ToCreate && t.AutoCreate():
			q, err = t.CreateOnUse(ctx, id.Namespace, id.Queue)
		}
	}
	switch {
	case err != nil:
		return nil, err
	case why == ToDrop:
		return q, nil
	case q.GetDeleting():
		return nil, background.ErrDeleting
	}
	if counts := queuerow.CountsOf(q); id.Number >= counts.GetRead() {
		return nil, queuerow.StaleCounts(counts, id, "has no partition %d", id.Number)
	}
	return q, nil
}

// wakeUp loads a partition whose alarm has rung.
func (t *Table) wakeUp(ctx context.Context, id routing.Partition) error {
	_, err := t.Runner(ctx, id, ToUse)
	if background.GivenUp(err, id) {
		// Only the root deletes what is left of the partition. In an idle queue, the alarm would ring for ever.
		t.LoadPartitions(ctx, []routing.Partition{id.Sibling(0)})
	}
	if background.NoSuchPartition(err, id) {
		return nil
	}
	return err
}
