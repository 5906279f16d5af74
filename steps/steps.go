package steps

import (
	"context"
	"crypto/sha1"
	"encoding/hex"
	"fmt"
	"math"
	"strings"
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

// Key returns an idempotency key for a step, in the form of a UUID. It changes only if the task is redriven from that step or an earlier
// one, or continues as new. Outside of a handler, it is empty.
func Key(ctx context.Context, name string) string {
	r := runOf(ctx)
	if r == nil {
		return ""
	}
	r.mu.Lock()
	epoch := r.journal.Epoch(name)
	r.mu.Unlock()
	id, _ := hex.DecodeString(strings.ReplaceAll(r.TaskID(), "-", "")) // The server has checked it.
	h := sha1.Sum(fmt.Appendf(id, "%d:%s", epoch, name))
	h[6], h[8] = h[6]&0x0f|0x50, h[8]&0x3f|0x80 // version 5
	return fmt.Sprintf("%x-%x-%x-%x-%x", h[:4], h[4:6], h[6:8], h[8:10], h[10:16])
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
// even with a timeout of 0. See Client.Signal.
func Receive[T any](ctx context.Context, name string, timeout time.Duration) (value T, arrived bool, err error) {
	signal, value, err := ReceiveAny[T](ctx, name, timeout, name)
	return value, signal != "", err
}

// ReceiveAny waits for the first of several signals, and returns its name, or "" after the timeout. If their values differ in type,
// use json.RawMessage.
func ReceiveAny[T any](ctx context.Context, name string, timeout time.Duration, signals ...string) (signal string, value T, err error) {
	err = step(ctx, waitPlan(name, v1.StepType_STEP_TYPE_RECEIVE, timeoutProto(timeout), signals, func(s *v1.Step) error {
		signal = s.GetSignal()
		return valueOf(s.GetValue()).Decode(&value)
	}))
	return signal, value, err
}

func waitPlan(name string, kind v1.StepType, wait *durationpb.Duration, signals []string, read func(*v1.Step) error) plan {
	return plan{
		name: name, kind: kind,
		start: func(r *run, c *call) error {
			_, err := r.recordStart(c, &record{Wait: wait, Signals: signals})
			return err
		},
		read: func(_ *run, s *v1.Step) error { return read(s) },
	}
}

func valueOf(v *v1.Value) switchyard.Value {
	return switchyard.Value{Data: v.GetPayload(), Format: switchyard.Format(v.GetPayloadFormat())}
}

func refOf(t *v1.TaskRef) switchyard.TaskRef {
	return switchyard.TaskRef{ID: t.GetId(), Queue: t.GetQueue(), Key: t.GetKey()}
}

func failureOf(s *v1.Step) *Failed {
	e := s.GetError()
	return &Failed{s.GetName(), switchyard.Failure{Type: e.GetType(), Message: e.GetMessage(), Stack: e.GetStack(), Details: valueOf(e.GetDetails())}, refOf(s.GetTask())}
}
