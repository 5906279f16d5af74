package steps

import (
	"cmp"
	"context"
	"reflect"
	"time"

	"github.com/switchyard-dev/switchyard"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/attempt"
	"github.com/switchyard-dev/switchyard/internal/client/rpc"
)

// Message is what Client.Send has sent.
type Message[T any] struct {
	Name  string
	Value T
}

// NextMessage is a step that consumes the oldest message with one of these names, and waits for one if necessary. It returns nil after
// the timeout. A timeout of 0 does not wait; see NoTimeout.
func NextMessage[T any](ctx context.Context, stepName string, timeout time.Duration, name string, more ...string) (*Message[T], error) {
	var m Message[T]
	if err := step(ctx, messagePlan(stepName, timeout, &m, append([]string{name}, more...))); err != nil || m.Name == "" {
		return nil, err
	}
	return &m, nil
}

func messagePlan[T any](stepName string, timeout time.Duration, into *Message[T], names []string) plan {
	p := waitPlan(stepName, v1.StepType_STEP_TYPE_NEXT_MESSAGE, timeoutProto(timeout), names, func(r *run, s *v1.Step) error {
		*into = Message[T]{Name: s.GetSignal()}
		return r.decode(s, &into.Value)
	})
	p.needs = "NextMessage"
	return p
}

// TryFinish is a step that reports whether no message is unread. If so, the task refuses further ones with
// switchyard.ErrTaskFinishing, and the handler should return. Otherwise it should read them, or continue as new.
func TryFinish(ctx context.Context, name string) (finished bool, err error) {
	err = step(ctx, plan{
		label: name, kind: v1.StepType_STEP_TYPE_FINISH, needs: "TryFinish", feature: rpc.FeatureFinishSteps,
		start: func(r *run, c *call) error {
			_, err := r.recordStart(c, &record{})
			return err
		},
		read: func(_ *run, s *v1.Step) error {
			finished = s.GetSignal() == ""
			return nil
		},
	})
	return finished, err
}

// ContinueAsNew ends the run, and starts the task again with an empty journal and new idempotency keys. Return its error, which is
// ErrSuspended if all is well. The task keeps its ID, its settings, its unread messages, and the signals that were not late.
//
// It takes on the payload and the headers of next, or keeps its own if next is the zero value. The kind cannot change, and may be empty.
func ContinueAsNew(ctx context.Context, next switchyard.Task) error {
	r := runOf(ctx)
	if r == nil {
		return errOver
	}
	r.noteActivity(r.goroutine())
	if err := r.end(r.require("ContinueAsNew")); err != nil {
		return err
	}
	continuation, err := r.continuationWith(ctx, next)
	r.mu.Lock()
	defer r.mu.Unlock()
	if err == nil && r.ended == nil {
		r.continuation = continuation
		continuation.Signals = r.newNamesOfWaits()
		r.abandonCancelled()
		for c := range r.openWaits {
			if c.receives() {
				r.abandon(c) // What it may just have got is for the next run.
			}
		}
	}
	r.endLocked(cmp.Or(err, ErrSuspended))
	return r.ended
}

func (r *run) continuationWith(ctx context.Context, next switchyard.Task) (*record, error) {
	const name = "ContinueAsNew"
	report := &record{Type: v1.StepType_STEP_TYPE_CONTINUE}
	content := switchyard.Task{Kind: next.Kind, Payload: next.Payload, JSON: next.JSON, Headers: next.Headers}
	switch outer, nested := ctx.Value(attempt.StepKey{}).(attempt.Step); {
	case nested:
		return nil, misuse(outer.Name, "a task cannot continue from inside a step")
	case !reflect.DeepEqual(next, content):
		return nil, misuse(name, "only the payload and the headers of a task can change")
	case reflect.ValueOf(next).IsZero():
		return report, nil
	}
	next.Kind = cmp.Or(next.Kind, r.Kind())
	err := r.AddChildren(ctx, "", []switchyard.Task{next}, func(specs []*v1.TaskSpec) ([]string, error) {
		report.Children = nil
		for _, spec := range specs {
			report.Children = append(report.Children, &v1.RecordStepsRequest_Child{Task: spec})
		}
		return nil, nil
	})
	if err == nil && len(report.Children) == 0 {
		err = invalid(name, "middleware has not passed on the task")
	}
	return report, err
}
