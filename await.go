package switchyard

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/client/awaits"
	"github.com/switchyard-dev/switchyard/internal/client/rpc"
	"github.com/switchyard-dev/switchyard/internal/client/worker"
)

// Errors of awaiting a task that is completed, for comparisons with errors.Is.
var (
	// ErrResultExpired means that the time of Task.KeepResult is over.
	ErrResultExpired = errors.New("the result is no longer kept")
	// ErrResultWithheld means that the caller lacks the right "payloads".
	ErrResultWithheld = errors.New(`reading the result needs the right "payloads"`)
)

// TaskFailed is the error of awaiting a task that will not be completed. It
// matches ErrTaskDead, ErrTaskCancelled, ErrTaskExpired, ErrTaskMoved or
// ErrTaskSuperseded. A dead task that has moved to a dead-letter queue matches
// both ErrTaskMoved and ErrTaskDead.
type TaskFailed struct {
	// Type, Message, Stack and Details are those of the last Failure, if any.
	Type, Message, Stack string
	Details              Value
	// Task has the state, and all else that is known.
	Task *TaskInfo
}

// Error returns the task, its state and its last error.
func (e *TaskFailed) Error() string {
	text := fmt.Sprintf("task %s is %s", e.Task.ID, e.Task.State)
	if last := (&Failure{Type: e.Type, Message: e.Message}).Error(); last != "" {
		text += ": " + last
	}
	return text
}

// Unwrap returns the errors that stand for the state of the task.
func (e *TaskFailed) Unwrap() []error {
	switch e.Task.State {
	case TaskDead:
		return []error{ErrTaskDead}
	case TaskCancelled:
		return []error{ErrTaskCancelled}
	case TaskExpired:
		return []error{ErrTaskExpired}
	case TaskSuperseded:
		return []error{ErrTaskSuperseded}
	case TaskMoved:
		if e.Task.Death != nil {
			return []error{ErrTaskMoved, ErrTaskDead}
		}
		return []error{ErrTaskMoved}
	}
	return nil
}

// TaskPending is the error of an await whose context has ended first, if the
// server could still say where the task is. It matches the context's error.
type TaskPending struct {
	Task *TaskInfo
	Err  error
}

// Error returns the context's error, the task's state and its last error.
func (e *TaskPending) Error() string {
	text := fmt.Sprintf("%v; the task is %s", e.Err, e.Task.State)
	if last := cmp.Or(e.Task.ErrorHeadline, e.Task.LastError); last != "" {
		text += ", and its last error was: " + last
	}
	return text
}

// Unwrap returns Err.
func (e *TaskPending) Unwrap() error { return e.Err }

// endError returns what awaiting a task that is done ends with.
func endError(t *TaskInfo) error {
	switch {
	case t.State != TaskCompleted:
		f := cmp.Or(t.Failure, &Failure{Message: t.LastError})
		return &TaskFailed{Type: f.Type, Message: f.Message, Stack: f.Stack, Details: f.Details, Task: t}
	case t.ResultState == ResultExpired:
		return fmt.Errorf("task %s is completed, but %w", t.ID, ErrResultExpired)
	case t.ResultState == ResultWithheld:
		return fmt.Errorf("task %s is completed, but %w", t.ID, ErrResultWithheld)
	}
	return nil
}

// AwaitOption is an option of Client.Await and its relatives.
type AwaitOption func(*awaitOptions)

type awaitOptions struct{ progress func(TaskRef, Progress) }

// OnProgress calls f when a task reports progress. It runs in the goroutine that
// awaits. Reports that follow each other closely may be skipped.
func OnProgress(f func(task TaskRef, progress Progress)) AwaitOption {
	return func(o *awaitOptions) { o.progress = f }
}

// Outcome is what Client.Await would return for one of several tasks.
type Outcome struct {
	Task *TaskInfo
	Err  error
}

// Await waits until a task has ended or is dead, and returns it with its Result,
// but without its payload and headers. The ref must name the queue.
//
// It waits for as long as ctx allows, through failed attempts, lost nodes and
// restarts; WithTimeout does not apply. If the task is not completed, the error
// is a *TaskFailed. If its result cannot be read, the error is ErrResultExpired
// or ErrResultWithheld. The task is returned with these errors too. When ctx ends,
// Await takes up to 250 ms more to ask for the task's state; see TaskPending.
//
// Concurrent calls share requests, so thousands of them are cheap.
func (c *Client) Await(ctx context.Context, task TaskRef, opts ...AwaitOption) (*TaskInfo, error) {
	outcomes, err := c.AwaitAll(ctx, []TaskRef{task}, opts...)
	return outcomes[0].Task, err
}

// AwaitAll awaits tasks of any queues, and returns their outcomes in the same
// order. The error is the first one among them.
func (c *Client) AwaitAll(ctx context.Context, tasks []TaskRef, opts ...AwaitOption) (outcomes []Outcome, err error) {
	outcomes = make([]Outcome, len(tasks))
	for i, outcome := range c.AwaitEach(ctx, tasks, opts...) {
		outcomes[i] = outcome
	}
	for _, outcome := range outcomes {
		if outcome.Err != nil {
			return outcomes, outcome.Err
		}
	}
	return outcomes, nil
}

// AwaitEach yields the index and the outcome of each task as soon as it has one.
// When ctx ends, the remaining tasks come with its error.
func (c *Client) AwaitEach(ctx context.Context, tasks []TaskRef, opts ...AwaitOption) iter.Seq2[int, Outcome] {
	var o awaitOptions
	for _, opt := range opts {
		opt(&o)
	}
	return func(yield func(int, Outcome) bool) {
		news := make(chan *awaits.Waiter, len(tasks))
		waiters := make([]awaits.Waiter, len(tasks))
		for i, ref := range tasks {
			waiters[i] = awaits.Waiter{Ref: awaits.Ref(ref), Index: i, News: news}
		}
		var err error
		if len(tasks) > 0 && !c.rpc.Facts(ctx).MayHave(rpc.FeatureResults) {
			err = c.rpc.Require(ctx, rpc.FeatureResults, "results")
		}
		if err == nil {
			c.awaits.Join(waiters, o.progress != nil)
			defer c.awaits.Leave(waiters)
			defer worker.NoteAwait(ctx, func(queue string) bool {
				return slices.ContainsFunc(tasks, func(t TaskRef) bool { return t.Queue == queue })
			})()
		}
		yielded := make([]bool, len(tasks))
		for left := len(tasks); left > 0 && err == nil; {
			select {
			case <-ctx.Done():
				err = ctx.Err()
			case <-c.rpc.Ctx.Done():
				err = ErrClientClosed
			case w := <-news:
				status := c.awaits.Read(w)
				if !status.Ended {
					o.progress(TaskRef(w.Ref), *progressOf(status.Progress))
					continue
				}
				left--
				yielded[w.Index] = true
				if !yield(w.Index, c.decodeOutcome(ctx, outcomeOf(TaskRef(w.Ref), status, nil))) {
					return
				}
			}
		}
		if err != nil && err == ctx.Err() {
			// This lets the error say what state each task is in.
			c.awaits.LastLook(ctx, waiters)
		}
		for i := range waiters {
			if !yielded[i] && !yield(i, c.decodeOutcome(ctx, outcomeOf(TaskRef(waiters[i].Ref), c.awaits.Peek(&waiters[i]), err))) {
				return
			}
		}
	}
}

// AddAndAwait adds a task and awaits it. If it was added, the TaskInfo has at
// least its ID and its queue, even after an error. The task goes on when ctx ends.
func (c *Client) AddAndAwait(ctx context.Context, queue string, task Task, opts ...AwaitOption) (*TaskInfo, error) {
	if err := c.rpc.Require(ctx, rpc.FeatureResults, "results"); err != nil {
		return nil, err
	}
	// Two calls take no longer than the server's single one, since the second is under way while the task runs. They
	// keep the middleware, and the sharing of requests.
	added, err := c.Add(ctx, queue, task)
	if err != nil {
		return nil, err
	}
	info, err := c.Await(ctx, TaskRef{ID: added.ID, Queue: queue, Key: added.key}, opts...)
	return cmp.Or(info, &TaskInfo{ID: added.ID, Namespace: c.opts.namespace, Queue: queue, Key: added.key}), err
}

// outcomeOf returns the outcome of a wait that has ended, or whose caller stops because of err.
func outcomeOf(ref TaskRef, s awaits.Status, err error) Outcome {
	switch {
	case s.Err != nil:
		err = s.Err
	case s.Ended:
		info := taskInfoOf(s.Task)
		return Outcome{info, endError(info)}
	case s.Last != nil:
		err = &TaskPending{taskInfoOf(s.Last), err}
	case s.Trouble != nil:
		err = fmt.Errorf("%w; the last try: %v", err, reason.From(s.Trouble))
	}
	return Outcome{Err: fmt.Errorf("await task %s of queue %q: %w", ref.ID, ref.Queue, err)}
}
