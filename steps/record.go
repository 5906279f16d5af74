package steps

import (
	"context"
	"errors"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/attempt"
)

// errAbandoned says that the handler has cancelled a step's context, as an errgroup does. That is no failure of the step.
var errAbandoned = errors.New("abandoned")

// start carries out those calls of a waiter that the journal does not have.
func (r *run) start(w *waiter) error {
	for _, c := range w.calls {
		due, err := r.admit(w, c)
		if due {
			err = r.carryOut(w, c)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// admit reports whether a call has to be carried out, and then counts it as running.
func (r *run) admit(w *waiter, c *call) (bool, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case r.ended != nil:
		return false, r.ended
	case r.hasOutcome(w), r.parallel && r.journal.Entry(c.stored).GetState() == v1.StepState_STEP_STATE_WAITING:
		return false, nil
	case r.recorded && r.Stopping():
		return false, ErrSuspended
	}
	r.CaughtUp()
	r.running.Add(1)
	return true, nil
}

func (r *run) carryOut(w *waiter, c *call) error {
	defer r.running.Done()
	err := c.start(r, c)
	r.mu.Lock()
	defer r.mu.Unlock()
	if err == errAbandoned {
		r.abandon(w.calls...)
		r.busy--
		r.advance()
		return err
	}
	if err == nil && c.ctx.Value(attempt.RestartKey{}) != nil && (!c.isWait() || !r.marked) {
		err = ErrSuspended
	}
	r.endLocked(err) // End must see this once it has waited for the call.
	return err
}

// cancelled reports whether the handler, and not the worker, has cancelled a context.
func (r *run) cancelled(ctx context.Context) bool {
	return ctx.Err() == context.Canceled && !r.Over()
}

// abandon ends the calls that are not done. The caller holds mu.
func (r *run) abandon(calls ...*call) {
	for _, c := range calls {
		if c.done {
			continue
		}
		r.finish(c)
		c.elapsed = time.Since(c.began)
		if r.parallel && r.ended == nil && r.journal.Entry(c.stored).GetState() != v1.StepState_STEP_STATE_ABANDONED {
			r.abandoned = append(r.abandoned, c)
		}
	}
}

func (r *run) finish(c *call) {
	c.done = true
	delete(r.openWaits, c)
}

// abandonCancelled does not wait for the goroutines of cancelled waits to notice, because the next wait may be for the same message.
// The caller holds mu.
func (r *run) abandonCancelled() {
	for c := range r.openWaits {
		if r.parallel && r.cancelled(c.ctx) {
			r.abandon(c)
		}
	}
}

// recordAbandoned comes before whatever the handler goes on to do. The caller holds sending.
func (r *run) recordAbandoned() error {
	r.mu.Lock()
	r.abandonCancelled()
	calls := r.abandoned
	r.abandoned = nil
	r.mu.Unlock()
	for _, c := range calls {
		if _, err := r.record(&record{Name: c.stored, FormerName: c.former(), Type: c.kind, Abandoned: true, Elapsed: durationpb.New(c.elapsed)}); err != nil {
			return r.end(err)
		}
	}
	return nil
}

// beforeFunction stores what must be durable before a function has an effect.
func (r *run) beforeFunction(c *call) error {
	if !r.parallel {
		return nil
	}
	r.sending.Lock()
	defer r.sending.Unlock()
	if err := r.recordAbandoned(); err != nil {
		return err
	}
	r.mu.Lock()
	compensates := c.afterFailure && r.failuresSent < r.failures
	if compensates {
		r.failuresSent = r.failures
	}
	marked := r.marked
	r.mu.Unlock()
	if !compensates && !marked {
		return nil
	}
	_, err := r.record(&record{AfterFailure: compensates})
	return r.end(err)
}

// recordStart records a wait or an add.
func (r *run) recordStart(c *call, report *record) (*v1.Step, error) {
	r.sending.Lock()
	defer r.sending.Unlock()
	if err := r.end(nil); err != nil && c.isWait() {
		return nil, err
	}
	if err := r.recordAbandoned(); err != nil {
		return nil, err
	}
	report.Name = c.stored
	report.FormerName = c.former()
	report.Type = c.kind
	report.AfterFailure = c.afterFailure
	r.mu.Lock()
	abandoned := c.done
	if r.parallel && c.isWait() && c.alone && !r.concurrent && r.linger == 0 && r.caughtUp() {
		report.SuspendAfter = new(r.journal.Known()) // It is about to be idle, so this saves a request.
	}
	r.mu.Unlock()
	if abandoned {
		return nil, errAbandoned
	}
	s, err := r.record(report)
	if !r.parallel && (s.GetState() == v1.StepState_STEP_STATE_WAITING || lacksChildren(s, report)) {
		return s, r.end(ErrSuspended)
	}
	return s, err
}

// lacksChildren reports whether an answer is a completed gather, whose results have yet to be read.
func lacksChildren(s *v1.Step, report *record) bool {
	return s.GetType() == v1.StepType_STEP_TYPE_GATHER && s.GetState() == v1.StepState_STEP_STATE_COMPLETED && len(report.Children) > 0
}

// record sends a record, and puts the answer into the journal.
func (r *run) record(report *record) (*v1.Step, error) {
	if r.parallel {
		report.JournalVersion = api.JournalParallel
	}
	r.mu.Lock()
	r.requests++
	r.mu.Unlock()
	result, err := r.Record(report)
	r.mu.Lock()
	defer r.mu.Unlock()
	defer r.advance()
	r.requests--
	if err != nil {
		return nil, refused(err)
	}
	r.recorded = r.recorded || report.Name != ""
	r.marked = report.SuspendAfter != nil && *report.SuspendAfter == result.GetOrder()
	s := result.GetStep()
	if s == nil && report.Value != nil {
		s = &v1.Step{Name: report.Name, Type: v1.StepType_STEP_TYPE_RUN, State: v1.StepState_STEP_STATE_COMPLETED,
			Value: report.Value, Epoch: r.journal.Epoch(report.Name), Order: result.Order}
	}
	if c := r.calls[report.Name]; c != nil {
		c.ended = attempt.Returned(s)
	}
	if s != nil && !r.parallel {
		s.Order = nil
	}
	if lacksChildren(s, report) {
		r.journal.Answer(nil, result.GetOrder())
	} else {
		r.journal.Answer(s, result.GetOrder())
	}
	return s, nil
}
