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
	children := []Child{{queue, task}}
	err = step(ctx, plan{
		label: name, kind: v1.StepType_STEP_TYPE_ADD,
		start: func(r *run, c *call) error { return r.startChildren(c, &record{}, children) },
		read: func(r *run, s *v1.Step) error {
			ref = refOf(r.match(name, children, []*v1.Step{s})[0].GetTask())
			return nil
		},
	})
	return ref, err
}

// Gather adds tasks exactly once, waits until all have ended, and returns their results in order. If one has died or was removed, the
// error is a *Failed. Cancelling the caller cancels them. A replay may list the tasks in another order, as from a map.
func Gather[T any](ctx context.Context, name, queue string, tasks ...switchyard.Task) ([]T, error) {
	var values []T
	err := step(ctx, OnGather(name, &values, queue, tasks...).plan)
	return values, err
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
	err = step(ctx, gatherPlan(name, opts, children, func(all []Result[T]) { results = all }))
	return results, err
}

func gatherPlan[T any](name string, opts GatherOptions, children []Child, keep func([]Result[T])) plan {
	return plan{
		label: name, kind: v1.StepType_STEP_TYPE_GATHER,
		start: func(r *run, c *call) error {
			return r.startChildren(c, &record{Wait: timeoutProto(cmp.Or(opts.Timeout, NoTimeout)), IgnoreFailures: opts.IgnoreFailures}, children)
		},
		read: func(r *run, s *v1.Step) error {
			r.mu.Lock()
			entries := r.journal.Children(s.GetName())
			r.mu.Unlock()
			if len(entries) != len(children) {
				return fmt.Errorf("it had %d children, and now has %d", len(entries), len(children))
			}
			results, err := resultsOf[T](r, name, r.match(name, children, entries), opts)
			if err == nil {
				keep(results)
			}
			return err
		},
	}
}

func resultsOf[T any](r *run, name string, entries []*v1.Step, opts GatherOptions) (results []Result[T], _ error) {
	for _, child := range entries {
		result := Result[T]{Task: refOf(child.GetTask())}
		if child.GetState() == v1.StepState_STEP_STATE_FAILED {
			result.Err = failureOf(name, child)
		} else if err := r.decode(child, &result.Value); err != nil {
			return nil, fmt.Errorf("the result of child %s: %w", result.Task.ID, err)
		}
		if result.Err != nil && !opts.IgnoreFailures {
			return nil, fmt.Errorf("it was recorded with IgnoreFailures, and child %s has failed", result.Task.ID)
		}
		results = append(results, result)
	}
	return results, nil
}

func (r *run) startChildren(c *call, step *record, children []Child) error {
	r.mu.Lock()
	entries := r.journal.Children(c.stored) // A redriven gather has some.
	r.mu.Unlock()
	_, err := r.addChildren(c, step, children, r.KeyDigests(digestsOf(children), entries))
	return err
}

// addChildren records a step with children. It passes them through the client's middleware, one stretch of a queue inside the other.
func (r *run) addChildren(c *call, step *record, children []Child, digests []string) (stored *v1.Step, err error) {
	if len(children) == 0 {
		for i := range min(len(digests), len(step.Children)) {
			step.Children[i].Digest = digests[i]
		}
		return r.recordChildren(c, step)
	}
	queue := children[0].Queue
	var tasks []switchyard.Task
	for ; len(children) > 0 && children[0].Queue == queue; children = children[1:] {
		tasks = append(tasks, children[0].Task)
	}
	before := slices.Clip(step.Children)
	refusal := r.AddChildren(c.ctx, queue, tasks, func(specs []*v1.TaskSpec) (ids []string, _ error) {
		step.Children = before
		for _, spec := range specs {
			step.Children = append(step.Children, &v1.RecordStepsRequest_Child{Queue: queue, Task: spec})
		}
		stored, err = r.addChildren(c, step, children, digests)
		if stored.GetType() == v1.StepType_STEP_TYPE_ADD {
			ids = []string{stored.GetTask().GetId()}
		}
		if err == ErrSuspended {
			return nil, nil
		}
		return ids, err
	})
	if stored == nil && err == nil {
		err = fmt.Errorf("step %q: %w", c.label, cmp.Or(refusal, errors.New("middleware has not passed on its children")))
	}
	return stored, err
}
