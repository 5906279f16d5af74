package switchyard

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/rpc"
	"github.com/switchyard-dev/switchyard/internal/client/wire"
)

func quote(s string) string { return fmt.Sprintf("%q", s) }

// Get returns a task. One that has ended is available for 10 more minutes, or
// for as long as it or its result is kept. After that, the error is
// ErrTaskNotFound.
func (c *Client) Get(ctx context.Context, queue, id string, opts ...FindOption) (*TaskInfo, error) {
	response, err := c.getTask(ctx, &v1.GetTaskRequest{Namespace: c.opts.namespace, Queue: queue, Id: id, Key: keyOf(opts)})
	if err != nil {
		return nil, err
	}
	ctx, cancel := c.rpc.Bounded(ctx)
	defer cancel()
	return c.decodeInfo(ctx, taskInfoOf(response.GetTask())), nil
}

func (c *Client) getTask(ctx context.Context, request *v1.GetTaskRequest) (response *v1.GetTaskResponse, err error) {
	err = c.rpc.Do(ctx, "get task", request.Id+" of queue "+quote(request.Queue), func(ctx context.Context, _ bool) (err error) {
		response, err = c.rpc.Tasks.GetTask(ctx, request)
		return err
	})
	return response, err
}

// Cancel removes a task that has not been completed, whatever its state, and
// returns this state. If a handler is running, its context ends within a second.
func (c *Client) Cancel(ctx context.Context, queue, id string, opts ...FindOption) (TaskState, error) {
	var state TaskState
	err := c.rpc.Do(ctx, "cancel task", id+" of queue "+quote(queue), func(ctx context.Context, repeated bool) error {
		response, err := c.rpc.Tasks.CancelTask(ctx, &v1.CancelTaskRequest{Namespace: c.opts.namespace, Queue: queue, Id: id, Key: keyOf(opts)})
		if err == nil {
			state = taskStateOf(response.GetState())
		} else if repeated && Reason(err) == Reason(ErrTaskCancelled) {
			return nil // by the first try
		}
		return err
	})
	if errors.Is(err, ErrTaskCancelled) {
		state = TaskCancelled
	}
	return state, err
}

// Reschedule changes when a waiting task can start, and returns the state that
// it had. The zero time means now. The task keeps its attempts, and still waits
// for its dependencies and its key. If it is not waiting, the error says why,
// for example ErrTaskLeased or ErrTaskDead.
func (c *Client) Reschedule(ctx context.Context, queue, id string, at time.Time, opts ...FindOption) (TaskState, error) {
	request := &v1.RescheduleTaskRequest{Namespace: c.opts.namespace, Queue: queue, Id: id, Key: keyOf(opts)}
	if !at.IsZero() {
		request.RunAt = timestamppb.New(at)
	}
	var state TaskState
	err := c.rpc.Do(ctx, "reschedule task", id+" of queue "+quote(queue), func(ctx context.Context, _ bool) error {
		response, err := c.rpc.Tasks.RescheduleTask(ctx, request)
		state = taskStateOf(response.GetState())
		return err
	})
	return state, err
}

// Rerun adds a copy of a completed task that is kept; see Task.KeepCompleted.
// The copy is ready at once, keeps its parents, and has no unique value. For
// any other task, the error is ErrTaskNotKept or ErrTaskNotFound.
func (c *Client) Rerun(ctx context.Context, queue, id string, opts ...FindOption) (AddResult, error) {
	if err := c.rpc.Require(ctx, rpc.FeatureKeepCompleted, "Rerun"); err != nil {
		return AddResult{}, err
	}
	return c.rerun(ctx, queue, id, keyOf(opts), "")
}

// RerunFromStep is like Rerun, but the copy has the recorded steps before the named one.
func (c *Client) RerunFromStep(ctx context.Context, task TaskRef, step string) (AddResult, error) {
	if step == "" {
		return AddResult{}, errors.New("switchyard: the name of the step is empty")
	}
	if err := c.rpc.Require(ctx, rpc.FeatureStepOperations, "RerunFromStep"); err != nil {
		return AddResult{}, err
	}
	return c.rerun(ctx, task.Queue, task.ID, task.Key, step)
}

func (c *Client) rerun(ctx context.Context, queue, id, key, step string) (AddResult, error) {
	// With the ID, the server recognises a retry.
	request := &v1.RerunTaskRequest{Namespace: c.opts.namespace, Queue: queue, Id: id, Key: key, NewId: NewID(), FromStep: step}
	var result AddResult
	err := c.rpc.Do(ctx, "rerun task", id+" of queue "+quote(queue), func(ctx context.Context, _ bool) error {
		response, err := c.rpc.Tasks.RerunTask(ctx, request)
		if err == nil {
			result = AddResult{ID: response.GetId(), queue: queue, key: request.Key}
		}
		return err
	})
	return result, err
}

// TaskFilter selects tasks. A task must meet all conditions that are set, so
// the zero value selects all tasks that have not ended. Of a task that has
// ended and is not kept, only the ID, the state and the time of the add are
// remembered, so it meets no other condition.
type TaskFilter struct {
	// States selects tasks in any of these states.
	States []TaskState
	// Kinds selects tasks of any of these kinds, at most 100.
	Kinds []string
	// Headers selects tasks that have all of these headers. An empty value
	// stands for any. It needs the right "payloads".
	Headers map[string]string
	// Key selects the tasks of one key, which are a group in an ordered queue.
	Key         string
	FairnessKey string
	// AddedAfter is inclusive, and AddedBefore is not. Both are compared with
	// the server's clock.
	AddedAfter, AddedBefore time.Time
	// MinAttempts and MaxAttempts are inclusive bounds of TaskInfo.Attempt. A
	// MaxAttempts of 0 selects tasks that have had no attempt; nil is no bound.
	MinAttempts int
	MaxAttempts *int
	// ErrorContains selects tasks whose last error contains this text, in upper
	// or lower case.
	ErrorContains string
	// ErrorGroup selects the tasks of the error group with this ID; see
	// Queues.ErrorGroups.
	ErrorGroup string
	// Workers selects the tasks that are leased to any of these identities, at
	// most 100.
	Workers []string
	// Silent selects the tasks of the workers that Queues.Explain calls silent.
	Silent bool
	// SilentFor selects leased tasks whose lease was last granted or extended at
	// least so long ago, even if the worker is alive. It is 0, or at least 1 s.
	SilentFor time.Duration
	// PayloadContains selects tasks whose payload contains this text, in upper or
	// lower case; at most 1024 bytes. It needs the right "payloads". An encrypted
	// or offloaded payload never matches; see Unreadable.
	PayloadContains string
	// Step selects tasks that wait at this step, or have last failed there. A * at
	// the end stands for any text.
	Step string
	// NoChildren leaves out the tasks that a step has started.
	NoChildren bool
}

func (f *TaskFilter) proto() *v1.TaskFilter {
	p := &v1.TaskFilter{Kinds: f.Kinds, Headers: f.Headers, Key: f.Key, FairnessKey: f.FairnessKey,
		MinAttempts: saturate(f.MinAttempts), ErrorContains: f.ErrorContains, ErrorGroup: f.ErrorGroup,
		Workers: f.Workers, Silent: f.Silent, SilentFor: wire.Duration(f.SilentFor), PayloadContains: f.PayloadContains, Step: unlessZero(f.Step)}
	p.NoChildren = unlessZero(f.NoChildren)
	for _, s := range f.States {
		p.States = append(p.States, v1.TaskState(saturate(int(s))))
	}
	if !f.AddedAfter.IsZero() {
		p.AddedAfter = timestamppb.New(f.AddedAfter)
	}
	if !f.AddedBefore.IsZero() {
		p.AddedBefore = timestamppb.New(f.AddedBefore)
	}
	if f.MaxAttempts != nil {
		n := saturate(*f.MaxAttempts)
		p.MaxAttempts = &n
	}
	return p
}

// requireForFilter keeps an older server from ignoring a condition, and selecting too many tasks.
func (c *Client) requireForFilter(ctx context.Context, f *TaskFilter) error {
	if f.NoChildren {
		return c.rpc.Require(ctx, rpc.FeatureFullSearch, "NoChildren")
	}
	if f.Step != "" {
		return c.rpc.Require(ctx, rpc.FeatureStepOperations, "Step")
	}
	if f.PayloadContains == "" {
		return nil
	}
	return c.rpc.Require(ctx, rpc.FeatureKeepCompleted, "PayloadContains")
}

// saturate keeps a number that is out of range from turning into a valid one.
func saturate(n int) int32 { return int32(min(max(n, math.MinInt32), math.MaxInt32)) }

// ListOptions say how tasks are listed. The zero value is ready to use.
type ListOptions struct {
	// Reverse lists in the opposite order, from the end.
	Reverse bool
	// Payloads returns the payloads too, if the caller has the right "payloads".
	Payloads bool
	// PageSize is the maximum number of tasks in a page. 0 means 100.
	PageSize int
	// ScanLimit is the maximum number of tasks that the server looks at for one
	// page. 0 means 1,000,000, which is also the most.
	ScanLimit int
	// PageToken is where to begin: the Next or Previous of a page that had the
	// same queue, filter and Reverse.
	PageToken string
}

// Unreadable counts the tasks that TaskFilter.PayloadContains has left out because
// their payloads are encrypted or offloaded. They meet the rest of the filter.
type Unreadable struct {
	Payloads int64
	// Uncounted says that there may be some, but the server has not counted them,
	// because it lacks the feature "unreadable_payloads".
	Uncounted bool
}

func unreadableOf(filter *v1.TaskFilter, n *int64) Unreadable {
	if n == nil {
		return Unreadable{Uncounted: filter.GetPayloadContains() != ""}
	}
	return Unreadable{Payloads: *n}
}

// TaskPage is a part of a list of tasks.
type TaskPage struct {
	// Tasks can be few or none, even if more follow. They have no WaitingFor,
	// BatchMembers, BlockedBy or Attempts, which Get returns.
	Tasks []*TaskInfo
	// Scanned is the number of tasks that were looked at for this page.
	Scanned int64
	// StoppedEarly says that the page is not full because the server reached its
	// limit of tasks or time.
	StoppedEarly bool
	// Next and Previous are tokens for the pages after and before this one. They
	// are empty at the end and at the start of the list.
	Next, Previous string
	// Unreadable is for this page. The pages of a list add up.
	Unreadable Unreadable
}

// TaskPage returns one page of the tasks of a queue that match a filter. It is
// for programs that show pages or progress; Tasks is simpler. The server ends a
// page after about half a second. If the filter is invalid, the error is an
// *Error with the reason INVALID_FILTER.
func (c *Client) TaskPage(ctx context.Context, queue string, filter TaskFilter, opts ListOptions) (*TaskPage, error) {
	if err := c.requireForFilter(ctx, &filter); err != nil {
		return nil, err
	}
	request := &v1.ListTasksRequest{Namespace: c.opts.namespace, Queue: queue, Filter: filter.proto(), Reverse: opts.Reverse,
		IncludePayloads: opts.Payloads, PageSize: saturate(opts.PageSize), ScanLimit: saturate(opts.ScanLimit), PageToken: opts.PageToken}
	var response *v1.ListTasksResponse
	err := c.rpc.Do(ctx, "list the tasks of queue", quote(queue), func(ctx context.Context, _ bool) (err error) {
		response, err = c.rpc.Tasks.ListTasks(ctx, request)
		return err
	})
	if err != nil {
		return nil, err
	}
	page := &TaskPage{Scanned: response.GetScanned(), StoppedEarly: response.GetStoppedEarly(),
		Next: response.GetNextPageToken(), Previous: response.GetPreviousPageToken()}
	page.Unreadable = unreadableOf(request.Filter, response.UnreadablePayloads)
	for _, task := range response.GetTasks() {
		page.Tasks = append(page.Tasks, c.decodeInfo(ctx, taskInfoOf(task)))
	}
	return page, nil
}

// Tasks iterates over the tasks of a queue that match a filter, partition by
// partition. It ends after an error. The list is not a snapshot: a task that
// changes its state meanwhile can come twice or not at all.
//
// If the filter could not read some encrypted or offloaded payloads, it logs their
// number as a warning when it ends. TaskPage returns that number.
func (c *Client) Tasks(ctx context.Context, queue string, filter TaskFilter, opts ListOptions) iter.Seq2[*TaskInfo, error] {
	return func(yield func(*TaskInfo, error) bool) {
		opts := opts // The sequence may be used more than once.
		var unreadable int64
		pages(func(token string) ([]*TaskInfo, string, error) {
			if token != "" {
				opts.PageToken = token
			}
			page, err := c.TaskPage(ctx, queue, filter, opts)
			if err != nil {
				return nil, "", err
			}
			unreadable += page.Unreadable.Payloads
			return page.Tasks, page.Next, nil
		})(yield)
		if unreadable > 0 {
			c.opts.logger.WarnContext(ctx, "the filter could not read encrypted, offloaded or unrestored values, and left out their tasks", "queue", queue, "tasks", unreadable)
		}
	}
}
