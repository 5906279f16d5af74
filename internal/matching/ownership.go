package matching

import (
	"context"
	"math/rand/v2"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/queues"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// A node takes a partition when a call needs it (Engine.runner), when the queue's root asks it to (load_force.go), or
// when its alarm rings. Loading increments the range ID in the store, which fences off the previous owner.
//
// A node loses a partition when:
//
//   - the ring assigns it to another node (OwnershipChanged, unloadNotOwned)
//   - another node has taken it, so that the store rejects a write (functions.go) or a read (view.go)
//   - a write or a read fails for another reason (runner.go)
//   - it has been idle for Options.IdleTime (unloadIdle), or another one needs its room (evict.go)
//   - it is deleted, with its queue or because the queue has shrunk (DropPartition)
//   - it panics (panics.go), or is fixed (repair.go)
//   - the node shuts down (Engine.Stop)
//
// partition/failure.go decides what happens to the requests in flight.

// loading says what a partition is loaded for.
type loading uint8

const (
	loadUse    loading = iota // by a call to it
	loadCreate                // the same, and the queue may be created
	loadDrop                  // to be deleted, with or without its queue's row
)

func createIf(create bool) loading {
	if create {
		return loadCreate
	}
	return loadUse
}

var errStopping = reason.New(codes.Unavailable, reason.ShuttingDown, nil, "the node is shutting down; retry")

var errDeleting = reason.New(codes.Unavailable, reason.PartitionMoved, nil, "the queue is being deleted; retry")

var errNotOwned = reason.New(codes.Unavailable, reason.PartitionMoved, nil, "another node owns this partition of the queue; retry")

func (e *Engine) owns(id routing.Partition) bool { return e.options.Owns == nil || e.options.Owns(id) }

// runner returns the runner of a partition, and loads the partition if necessary.
func (e *Engine) runner(ctx context.Context, id routing.Partition, why loading) (*runner, error) {
	e.mu.Lock()
	for {
		if e.stopping {
			e.mu.Unlock()
			return nil, errStopping
		}
		o := e.runners[id]
		if o == nil {
			if _, ok := e.deleting[id]; ok {
				e.mu.Unlock()
				return nil, errDeleting
			}
			break
		}
		e.mu.Unlock()
		select {
		case <-o.loaded: // nearly always
		default:
			select {
			case <-o.loaded:
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		}
		if o.loadErr != nil {
			return nil, o.loadErr
		}
		if o.uncertain() {
			switch err := e.confirm(ctx, o); {
			case err == errUnloaded:
				select {
				case <-o.exited: // soon
				case <-ctx.Done():
					return nil, ctx.Err()
				}
			case err != nil:
				return nil, err
			}
		}
		select {
		case <-o.exited: // about to leave the table
			e.forget(o)
			e.mu.Lock()
			continue
		default:
			return o, nil
		}
	}
	if !e.owns(id) {
		e.mu.Unlock()
		return nil, errNotOwned
	}
	if e.fixing[id] {
		e.mu.Unlock()
		return nil, errFixing
	}
	if err := e.away(id); err != nil && why != loadDrop {
		e.mu.Unlock()
		return nil, err
	}
	if len(e.runners) >= e.options.MaxPartitions && !e.makeRoom(id) {
		e.mu.Unlock()
		return nil, reason.New(codes.ResourceExhausted, reason.Overloaded, nil,
			"the node has %d partitions in memory, which is its limit; use fewer queues at a time, or raise matching.max_partitions", e.options.MaxPartitions)
	}
	o := &runner{
		engine: e, id: id, key: id.Key(), bucket: shard.BucketOf(id.Hash(), e.router.BucketCount()), limits: e.options.Limits,
		loaded: make(chan struct{}), signal: make(chan struct{}, 1), exited: make(chan struct{}),
		lastUsed: e.monotonic(), dependencies: dependencyState{planning: make(chan struct{}, 1)},
	}
	o.forwards, o.endForwards = context.WithCancel(e.forwards)
	o.offers, o.endOffers = context.WithCancel(o.forwards)
	uid := max(e.seed.Uint64(), 1)
	rng := unpredictable()
	e.runners[id] = o
	e.mu.Unlock()

	// Loading serves everyone who waits for it, so it has a deadline of its own.
	go e.load(o, uid, rng, why)
	select {
	case <-o.loaded:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if o.loadErr != nil {
		return nil, o.loadErr
	}
	return o, nil
}

// runnerForAdd returns the runner of the partition to add to. A sticky queue is not
// loaded by an add: when it is not in memory, its worker is not there.
func (e *Engine) runnerForAdd(ctx context.Context, id routing.Partition) (*runner, error) {
	if id.Sticky == "" {
		return e.runner(ctx, id, loadCreate)
	}
	if !e.owns(id) {
		return nil, errNotOwned
	}
	o := e.present(id)
	if o == nil || o.waiting.Load() == 0 && e.monotonic()-o.polledAt.Load() > int64(stickyAbsence) {
		return nil, errStickyUnavailable(id)
	}
	return o, nil
}

func (e *Engine) forget(o *runner) {
	e.mu.Lock()
	if e.runners[o.id] == o {
		delete(e.runners, o.id)
	}
	e.mu.Unlock()
}

const loadTimeout = 30 * time.Second

// load takes the partition and starts its goroutine.
func (e *Engine) load(o *runner, uid uint64, rng *rand.Rand, why loading) {
	ctx, cancel := context.WithTimeout(context.Background(), loadTimeout)
	defer cancel()
	c, err := func() (c *partition.Partition, err error) {
		defer func() {
			if v := recover(); v != nil {
				err = queues.Caught(v)
			}
		}()
		return e.loadPartition(ctx, o, uid, rng, why)
	}()
	if err != nil {
		o.loadErr = e.partitionError(o.id, err)
		o.endForwards()
		e.forget(o)
		close(o.exited)
		close(o.loaded)
		return
	}
	e.metrics.loaded(o)
	go func() {
		o.run(c)
		o.endForwards()
		if o.fault != nil && reason.Of(o.fault) != reason.StorageFailed {
			e.log.Info("partition unloaded", "partition", o.id.String(), "cause", o.fault)
		}
		e.forget(o)
		if at := o.dueAt.Load(); at != 0 {
			e.alarms.Set(rows.Alarm{At: at, Partition: o.id})
		}
	}()
	close(o.loaded)
	if why != loadDrop {
		e.rootLoaded(o)
	}
}

func (e *Engine) loadPartition(ctx context.Context, o *runner, uid uint64, rng *rand.Rand, why loading) (*partition.Partition, error) {
	if _, err := e.queueToLoad(ctx, o.id, why); err != nil {
		return nil, err
	}
	// This comes first, so that a sticky queue beyond the quota leaves no rows.
	if o.id.Sticky != "" && why != loadDrop {
		if err := e.NoteSticky(ctx, o.id, e.now()); err != nil {
			return nil, err
		}
		o.maintainedAt = e.monotonic()
	}
	row, err := e.router.Call(ctx, o.bucket, router.CallRW, fnTake, takeArgs(o.id.Hash(), uid, o.id.Key()))
	if err != nil {
		return nil, err
	}
	// The queue may have been deleted just before the partition was taken; then
	// nobody would ever delete the row that this has made.
	q, err := e.queueToLoad(ctx, o.id, min(why, loadDrop))
	if err != nil {
		return nil, err
	}
	var m rows.Meta
	if err := m.Decode(row); err != nil {
		return nil, err
	}
	o.uid, o.rangeID = m.UID, m.RangeID
	from, err := viewOwned(ctx, e, o, func(v *storage.View) (rows.Loaded, error) { return rows.Load(v, m) })
	if err != nil {
		return nil, err
	}
	e.log.Debug("partition loaded", "partition", o.id.String(), "range_id", o.rangeID)
	st := settingsOf(q)
	o.settings.Store(&st)
	o.configured = q.GetUpdatedAt().AsTime().UnixNano()
	o.setCounts(q)
	c := partition.New(e.monotonic(), e.now(), o.id, st, o.limits, e.options.Forwarding, rng, from)
	o.ahead = c.TimeAhead()
	if why != loadDrop {
		o.scale(q)
	}
	return c, nil
}

// queueToLoad reads the row of a partition's queue, and refuses partitions that the
// queue does not have before anything is written for them.
func (e *Engine) queueToLoad(ctx context.Context, id routing.Partition, why loading) (*v1.StoredQueue, error) {
	q, err := e.GetRow(ctx, id.Namespace, id.Queue)
	if reason.Of(err) == reason.QueueNotFound {
		switch {
		case why == loadDrop:
			return &v1.StoredQueue{}, nil
		case why == loadCreate && e.AutoCreate():
			q, err = e.CreateOnUse(ctx, id.Namespace, id.Queue)
		}
	}
	switch {
	case err != nil:
		return nil, err
	case why == loadDrop:
		return q, nil
	case q.GetDeleting():
		return nil, errDeleting
	}
	if counts := queues.CountsOf(q); id.Number >= counts.GetRead() {
		return nil, queues.StaleCounts(counts, id, "has no partition %d", id.Number)
	}
	return q, nil
}

// setCounts takes the counts over from a queue's row.
func (o *runner) setCounts(q *v1.StoredQueue) {
	r := queues.RevisionOf(q)
	o.revision.Store(&r)
	if o.id.Sticky == "" {
		o.learnCounts(queues.CountsOf(q))
		o.setHomes(q) // last, so that whoever sees the placement also sees its counts
	}
}

// unload stops an owner whether it is loaded yet or not.
func (o *runner) unload() {
	select {
	case <-o.loaded:
		if o.loadErr == nil {
			o.stop()
		}
	default:
		go func() {
			if <-o.loaded; o.loadErr == nil {
				o.stop()
			}
		}()
	}
}

// present returns a partition's owner if it is in memory and loaded or about to be.
func (e *Engine) present(id routing.Partition) *runner {
	e.mu.Lock()
	o := e.runners[id]
	e.mu.Unlock()
	if o == nil {
		return nil
	}
	<-o.loaded // bounded by loadTimeout
	if o.loadErr != nil {
		return nil
	}
	return o
}

// inMemory returns all owners.
func (e *Engine) inMemory() []*runner {
	e.mu.Lock()
	defer e.mu.Unlock()
	owners := make([]*runner, 0, len(e.runners))
	for _, o := range e.runners {
		owners = append(owners, o)
	}
	return owners
}

// janitor does what is due from time to time: it unloads partitions that are idle or
// not owned any more, and lets roots look after their queues.
func (e *Engine) janitor() {
	defer close(e.janitorDone)
	ticker := time.NewTicker(min(max(e.options.IdleTime/10, time.Millisecond), 30*time.Second))
	defer ticker.Stop()
	settled := time.NewTimer(time.Hour)
	defer settled.Stop()
	for {
		select {
		case <-e.janitorStop:
			return
		case <-ticker.C:
			_ = e.Guarded(func() error { // a panic is logged
				e.unloadIdle()
				e.unloadNotOwned() // in case nobody told
				e.maintainQueues()
				e.refreshRows()
				e.metrics.queues.Rank()
				return nil
			})
		case <-e.changed:
			settled.Reset(e.options.OwnershipDelay)
		case <-settled.C:
			e.unloadNotOwned()
		}
	}
}

// OwnershipChanged says that Owns may answer differently now.
func (e *Engine) OwnershipChanged() {
	e.alarms.Rescan()
	// The partitions that belong to other nodes now may be back before they are unloaded. So this is noted at once.
	if e.options.Owns != nil {
		for _, o := range e.inMemory() {
			if !e.owns(o.id) {
				o.strayed.Add(1)
			}
		}
	}
	select {
	case e.changed <- struct{}{}:
	default:
	}
}

// unloadNotOwned unloads the partitions that belong to other nodes. Their waiting
// polls end empty; the pollers find the new owner. Those that are back are unloaded if
// another node has taken them meanwhile: polls that wait there would miss its tasks.
func (e *Engine) unloadNotOwned() {
	if e.options.Owns == nil {
		return
	}
	var back []*runner
	for _, o := range e.inMemory() {
		if !e.owns(o.id) {
			e.log.Debug("partition belongs to another node", "partition", o.id.String())
			o.unload()
		} else if o.uncertain() {
			back = append(back, o)
		}
	}
	if len(back) > 0 {
		e.background(func(ctx context.Context) { e.confirmAll(ctx, back) })
	}
	e.calls.dropNotOwned(e.owns)
}

func (e *Engine) confirmAll(ctx context.Context, all []*runner) {
	var g errgroup.Group
	g.SetLimit(fanOut)
	for _, o := range all {
		g.Go(func() (err error) {
			defer e.Catch(&err)
			if <-o.loaded; o.loadErr == nil { // bounded by loadTimeout
				_ = e.confirm(ctx, o) // without an answer, the next call or the janitor's next round asks again
			}
			return nil
		})
	}
	_ = g.Wait() // no task returns an error
}

func (e *Engine) unloadIdle() {
	before := e.monotonic() - int64(e.options.IdleTime)
	for _, o := range e.inMemory() {
		o.mu.Lock()
		// Leases expire only while the partition is in memory.
		idle := o.lastUsed < before && o.waiting.Load() == 0 && !o.leased.Load() && !o.dueSoon()
		o.mu.Unlock()
		if idle {
			o.unload()
		}
	}
}

// retryUnloaded calls fn with the partition's owner, again when the partition left
// memory before it took the call.
func (e *Engine) retryUnloaded(ctx context.Context, id routing.Partition, create bool, fn func(*runner) error) error {
	for {
		o, err := e.runner(ctx, id, createIf(create))
		if err != nil {
			return err
		}
		if err = fn(o); err != errUnloaded {
			return err
		}
		select {
		case <-o.exited:
		case <-ctx.Done():
			return ctx.Err()
		}
		e.forget(o)
	}
}
