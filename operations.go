package switchyard

import (
	"cmp"
	"context"
	"iter"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/taskerr"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// Errors of operations, for comparisons with errors.Is.
var (
	ErrOperationNotFound = taskerr.Sentinel(reason.OperationNotFound, "the operation does not exist")
	ErrOperationExists   = taskerr.Sentinel(reason.OperationExists, "this operation ID was already used for a different request")
	ErrTooManyOperations = taskerr.Sentinel(reason.TooManyOperations, "the queue has too many operations")
	ErrQueueNotPaused    = taskerr.Sentinel(reason.QueueNotPaused, "an ordered queue must be paused for a move")
)

// Action is what an operation does to each selected task. A task to which it
// does not apply is skipped. Only ActionCancel and ActionRelease apply to leased tasks.
type Action int

// The actions.
const (
	// ActionCancel removes tasks, like Client.Cancel.
	ActionCancel = Action(v1.TaskAction_TASK_ACTION_CANCEL)
	// ActionRedrive makes dead tasks ready again, with all their attempts.
	ActionRedrive = Action(v1.TaskAction_TASK_ACTION_REDRIVE)
	// ActionRunNow ends the wait of delayed and retrying tasks.
	ActionRunNow = Action(v1.TaskAction_TASK_ACTION_RUN_NOW)
	// ActionDelay postpones waiting tasks. It never makes one start earlier.
	ActionDelay = Action(v1.TaskAction_TASK_ACTION_DELAY)
	// ActionSetPriority gives waiting and dead tasks another priority.
	ActionSetPriority = Action(v1.TaskAction_TASK_ACTION_SET_PRIORITY)
	// ActionMove moves waiting and dead tasks to another queue, where they have
	// all their attempts. Tasks that wait for their dependencies stay. A
	// queue has one move at a time (ErrTooManyOperations). An ordered queue must
	// be paused (ErrQueueNotPaused), unless the tasks are dead or dead letters.
	ActionMove = Action(v1.TaskAction_TASK_ACTION_MOVE)
	// ActionDrop removes waiting and dead tasks. Their dependents stay unless
	// they are selected too, and are treated as after a cancellation.
	ActionDrop = Action(v1.TaskAction_TASK_ACTION_DROP)
	// ActionRelease takes leased tasks from their workers, whose results are
	// refused from then on. The tasks return to their places, and the attempts
	// do not count. A worker that is alive may still be running them. In an
	// ordered queue, all leased tasks of a group are taken if one is selected.
	ActionRelease = Action(v1.TaskAction_TASK_ACTION_RELEASE)
)

// String returns a name such as "redrive" or "set_priority".
func (a Action) String() string {
	return strings.ToLower(strings.TrimPrefix(v1.TaskAction(saturate(int(a))).String(), "TASK_ACTION_"))
}

// TaskUpdate says which tasks an operation changes, and how. It needs a Filter
// with at least one condition, or IDs, or All. Tasks that are added after the
// start are never selected.
type TaskUpdate struct {
	// OperationID names the operation within its queue. If the same update was
	// started under this ID before, nothing new starts. Empty: a new UUID.
	OperationID string

	Filter TaskFilter
	// IDs selects at most 1,000 tasks. They must match Filter too.
	IDs []string
	// All selects all tasks. It cannot be combined with Filter or IDs.
	All bool

	Action Action
	// RunAt or Delay is for ActionDelay. Delay counts from the start.
	RunAt time.Time
	Delay time.Duration
	// Priority is for ActionSetPriority: 1 (first) to 5.
	Priority int
	// ToQueue is for ActionMove. The queue must exist.
	ToQueue string
	// IncludeFailedDependents lets ActionMove take tasks that died because a
	// dependency failed. They then run without it. Tasks in IDs are always taken.
	IncludeFailedDependents bool
	// SkipHandled is for ActionRedrive and ActionMove; see Redrive. KeepStarted is
	// for ActionDrop and ActionCancel; see PurgeOptions.
	SkipHandled, KeepStarted bool
	// FromStep is for ActionRedrive; see Client.RedriveFromStep. It takes retrying and
	// suspended tasks only if IDs or the states of the filter name them.
	FromStep string

	// DryRun only counts the tasks that would be changed.
	DryRun bool
	// RateLimit is the maximum number of tasks changed per second. 0: no limit.
	RateLimit float64
}

// OperationState says whether an operation runs, or how it has ended.
type OperationState int

// The states of an operation. What it has changed stays changed in all of them.
const (
	OperationRunning  = OperationState(v1.Operation_STATE_RUNNING)
	OperationStopping = OperationState(v1.Operation_STATE_STOPPING)
	OperationDone     = OperationState(v1.Operation_STATE_DONE)
	OperationStopped  = OperationState(v1.Operation_STATE_STOPPED)
	OperationFailed   = OperationState(v1.Operation_STATE_FAILED)
)

// String returns a name such as "running" or "done".
func (s OperationState) String() string {
	return strings.ToLower(strings.TrimPrefix(v1.Operation_State(saturate(int(s))).String(), "STATE_"))
}

// Operation is the progress of a change of many tasks.
type Operation struct {
	ID, Queue string
	Action    Action
	DryRun    bool
	State     OperationState
	// Total is about how many tasks it has to look at, and Examined how many it
	// has looked at, whether they are selected or not.
	Total, Examined int64
	// Changed counts the tasks that it has changed, or in a dry run would have.
	// Skipped counts the selected ones to which the action does not apply. Both
	// are exact once it has ended.
	Changed, Skipped int64
	// Of the changed tasks, Handled had a failure that was already handled, and
	// Started were part of a run that had started.
	Handled, Started int64
	// Unreadable is exact once it has ended. It has changed none of those tasks.
	Unreadable Unreadable
	// EndedAt is zero until it is done, stopped or failed.
	StartedAt, EndedAt time.Time
	// StartedBy is the name of the API key, certificate or token that started
	// it. It is empty if the server needed none.
	StartedBy string
	// Problem says what holds it up at the moment, why it has failed, how
	// many tasks of a stopped move had not arrived, or that tasks may expire
	// after a move or a delay.
	Problem string

	skips *[]Skip // behind a pointer, so that operations remain comparable
}

// Skip counts the tasks that an operation skipped for one reason.
type Skip struct {
	// Reason is a name such as "leased" or "dead_letter"; see Skip.Reason in the
	// protocol. It is "unspecified" if the server has not recorded the reason.
	Reason string
	Count  int64
	// Description and Remedy are for people. Remedy can be empty.
	Description, Remedy string
}

// Skips says why tasks were skipped. It is empty if the server is too old to say.
func (op Operation) Skips() []Skip {
	if op.skips == nil {
		return nil
	}
	return *op.skips
}

func skipsOf(op *v1.Operation) *[]Skip {
	if len(op.GetSkips()) == 0 {
		return nil
	}
	var skips []Skip
	for _, s := range op.GetSkips() {
		skips = append(skips, Skip{strings.ToLower(strings.TrimPrefix(s.GetReason().String(), "REASON_")), s.GetCount(), s.GetDescription(), s.GetRemedy()})
	}
	return &skips
}

func operationOf(op *v1.Operation) Operation {
	var unreadable Unreadable
	if op != nil {
		unreadable = unreadableOf(op.GetRequest().GetFilter(), op.UnreadablePayloads)
	}
	return Operation{
		ID: op.GetId(), Queue: op.GetQueue(), Action: Action(op.GetRequest().GetAction()), DryRun: op.GetRequest().GetDryRun(),
		State: OperationState(op.GetState()), Total: op.GetTotal(), Examined: op.GetExamined(), Changed: op.GetChanged(), Skipped: op.GetSkipped(),
		StartedAt: timeOf(op.GetStartedAt()), StartedBy: op.GetStartedBy(), EndedAt: timeOf(op.GetEndedAt()), Problem: op.GetProblem(),
		Handled: op.GetHandled(), Started: op.GetStarted(), Unreadable: unreadable, skips: skipsOf(op),
	}
}

// UpdateTasks starts an operation that changes tasks of a queue, and returns
// once that is stored. The server carries it out by itself, also after a crash,
// and changes no task twice. WaitOperation waits for its end.
//
// The result has the ID of the operation even if there is an error, because it
// may have started all the same. Repeating the call with that ID is safe.
func (q Queues) UpdateTasks(ctx context.Context, queue string, u TaskUpdate) (Operation, error) {
	if err := q.c.requireForFilter(ctx, &u.Filter); err != nil {
		return Operation{}, err
	}
	if err := cmp.Or(q.c.requireHandled(ctx, u.SkipHandled, "SkipHandled"), q.c.requireHandled(ctx, u.KeepStarted, "KeepStarted")); err != nil {
		return Operation{}, err
	}
	request := &v1.UpdateTasksRequest{
		Namespace: q.c.opts.namespace, Queue: queue, OperationId: cmp.Or(u.OperationID, NewID()), Filter: u.Filter.proto(), Ids: u.IDs, All: u.All,
		Action: v1.TaskAction(saturate(int(u.Action))), Priority: saturate(u.Priority), ToQueue: u.ToQueue, DryRun: u.DryRun, RateLimit: u.RateLimit,
		SkipHandled: unlessZero(u.SkipHandled), KeepStarted: unlessZero(u.KeepStarted), FromStep: unlessZero(u.FromStep),
	}
	if !u.RunAt.IsZero() {
		request.RunAt = timestamppb.New(u.RunAt)
	}
	if u.IncludeFailedDependents {
		request.IncludeFailedDependents = new(true)
	}
	if u.Delay != 0 {
		request.Delay = durationpb.New(u.Delay)
	}
	out := Operation{ID: request.OperationId, Queue: queue}
	err := q.c.rpc.Do(ctx, "update the tasks of queue", quote(queue), func(ctx context.Context, _ bool) error {
		response, err := q.c.rpc.Queues.UpdateTasks(ctx, request)
		if err == nil {
			out = operationOf(response.GetOperation())
		}
		return err
	})
	return out, err
}

// Operation returns an operation. A queue remembers its last 100; for others the
// error is ErrOperationNotFound.
func (q Queues) Operation(ctx context.Context, queue, id string) (Operation, error) {
	var out Operation
	err := q.c.rpc.Do(ctx, "get operation", quote(id)+" of queue "+quote(queue), func(ctx context.Context, _ bool) error {
		response, err := q.c.rpc.Queues.GetOperation(ctx, &v1.GetOperationRequest{Namespace: q.c.opts.namespace, Queue: queue, Id: id})
		out = operationOf(response.GetOperation())
		return err
	})
	return out, err
}

// WaitOperation returns an operation once it has ended; its State says how. If
// ctx ends first, the operation goes on.
func (q Queues) WaitOperation(ctx context.Context, queue, id string) (Operation, error) {
	for pause := pace.Doubling(5*time.Millisecond, 500*time.Millisecond); ; {
		op, err := q.Operation(ctx, queue, id)
		if err != nil || !op.EndedAt.IsZero() {
			return op, err
		}
		if !pause.Sleep(ctx) {
			return op, ctx.Err()
		}
	}
}

// StopOperation makes an operation end early, and returns at once. It has no
// effect on one that has ended.
func (q Queues) StopOperation(ctx context.Context, queue, id string) (Operation, error) {
	var out Operation
	err := q.c.rpc.Do(ctx, "stop operation", quote(id)+" of queue "+quote(queue), func(ctx context.Context, _ bool) error {
		response, err := q.c.rpc.Queues.StopOperation(ctx, &v1.StopOperationRequest{Namespace: q.c.opts.namespace, Queue: queue, Id: id})
		out = operationOf(response.GetOperation())
		return err
	})
	return out, err
}

// Operations iterates over the operations of a queue, the newest first, or over
// those of all queues if queue is empty. It ends after an error.
func (q Queues) Operations(ctx context.Context, queue string) iter.Seq2[Operation, error] {
	return pages(func(token string) (page []Operation, next string, err error) {
		err = q.c.rpc.Do(ctx, "list the operations of namespace", quote(q.c.opts.namespace), func(ctx context.Context, _ bool) error {
			response, err := q.c.rpc.Queues.ListOperations(ctx, &v1.ListOperationsRequest{Namespace: q.c.opts.namespace, Queue: queue, PageToken: token})
			for _, op := range response.GetOperations() {
				page = append(page, operationOf(op))
			}
			next = response.GetNextPageToken()
			return err
		})
		return page, next, err
	})
}
