package pgengine

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/pebblerows"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/pgengine/pgdb"
)

// term is one time in office of this member. Whatever goes wrong ends it, and the next one starts from the database again.
type term struct {
	e       *Engine
	lineage string
	first   pgdb.Entry
	ctx     context.Context
	end     context.CancelCauseFunc
	// stopped is closed when the term no longer uses the machine, and has answered all its callers.
	stopped chan struct{}
	// handedOver says that the master before has resigned.
	handedOver bool

	queue     queue
	resigning chan string
	// lastTime is that of the last command, in nanoseconds.
	lastTime int64
	// confirmed is the last entry that was acknowledged, and logged counts the commands up to it.
	confirmed, logged atomic.Int64
	// These are uptimes: when that entry was sent, and when the commit in flight began, or 0.
	ledAt, waitingSince atomic.Int64
	commitTime          atomic.Int64
	commitErr           atomic.Pointer[error]

	// failed is set if the term has ended because this member could not do its work.
	failed atomic.Bool
	work   work

	fs    *tableFS
	rows  *pebble.DB
	views pebblerows.UseCount
	// visible counts the commands whose rows are visible, and visibleSeq is the last entry that has no others.
	visible, visibleSeq atomic.Int64
	// summaryDue is set by commands that may have changed bucket 0.
	summaryDue atomic.Bool

	checkpoints
	pinned atomic.Pointer[pin]
	// damage describes a file that was found to be damaged before anything needed it.
	damage atomic.Pointer[string]
}

// beginTerm starts the term of an entry that was sent at that uptime, and has been acknowledged.
func (e *Engine) beginTerm(lineage string, first pgdb.Entry, sent time.Duration, handedOver bool) *term {
	t := &term{e: e, handedOver: handedOver, lineage: lineage, first: first, stopped: make(chan struct{}), resigning: make(chan string)}
	t.ctx, t.end = context.WithCancelCause(e.life)
	t.queue = queue{maxCount: e.opts.MaxInFlight, maxBytes: e.opts.MaxInFlightBytes, ready: make(chan struct{}, 1)}
	t.flushDue, t.saving = make(chan struct{}, 1), make(chan struct{}, 1)
	t.noteCommit(first.Seq, sent)
	t.logged.Store(first.Commands)
	t.work.running = map[*time.Time]error{}
	e.latest.Store(t)
	e.addOwnWatermark()
	signal(e.tell)
	e.terms.Go(t.run)
	return t
}

func (t *term) lastConfirmed() pgdb.Position {
	p := t.first.Position
	p.Seq = t.confirmed.Load()
	return p
}

func (t *term) watermark() pgdb.Watermark {
	return pgdb.Watermark{Lineage: t.lineage, Position: t.lastConfirmed()}
}

func (t *term) run() {
	e := t.e
	context.AfterFunc(t.ctx, t.noteEnd)
	// The journal must go on while the rows are loaded, or while they wait for a flush. Else another member would take over.
	entries := make(chan committed, e.opts.MaxInFlight)
	var running sync.WaitGroup
	running.Go(func() {
		t.write(entries)
		t.queue.abort(e.notMaster())
	})
	a := &applier{t: t}
	if err := a.load(); err != nil {
		t.fault(err)
	} else {
		t.serve()
		running.Go(t.takeCheckpoints)
		running.Go(t.saveSummaries)
		running.Go(t.vacuum)
		running.Go(t.shrinkRows)
	}
	for entry := range entries {
		a.applyEntry(entry)
	}
	running.Wait()
	close(t.stopped)
	e.wakeUp()
	t.views.Close()
	_ = t.views.Wait(context.Background())
	if err := a.close(); err != nil {
		e.opts.Logger.Warn("cannot close the rows", "error", err)
	}
}

func (t *term) serve() {
	const kept = 8
	e := t.e
	e.master.Store(t)
	e.update(func(k *known) {
		k.ended, k.elected = "", append(slices.Clone(k.elected[max(len(k.elected)-kept+1, 0):]), time.Now())
		if !t.handedOver {
			k.failovers = k.failovers.With(time.Now())
		}
	})
	e.metrics.elected.Inc()
	e.opts.Logger.Info("this node is the master", "replica_set", e.opts.ReplicaSet, "term", t.first.Term)
}

func (t *term) noteEnd() {
	e, why := t.e, context.Cause(t.ctx)
	if e.life.Err() == nil && !errors.Is(why, errResigned) {
		e.opts.Logger.Warn("this node is no longer the master", "replica_set", e.opts.ReplicaSet, "term", t.first.Term, "why", why)
	}
	e.update(func(*known) {})
}

// fault ends the term after an error of its rows. One made by engine.Fatal ends the engine.
func (t *term) fault(err error) {
	if t.ctx.Err() != nil {
		return // The error follows from that.
	}
	if err = t.e.db.Explain(err); engine.IsFatal(err) {
		t.e.fail(err)
		return
	}
	if !errors.Is(err, pgdb.ErrFenced) {
		t.failed.Store(true)
		t.e.update(func(k *known) { k.ended = err.Error() })
	}
	t.end(err)
}

// leave ends a term that has no commands in flight, so that the next one can begin at once.
func (t *term) leave(ctx context.Context, successor string) {
	defer t.end(errResigned)
	saving, stop := context.WithTimeout(ctx, t.e.opts.Silence)
	defer stop()
	// A successor is waiting, and applies a short journal sooner than it is flushed.
	if successor == "" {
		_ = t.checkpoint(saving, true)
	}
	_ = t.saveSummary(saving)
	// The resignation has its own time, or a slow checkpoint would make the next master wait for the silence.
	ctx, cancel := context.WithTimeout(ctx, t.e.opts.Silence)
	defer cancel()
	select {
	case t.resigning <- successor:
	case <-t.ctx.Done():
	case <-ctx.Done():
	}
	select {
	case <-t.ctx.Done():
	case <-ctx.Done():
	}
}
