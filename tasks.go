package switchyard

import (
	"context"
	"errors"
	"fmt"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

func quote(s string) string { return fmt.Sprintf("%q", s) }

// Get returns a task. One that has ended is available for 10 more minutes, or
// for as long as it or its result is kept. After that, the error is
// ErrTaskNotFound.
func (c *Client) Get(ctx context.Context, queue, id string, opts ...FindOption) (*TaskInfo, error) {
	var info *TaskInfo
	err := c.do(ctx, "get task", id+" of queue "+quote(queue), func(ctx context.Context, _ bool) error {
		response, err := c.tasks.GetTask(ctx, &v1.GetTaskRequest{Namespace: c.opts.namespace, Queue: queue, Id: id, Key: keyOf(opts)})
		if err == nil {
			info = taskInfoOf(response.GetTask())
		}
		return err
	})
	return info, err
}

// Cancel removes a task that has not been completed, whatever its state, and
// returns this state. If a handler is running, its context ends within a second.
func (c *Client) Cancel(ctx context.Context, queue, id string, opts ...FindOption) (TaskState, error) {
	var state TaskState
	err := c.do(ctx, "cancel task", id+" of queue "+quote(queue), func(ctx context.Context, repeated bool) error {
		response, err := c.tasks.CancelTask(ctx, &v1.CancelTaskRequest{Namespace: c.opts.namespace, Queue: queue, Id: id, Key: keyOf(opts)})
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
