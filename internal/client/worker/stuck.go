package worker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/switchyard-dev/switchyard/internal/client/taskerr"
)

// A goroutine cannot be killed. So a handler that ignores its timeout gives up its slot instead, and so do handlers that fill the
// worker while they wait for tasks that it would have to run. For EnforceConcurrency, see limit.go.

const (
	// lateReport is how long after its timeout a handler can still give its own error. The server waits for a second.
	lateReport = 600 * time.Millisecond
	// maxStuck is how many such handlers give up their slots.
	maxStuck = 10_000
)

var errHangs = errors.New("the handler ignores its context, and is still running")

// slotKey finds the slot of a handler in its context.
type slotKey struct{}

// NoteAwait counts a wait of the handler that ctx belongs to, if its worker may have to run one of the tasks.
// isIn reports whether one of them is in a queue.
func NoteAwait(ctx context.Context, isIn func(queue string) bool) (done func()) {
	slotDone := noteSlotAwait(ctx, isIn)
	call := handlerCallOf(ctx)
	if call == nil {
		return slotDone
	}
	callDone := call.noteAwait(isIn)
	return func() {
		callDone()
		slotDone()
	}
}

// servesAny reports whether one of the tasks is in a queue of the worker.
func (w *Worker) servesAny(isIn func(queue string) bool) bool {
	return slices.ContainsFunc(w.sources, func(from *source) bool { return isIn(from.queue) })
}

func noteSlotAwait(ctx context.Context, isIn func(queue string) bool) (done func()) {
	s, ok := ctx.Value(slotKey{}).(*slot)
	if !ok {
		return func() {}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.job == nil || !s.job.source.worker.servesAny(isIn) {
		return func() {}
	}
	s.awaits++
	if s.awaits == 1 {
		s.awaitsSince = time.Now()
	}
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.awaits--
	}
}

// overdue returns by how much the slot's handler has exceeded its timeout. Like waits, it is called with mu held.
func (s *slot) overdue(now time.Time) time.Duration {
	if s.job.timeout == 0 || !s.begun || s.inGroup || s.batch.paused {
		return 0
	}
	if r := s.recorder.Load(); r != nil && r.disk.excuses(s.job.timeout, now) {
		return 0
	}
	if !s.batch.callEnds.IsZero() { // Until then, its retry would run beside the call.
		return now.Sub(s.batch.callEnds)
	}
	return now.Sub(s.job.received) - s.job.timeout
}

func (s *slot) waits(now time.Time) bool { return s.awaits > 0 && now.Sub(s.awaitsSince) >= watchAfter }

// unstick fails the attempts that hang, and frees slots.
func (w *Worker) unstick(wg *sync.WaitGroup, now time.Time) {
	var parked, stuck int
	hangs := func(s *slot) bool { return s.overdue(now) > w.opts.CancelTimeout }
	w.slots.each(func(s *slot) {
		job := s.job
		if s.lost == nil && s.overdue(now) > lateReport {
			s.lost = taskerr.ErrAttemptTimedOut
			wg.Go(func() { w.fail(job, taskerr.TimedOut(job.timeout, errHangs)) })
		}
		switch {
		case !hangs(s) && !s.waits(now):
		case s.parked.Load():
			parked++
		default:
			stuck++
		}
		if s.resume != nil && (hangs(s) || s.waits(now)) {
			wg.Go(s.resume)
		}
	})
	if w.limit != nil {
		w.limit.check(wg, now)
		return
	}
	w.stuck.Store(parked >= maxStuck)
	if stuck == 0 || parked >= maxStuck {
		return
	}
	w.slots.each(func(s *slot) {
		if !s.parked.Load() && (hangs(s) || (stuck >= w.opts.Concurrency && s.waits(now))) {
			w.park(s)
			w.log.Write(slog.LevelWarn, "stuck "+s.job.Kind(), "a handler hangs or waits for a subtask; another task gets its slot", "kind", s.job.Kind(), "id", s.job.ID())
		}
	})
}

// Alive returns an error if the worker has stopped, or is so full of stuck handlers
// that it can start no task. It is for a liveness probe, so it does not depend on
// the server.
func (w *Worker) Alive() error {
	switch {
	case w.ended.Load():
		return taskerr.ErrWorkerStopped
	case w.stuck.Load() && w.limit != nil:
		return w.limit.stuckError()
	case w.stuck.Load():
		return fmt.Errorf("switchyard: %d handlers hang or wait for subtasks", maxStuck)
	}
	return nil
}
