package steps

import (
	"cmp"
	"errors"
	"time"

	"github.com/switchyard-dev/switchyard"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// ending is how a run ends. run.mu guards it.
type ending struct {
	// ended is the outcome of the attempt, once that is decided.
	ended error
	// marked says that a release would suspend the task.
	marked bool
	// told is nil unless the run has ended because the handler was idle. It has the goroutines that were waiting.
	told map[goroutineID]bool
	// late says that another goroutine has gone on after that, and closed that End has recorded the suspension.
	late, closed bool
	continuation *record
}

// end decides the outcome of the attempt, and returns it. Only a failure can overrule a suspension.
func (r *run) end(err error) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.endLocked(err)
	return r.ended
}

func (r *run) endLocked(err error) {
	if err == nil || err == r.ended {
		return
	}
	if r.ended == nil || r.ended == errOver || (r.ended == ErrSuspended && err != errOver) {
		r.ended = err
		for w := range r.waiters {
			w.signal()
		}
	}
}

// suspend ends a run whose handler is idle. The caller holds mu.
func (r *run) suspend() {
	r.told = map[goroutineID]bool{}
	for w := range r.waiters {
		r.told[w.goroutine] = true
	}
	r.endLocked(ErrSuspended)
}

// refuse ends the run because a waiter could not enter.
func (r *run) refuse(w *waiter, err error) error {
	r.noteActivity(w.goroutine)
	return r.end(err)
}

// noteActivity takes back a suspension if a goroutine turns out to have been busy.
func (r *run) noteActivity(goroutine goroutineID) {
	r.mu.Lock()
	late := r.told != nil && !r.told[goroutine] && !r.late
	r.late = r.late || late
	closed := r.closed
	r.mu.Unlock()
	if late && closed {
		r.resume()
	}
}

// resume has the handler run again, with more time for its goroutines. No record can be under way.
func (r *run) resume() {
	if r.linger > 0 && !r.recorded {
		r.Warn("a goroutine has gone on after its task was suspended; return ErrSuspended, and put slow work into steps")
		return
	}
	r.Resume(2*time.Since(r.began) + time.Second)
}

func (r *run) End(err error) error {
	if !errors.Is(err, ErrSuspended) {
		r.noteActivity(handlerGoroutine)
	}
	r.mu.Lock()
	r.abandonCancelled()
	r.endLocked(errOver) // No further step starts.
	r.mu.Unlock()
	r.running.Wait()
	ended := r.end(nil)
	if ended != errOver {
		err = ended
	}
	if err == nil || (err == ErrSuspended && r.continuation != nil) {
		r.warnOfSkippedStep()
	}
	if !r.parallel || (err != nil && !errors.Is(err, switchyard.ErrRelease)) {
		return err
	}
	r.sending.Lock()
	defer r.sending.Unlock()
	return cmp.Or(r.recordEnd(err), err)
}

// warnOfSkippedStep names the last function that has had its effect on a path which the finished handler has not taken.
func (r *run) warnOfSkippedStep() {
	r.mu.Lock()
	var last *v1.Step
	for s := range r.journal.Entries() {
		completed := s.GetType() == v1.StepType_STEP_TYPE_RUN && s.GetState() == v1.StepState_STEP_STATE_COMPLETED
		if completed && r.calls[s.GetName()] == nil && s.GetOrder() >= last.GetOrder() {
			last = s
		}
	}
	r.mu.Unlock()
	if last != nil {
		r.WarnOnTask("the handler has finished without a step that an earlier run has completed; if that undid earlier work, check the task", "step", last.GetName())
	}
}

// recordEnd prepares the completion or the release of the task.
func (r *run) recordEnd(outcome error) error {
	if outcome == nil || outcome == ErrSuspended {
		if err := r.recordAbandoned(); err != nil {
			return err
		}
	}
	if last := r.lastRecord(outcome); last != nil {
		if _, err := r.record(last); err != nil {
			return err
		}
	}
	r.mu.Lock()
	r.closed = true
	late := r.late
	r.mu.Unlock()
	if late {
		r.resume()
	}
	return nil
}

// lastRecord returns what makes the release do the right thing, or nil if it would.
func (r *run) lastRecord(outcome error) *record {
	r.mu.Lock()
	defer r.mu.Unlock()
	suspends := outcome == ErrSuspended && r.told != nil && r.caughtUp()
	switch {
	case outcome == ErrSuspended && r.continuation != nil:
		return r.continuation
	case outcome == nil || suspends == r.marked:
		return nil
	case suspends:
		return &record{SuspendAfter: new(r.journal.Known())}
	}
	return &record{}
}
