package steps

import (
	"context"
	"maps"
	"slices"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/attempt"
)

const (
	// firstMaxWait is how long outcomes wait for an earlier one whose step has not been called.
	firstMaxWait = time.Second
	// readEvery is how often a busy handler learns whether its waits have ended.
	readEvery = time.Second
	// idleAfter is how long a handler with goroutines must be idle before it is suspended.
	idleAfter = 10 * time.Millisecond
)

// waiter is a goroutine that has called a step, or several in First.
type waiter struct {
	ctx       context.Context
	goroutine goroutineID
	calls     []*call
	wake      chan struct{}
}

// turns gives waiters their outcomes one at a time. run.mu guards it.
type turns struct {
	waiters map[*waiter]struct{}
	// holder is the waiter whose turn it is, and previous the goroutine of the last one.
	holder   *waiter
	previous goroutineID
	// concurrent says that a goroutine other than the handler's has called a step.
	concurrent bool
	// busy counts the goroutines that have entered and do not wait yet, and requests the records under way.
	busy, requests int
	reading        bool

	maxWait, yielded time.Duration
	// These are zero unless the next outcome has no call, the handler is idle, or a read is planned.
	skipAt, suspendAt, readAt time.Time
	timer                     *time.Timer
}

// hasOutcome reports whether one of a waiter's calls has ended. The caller holds mu.
func (r *run) hasOutcome(w *waiter) bool {
	return slices.ContainsFunc(w.calls, func(c *call) bool { return r.journal.Queued(c.stored) || attempt.Finished(r.journal.Entry(c.stored)) })
}

// unqueued returns the first outcome of a waiter that needs no turn, or nil.
func (r *run) unqueued(w *waiter) (first *v1.Step) {
	for _, c := range w.calls {
		s := r.journal.Entry(c.stored)
		if attempt.Finished(s) && !r.journal.Queued(c.stored) && (first == nil || s.GetOrder() < first.GetOrder()) {
			first = s
		}
	}
	return first
}

// await returns the first of a waiter's calls to end, once it is its turn. The entry is RETRYING if its function is to run again.
func (r *run) await(w *waiter) (*call, *v1.Step, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	defer r.advance()
	s := r.unqueued(w)
	if s == nil {
		s = r.awaitTurn(w)
		defer r.endTurn(w)
	}
	if s.GetState() == v1.StepState_STEP_STATE_ABANDONED {
		r.awaitCancel(w)
	}
	if s.GetState() == v1.StepState_STEP_STATE_RETRYING && !r.givesUp(w) {
		return nil, s, r.ended
	}
	r.busy--
	switch {
	case r.ended != nil:
		return nil, nil, r.ended
	case s == nil || r.givesUp(w):
		r.abandon(w.calls...)
		return nil, nil, context.Canceled
	case s.GetState() == v1.StepState_STEP_STATE_FAILED:
		r.failures++
	}
	c := r.calls[s.GetName()]
	r.finish(c)
	r.noteOutcome(s, time.Now())
	r.abandon(w.calls...)
	return c, s, nil
}

// givesUp reports whether the handler has cancelled a waiter. What a function or an add has done is returned all the same.
func (r *run) givesUp(w *waiter) bool {
	if !r.parallel || !r.cancelled(w.ctx) {
		return w.calls[0].done
	}
	c := w.calls[0]
	return c.isWait() || (!c.ended && !attempt.Returned(r.journal.Entry(c.stored)))
}

// unlocked calls fn without mu, which the caller holds.
func (r *run) unlocked(fn func()) {
	r.mu.Unlock()
	defer r.mu.Lock()
	fn()
}

// awaitTurn returns nil if the run has ended or the waiter gives up. Meanwhile, the waiter does not count as busy.
func (r *run) awaitTurn(w *waiter) *v1.Step {
	r.waiters[w] = struct{}{}
	for _, c := range w.calls {
		c.waiter = w
	}
	r.busy--
	r.advance()
	for cancelled := w.ctx.Done(); r.holder != w && r.ended == nil && !r.givesUp(w); {
		r.unlocked(func() {
			select {
			case <-w.wake:
			case <-cancelled:
				cancelled = nil
			}
		})
	}
	r.busy++
	if r.holder != w {
		return nil
	}
	if r.previous != noGoroutine && r.previous != w.goroutine {
		r.yield()
	}
	return r.journal.Next()
}

func (r *run) endTurn(w *waiter) {
	delete(r.waiters, w)
	for _, c := range w.calls {
		c.waiter = nil
	}
	if r.holder == w {
		r.journal.Pop()
		r.holder = nil
		r.previous = w.goroutine
	}
}

// awaitCancel gives the handler a moment to cancel a step again that it has abandoned in an earlier run. It may never do so, since the
// cause may have been in the function of a step.
func (r *run) awaitCancel(w *waiter) {
	maxWait := r.maxWait
	r.unlocked(func() {
		select {
		case <-w.ctx.Done():
		case <-time.After(maxWait):
		}
	})
	if w.ctx.Err() == nil {
		r.maxWait /= 2
		r.Warn("an earlier run has cancelled a step, and this one has not; to run it, redrive the task from that step", "step", w.calls[0].stored)
	}
	r.abandon(w.calls...)
}

// next returns the outcome whose turn it is, or nil.
func (r *run) next() *v1.Step {
	for {
		s := r.journal.Next()
		if c := r.calls[s.GetName()]; c == nil || !c.done || r.holder != nil {
			return s
		}
		r.journal.Pop()
	}
}

// caughtUp reports whether the handler has got all outcomes of which the server has told.
func (r *run) caughtUp() bool { return r.next() == nil && !r.journal.Behind() }

// advance does what is due after a change. The caller holds mu.
func (r *run) advance() {
	if r.ended != nil || r.holder != nil {
		return
	}
	now := time.Now()
	r.skipUncalled(now)
	if c := r.calls[r.next().GetName()]; !r.holdsOutcomes(now) && c != nil && c.waiter != nil {
		r.holder = c.waiter
		r.holder.signal()
	}
	r.suspendIfIdle(now)
	r.readIfDue(now)
	r.setTimer(now)
}

func (w *waiter) signal() {
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

// due reports whether a condition has held for a time. at is when that is reached, or zero while it does not hold.
func due(at *time.Time, condition bool, d time.Duration, now time.Time) bool {
	if condition && at.IsZero() {
		*at = now.Add(d)
	}
	if condition && now.Before(*at) {
		return false
	}
	*at = time.Time{}
	return condition
}

// skipUncalled passes over the outcomes of steps that the code no longer has, or that it calls in another order.
func (r *run) skipUncalled(now time.Time) {
	uncalled := func() bool { return !r.holdsOutcomes(now) && r.next() != nil && r.calls[r.next().GetName()] == nil }
	maxWait := r.maxWait
	if !r.concurrent && slices.ContainsFunc(slices.Collect(maps.Keys(r.waiters)), r.hasOutcome) {
		maxWait = 0 // The handler's own goroutine is in no race.
	}
	if !due(&r.skipAt, len(r.waiters) > 0 && uncalled(), maxWait, now) {
		return
	}
	r.maxWait -= maxWait / 2
	for uncalled() {
		r.journal.Pop()
	}
}

func (r *run) suspendIfIdle(now time.Time) {
	idle := len(r.waiters) > 0 && r.busy == 0 && r.caughtUp()
	after := min(r.linger, r.TimeLeft()/2)
	if r.concurrent {
		after = max(after, idleAfter)
	}
	if due(&r.suspendAt, idle, after, now) && !slices.ContainsFunc(slices.Collect(maps.Keys(r.waiters)), r.givesUp) {
		r.suspend()
	}
}

// readIfDue asks for the waits that have ended.
func (r *run) readIfDue(now time.Time) {
	wanted := r.parallel && r.ended == nil && r.holder == nil && len(r.waiters) > 0 && !r.reading
	if !due(&r.readAt, wanted, readEvery, now) && (!wanted || !r.journal.Behind() || r.requests > 0) {
		return
	}
	r.reading = true
	after := r.journal.Known()
	go func() {
		ended, err := r.EndedAfter(after)
		r.mu.Lock()
		defer r.mu.Unlock()
		r.reading = false
		if r.ended != nil {
			return
		}
		r.endLocked(err)
		r.marked = r.marked && ended.GetOrder() <= r.journal.Known()
		r.journal.Read(ended)
		r.advance()
	}()
}

func (r *run) setTimer(now time.Time) {
	if r.timer != nil {
		r.timer.Stop()
	}
	times := slices.DeleteFunc([]time.Time{r.skipAt, r.suspendAt, r.readAt, r.heldUntil}, time.Time.IsZero)
	if len(times) == 0 || r.ended != nil {
		return
	}
	r.timer = time.AfterFunc(slices.MinFunc(times, time.Time.Compare).Sub(now), func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.yield()
		r.advance()
	})
}
