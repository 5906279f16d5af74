package steps

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"runtime/debug"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/attempt"
)

// Options give a step attempts of its own. Between them, it waits like a Sleep, so the handler gets only its last error, as a *Failed.
type Options struct {
	// MaxAttempts is by default that of the task. It can be switchyard.UnlimitedAttempts.
	MaxAttempts int
	// Timeout is when the context of each attempt ends. An error after that has the type switchyard.FailureTimeout.
	Timeout time.Duration
	// Retry is by default the policy of the task.
	Retry *switchyard.RetryPolicy
}

// RunWith is Run for a step with its own attempts.
func RunWith[T any](ctx context.Context, name string, opts Options, fn func(context.Context) (T, error)) (out T, err error) {
	p := functionPlan(name, &opts, fn, &out)
	p.needs = "RunWith"
	err = step(ctx, p)
	return out, err
}

// DoWith is RunWith for a step without a value.
func DoWith(ctx context.Context, name string, opts Options, fn func(context.Context) error) error {
	_, err := RunWith(ctx, name, opts, func(ctx context.Context) (any, error) { return nil, fn(ctx) })
	return err
}

type function func(context.Context) (any, error)

func functionPlan[T any](name string, opts *Options, fn func(context.Context) (T, error), out *T) plan {
	return plan{
		label: name, kind: v1.StepType_STEP_TYPE_RUN,
		start: func(r *run, c *call) error {
			return r.call(c, opts, func(ctx context.Context) (any, error) { return fn(ctx) })
		},
		read: func(r *run, s *v1.Step) error { return r.decode(s, out) },
	}
}

// call runs the function of a step once, and records its outcome. opts may be nil.
func (r *run) call(c *call, opts *Options, fn function) error {
	report := &record{Name: c.stored, FormerName: c.former(), AfterFailure: c.afterFailure}
	if opts != nil {
		if opts.MaxAttempts < switchyard.UnlimitedAttempts || opts.Timeout < 0 {
			return misuse(c.label, "its MaxAttempts and its Timeout cannot be negative")
		}
		report.MaxAttempts, report.Retry = r.Policy(opts.MaxAttempts, opts.Retry)
		report.Attempt = r.entry(c.stored).GetFailures() + 1
		fn = withTimeout(fn, opts.Timeout)
	}
	if err := r.beforeFunction(c); err != nil {
		return err
	}
	began := time.Now()
	value, err := guarded(context.WithValue(c.ctx, attempt.StepKey{}, attempt.Step{Name: c.stored, Attempt: report.Attempt}), fn)
	report.Elapsed = durationpb.New(time.Since(began))
	ended := r.end(nil)
	_, panicked := errors.AsType[*switchyard.PanicError](err)
	switch {
	case r.StepDeferred(c.stored) && !panicked && !errors.Is(err, switchyard.ErrRelease):
		r.Warn("a step has not returned the error of TakeCost; its task waits for the limit, and the step runs again", "step", c.label)
		return fmt.Errorf("step %q: %w", c.label, switchyard.ErrWaitForLimit)
	case err == nil:
		return r.recordValue(report, value)
	case r.Over(), errors.Is(err, switchyard.ErrRelease), ended != nil && errors.Is(err, ended):
		return fmt.Errorf("step %q: %w", c.label, err)
	case c.ctx.Err() == context.Canceled:
		return errAbandoned
	}
	report.Error, report.NotRetryable = r.Describe(err)
	s, refusal := r.record(report)
	if opts == nil && s.GetState() == v1.StepState_STEP_STATE_RETRYING {
		return fmt.Errorf("step %q: %w", c.label, err)
	}
	return refusal
}

func (r *run) entry(name string) *v1.Step {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.journal.Entry(name)
}

func (r *run) recordValue(report *record, value any) error {
	data, err := json.Marshal(value)
	if err != nil {
		err = misuse(report.Name, "its value cannot be encoded: %v", err)
	} else {
		report.Value = &v1.Value{Payload: data, PayloadFormat: v1.PayloadFormat_PAYLOAD_FORMAT_JSON.Enum()}
		_, err = r.record(report)
	}
	if err != nil && r.parallel && !r.Over() {
		_, _ = r.record(&record{Name: report.Name, Unrecorded: true}) // It only informs.
	}
	return err
}

var errStepTimedOut = fmt.Errorf("switchyard: the step has timed out: %w", context.DeadlineExceeded)

func withTimeout(fn function, timeout time.Duration) function {
	if timeout == 0 {
		return fn
	}
	return func(ctx context.Context) (any, error) {
		ctx, cancel := context.WithTimeoutCause(ctx, timeout, errStepTimedOut)
		defer cancel()
		value, err := fn(ctx)
		if err != nil && context.Cause(ctx) == errStepTimedOut {
			err = &switchyard.Failure{Type: switchyard.FailureTimeout, Message: fmt.Sprintf("took longer than %v: %v", timeout, err), Err: err}
		}
		return value, err
	}
}

func guarded(ctx context.Context, fn function) (_ any, err error) {
	defer func() {
		if value := recover(); value != nil {
			err = &switchyard.PanicError{Value: value, Stack: api.CutError(string(debug.Stack()), api.MaxErrorStackBytes)}
		}
	}()
	return fn(ctx)
}
