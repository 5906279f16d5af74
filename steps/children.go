package steps

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// Child is a task to start. It can have no ID, unique value, dependencies or batch.
type Child struct {
	// Queue is empty for that of the caller.
	Queue string
	Task  switchyard.Task
}

// Add adds a task exactly once, and does not wait for it. The task reaches its queue a moment later.
func Add(ctx context.Context, name, queue string, task switchyard.Task) (ref switchyard.TaskRef, err error) {
	add := &record{Name: name, Type: v1.StepType_STEP_TYPE_ADD}
	err = step(ctx, name, add.Type, func(r *run) (*v1.Step, error) { return r.start(ctx, add, []Child{{queue, task}}) }, func(_ *run, s *v1.Step) error {
		ref = refOf(s.GetTask())
		return nil
	})
	return ref, err
}

// Gather adds tasks exactly once, waits until all have ended, and returns their results in order. If one has died or was removed, the
// error is a *Failed. Cancelling the caller cancels them.
func Gather[T any](ctx context.Context, name, queue string, tasks ...switchyard.Task) ([]T, error) {
	children, values := make([]Child, len(tasks)), make([]T, len(tasks))
	for i, task := range tasks {
		children[i] = Child{queue, task}
	}
	results, err := GatherWith[T](ctx, name, GatherOptions{}, children...)
	if err != nil {
		return nil, err
	}
	for i, result := range results {
		values[i] = result.Value
	}
	return values, nil
}

// GatherOptions are the settings of GatherWith.
type GatherOptions struct {
	// Timeout is when the children that are left are cancelled, and count as failed. 0 is the same as NoTimeout.
	Timeout time.Duration
	// IgnoreFailures makes the step succeed whatever becomes of the children; see Result.Err.
	IgnoreFailures bool
}

// Result is what has become of a child.
type Result[T any] struct {
	Task  switchyard.TaskRef
	Value T
	// Err is a *Failed, or nil.
	Err error
}

// GatherWith is like Gather, with options and for children in several queues.
func GatherWith[T any](ctx context.Context, name string, opts GatherOptions, children ...Child) (results []Result[T], err error) {
	gather := &record{Name: name, Type: v1.StepType_STEP_TYPE_GATHER, Wait: timeoutProto(cmp.Or(opts.Timeout, NoTimeout)), IgnoreFailures: opts.IgnoreFailures}
	err = step(ctx, name, gather.Type, func(r *run) (*v1.Step, error) { return r.start(ctx, gather, children) }, func(r *run, _ *v1.Step) error {
		if n := len(r.children[name]); n != len(children) {
			return fmt.Errorf("it had %d children, and now has %d", n, len(children))
		}
		for _, child := range r.children[name] {
			result := Result[T]{Task: refOf(child.GetTask())}
			if child.GetState() == v1.StepState_STEP_STATE_FAILED {
				result.Err = failureOf(child)
			} else if err := valueOf(child.GetValue()).Decode(&result.Value); err != nil {
				return fmt.Errorf("the result of child %s: %w", result.Task.ID, err)
			}
			if results = append(results, result); result.Err != nil && !opts.IgnoreFailures {
				return fmt.Errorf("it was recorded with IgnoreFailures, and child %s has failed", result.Task.ID)
			}
		}
		return nil
	})
	return results, err
}

// start records a step with children. It passes them through the client's middleware, one stretch of a queue inside the other.
func (r *run) start(ctx context.Context, step *record, children []Child) (stored *v1.Step, err error) {
	if len(children) == 0 && step.Type == v1.StepType_STEP_TYPE_ADD {
		return r.record(step)
	} else if len(children) == 0 {
		return r.wait(step)
	}
	queue := children[0].Queue
	var tasks []switchyard.Task
	for ; len(children) > 0 && children[0].Queue == queue; children = children[1:] {
		tasks = append(tasks, children[0].Task)
	}
	before := slices.Clip(step.Children)
	refusal := r.AddChildren(ctx, queue, tasks, func(specs []*v1.TaskSpec) (ids []string, _ error) {
		step.Children = before
		for _, spec := range specs {
			step.Children = append(step.Children, &v1.RecordStepsRequest_Child{Queue: queue, Task: spec})
		}
		if stored, err = r.start(ctx, step, children); stored.GetType() == v1.StepType_STEP_TYPE_ADD {
			ids = []string{stored.GetTask().GetId()}
		}
		if err == ErrSuspended {
			return nil, nil
		}
		return ids, err
	})
	if stored == nil && err == nil {
		err = fmt.Errorf("step %q: %w", step.Name, cmp.Or(refusal, errors.New("middleware has not passed on its children")))
	}
	return stored, err
}
