package steps

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/taskerr"
)

// ErrSuspended ends a run that goes on later, in any worker. It costs no attempt, and wraps switchyard.ErrRelease.
var ErrSuspended error = suspension{}

type suspension struct{}

func (suspension) Error() string { return "switchyard: the task is suspended" }
func (suspension) Unwrap() error { return switchyard.ErrRelease }

// Failed is the error of a step that will not be tried again: its error was permanent or came in the last attempt, or a child has failed.
// The handler can go on. If it returns this error instead, the task is dead, with the type and the details of the cause.
type Failed struct {
	Step string
	// Cause is what was recorded. It has no Go error, even on the first run.
	Cause switchyard.Failure
	// Child is the child that has failed, if any.
	Child switchyard.TaskRef
}

// Error names the step and the cause.
func (f *Failed) Error() string { return fmt.Sprintf("step %q: %v", f.Step, &f.Cause) }

// Unwrap returns the cause, as a permanent error.
func (f *Failed) Unwrap() error {
	return &taskerr.Marked{Cause: &f.Cause, NotRetryable: true, Step: f.Step}
}

// Run calls fn, unless the step has finished before. It returns when the value is durable. The value passes through JSON, on the first
// run too. If fn is interrupted, it runs again; see Key.
func Run[T any](ctx context.Context, name string, fn func(context.Context) (T, error)) (out T, err error) {
	err = step(ctx, functionPlan(name, nil, fn, &out))
	return out, err
}

// Do is Run for a step without a value.
func Do(ctx context.Context, name string, fn func(context.Context) error) error {
	_, err := Run(ctx, name, func(ctx context.Context) (any, error) { return nil, fn(ctx) })
	return err
}

// Sleep suspends the task for d, counted from the first call. To sleep until a time, pass time.Until.
func Sleep(ctx context.Context, name string, d time.Duration) error {
	return step(ctx, OnSleep(name, d).plan)
}

// NoTimeout waits for as long as the server allows, by default a year.
const NoTimeout time.Duration = math.MaxInt64

func timeoutProto(d time.Duration) *durationpb.Duration {
	if d == NoTimeout {
		return nil
	}
	return durationpb.New(d)
}

// Receive waits for the signal of that name, and reports whether it has arrived within the timeout. One that was sent earlier counts,
// even with a timeout of 0. See Client.SendSignal, and Address for approvals.
func Receive[T any](ctx context.Context, name string, timeout time.Duration) (value T, arrived bool, err error) {
	signal, value, err := ReceiveAny[T](ctx, name, timeout, name)
	return value, signal != "", err
}

// ReceiveAny waits for the first of several signals, and returns its name, or "" after the timeout. If their values differ in type,
// use json.RawMessage.
func ReceiveAny[T any](ctx context.Context, name string, timeout time.Duration, signals ...string) (signal string, value T, err error) {
	err = step(ctx, waitPlan(name, v1.StepType_STEP_TYPE_RECEIVE, timeoutProto(timeout), signals, func(r *run, s *v1.Step) error {
		signal = s.GetSignal()
		return r.decode(s, &value)
	}))
	return signal, value, err
}

func waitPlan(name string, kind v1.StepType, wait *durationpb.Duration, signals []string, read func(*run, *v1.Step) error) plan {
	return plan{
		label: name, kind: kind,
		start: func(r *run, c *call) error {
			report := &record{Wait: wait, Signals: signals, Rivals: c.rivals}
			ownSignal := kind == v1.StepType_STEP_TYPE_RECEIVE && (len(signals) == 0 || slices.Equal(signals, []string{name}))
			if ownSignal && c.identity != name {
				report.Signals = []string{name, c.identity}
			}
			_, err := r.recordStart(c, report)
			return err
		},
		read: read,
	}
}

// decode reads the value of an entry, and looks for the fields that this leaves out.
func (r *run) decode(s *v1.Step, into any) error {
	if err := valueOf(s.GetValue()).Decode(into); err != nil {
		return err
	}
	return r.CheckFields(fmt.Sprintf("the value of step %q", s.GetName()), s.GetValue().GetPayload(), into)
}

func valueOf(v *v1.Value) switchyard.Value {
	return switchyard.Value{Data: v.GetPayload(), Format: switchyard.Format(v.GetPayloadFormat())}
}

func refOf(t *v1.TaskRef) switchyard.TaskRef {
	return switchyard.TaskRef{ID: t.GetId(), Queue: t.GetQueue(), Key: t.GetKey()}
}

func failureOf(name string, s *v1.Step) *Failed {
	e := s.GetError()
	return &Failed{name, switchyard.Failure{Type: e.GetType(), Message: e.GetMessage(), Stack: e.GetStack(), Details: valueOf(e.GetDetails())}, refOf(s.GetTask())}
}
