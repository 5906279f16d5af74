package worker

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"
)

// With Options.EnforceConcurrency, a stuck handler keeps its slot. This file notices when no other slot is left.

// hardLimit tracks the running calls of handlers. A worker without EnforceConcurrency has none.
type hardLimit struct {
	worker *Worker

	mu    sync.Mutex
	calls map[*handlerCall]struct{}
	stuck bool
	// whenStuck is closed while all slots are stuck.
	whenStuck chan struct{}
}

// handlerCall is a call for one task or one batch. The lock of its limit guards it.
type handlerCall struct {
	limit *hardLimit
	ctx   context.Context
	// A call for a task has a slot, and a call for a batch has items.
	slot  *slot
	items []*BatchItem
	// awaits counts its waits for tasks of the worker's own queues.
	awaits int
	// blockedSince is when it was first seen waiting, or running after the end of its context.
	blockedSince time.Time
}

type handlerCallKey struct{}

func handlerCallOf(ctx context.Context) *handlerCall {
	call, _ := ctx.Value(handlerCallKey{}).(*handlerCall)
	return call
}

func newHardLimit(w *Worker) *hardLimit {
	return &hardLimit{worker: w, calls: map[*handlerCall]struct{}{}, whenStuck: make(chan struct{})}
}

// begin tracks a call until end, and returns the context for its handler.
func (l *hardLimit) begin(ctx context.Context, call *handlerCall) context.Context {
	l.mu.Lock()
	defer l.mu.Unlock()
	call.limit, call.ctx = l, ctx
	l.calls[call] = struct{}{}
	return context.WithValue(ctx, handlerCallKey{}, call)
}

func (l *hardLimit) end(call *handlerCall) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.calls, call)
}

// noteAwait counts a wait, if the worker may have to run one of the tasks.
func (c *handlerCall) noteAwait(isIn func(queue string) bool) (done func()) {
	if !c.limit.worker.servesAny(isIn) {
		return func() {}
	}
	c.countAwaits(1)
	return func() { c.countAwaits(-1) }
}

func (c *handlerCall) countAwaits(change int) {
	c.limit.mu.Lock()
	defer c.limit.mu.Unlock()
	c.awaits += change
	if c.awaits == 0 && c.ctx.Err() == nil {
		c.blockedSince = time.Time{}
	}
}

// blocksSlot reports whether the call has a slot, and either waits for a subtask or should have returned.
func (c *handlerCall) blocksSlot() bool {
	if c.slot != nil && c.slot.parked.Load() {
		return false // The call of its batch has the slot.
	}
	return c.ctx.Err() != nil || c.awaits > 0 || slices.ContainsFunc(c.items, func(item *BatchItem) bool {
		call := handlerCallOf(item.Ctx)
		return call != nil && call.awaits > 0
	})
}

// update decides whether all slots are stuck.
func (l *hardLimit) update(now time.Time) (stuck, changed bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	var count int
	for call := range l.calls {
		switch {
		case !call.blocksSlot():
			call.blockedSince = time.Time{}
		case call.blockedSince.IsZero():
			call.blockedSince = now
		case now.Sub(call.blockedSince) >= l.worker.opts.CancelTimeout:
			count++
		}
	}
	stuck = count >= l.worker.opts.Concurrency
	if stuck == l.stuck {
		return stuck, false
	}
	l.stuck = stuck
	if stuck {
		close(l.whenStuck)
	} else {
		l.whenStuck = make(chan struct{})
	}
	return stuck, true
}

// check keeps a stuck worker from holding tasks, and reports its state.
func (l *hardLimit) check(wg *sync.WaitGroup, now time.Time) {
	w := l.worker
	stuck, changed := l.update(now)
	if changed {
		w.stuck.Store(stuck)
		w.jobs.pausePolls(stuck)
	}
	w.releaseGroupTails(wg, func(job *Job) bool { return stuck || job.losesTime(now) })
	switch {
	case stuck:
		w.log.Write(slog.LevelError, "all stuck", "all handlers hang or wait for subtasks; with EnforceConcurrency, no task starts until one returns",
			"concurrency", w.opts.Concurrency)
		for _, job := range w.jobs.drain() {
			w.results.release(job)
		}
	case changed:
		w.log.Write(slog.LevelInfo, "not stuck", "the worker is no longer stuck")
	}
}

// allStuck returns a channel that is closed once all slots are stuck. Without a limit, that never happens.
func (l *hardLimit) allStuck() <-chan struct{} {
	if l == nil {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.whenStuck
}

func (l *hardLimit) stuckError() error {
	return fmt.Errorf("switchyard: all handlers hang or wait for subtasks, and EnforceConcurrency allows no more than %d", l.worker.opts.Concurrency)
}
