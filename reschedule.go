package switchyard

import (
	"context"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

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
	err := c.do(ctx, "reschedule task", id+" of queue "+quote(queue), func(ctx context.Context, _ bool) error {
		response, err := c.tasks.RescheduleTask(ctx, request)
		state = taskStateOf(response.GetState())
		return err
	})
	return state, err
}
