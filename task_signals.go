package switchyard

import (
	"context"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/rpc"
	"github.com/switchyard-dev/switchyard/internal/client/valuecodec"
)

// Signaled is what has become of a signal. One that is neither received nor late is
// kept for a wait that has not begun.
type Signaled struct {
	// State is that of the task before the signal. A dead task keeps it for its redrive.
	State TaskState
	// AlreadySent says that the task had got it before, perhaps from an earlier try of this call.
	AlreadySent bool
	// Received says that it has ended a wait. Contested says that another step had ended
	// meanwhile, so a handler that races them without steps.First may ignore it.
	Received, Contested bool
	// Late says that the wait for it has timed out or lost a race.
	Late bool
}

// Signal is SendSignal without the result. It logs a warning if the signal is late.
func (c *Client) Signal(ctx context.Context, task TaskRef, name string, value any) (err error) {
	signaled, err := c.SendSignal(ctx, task, name, value)
	if signaled.Late {
		c.opts.logger.WarnContext(ctx, "a signal has come too late for its wait", "queue", task.Queue, "id", task.ID, "signal", name)
	}
	return err
}

// SendSignal sends a task a named value, which is encoded as JSON unless it is a
// Value. The task keeps it until its handler calls steps.Receive. Each name holds
// one value: sending that again has no effect, and another one gets ErrSignalExists.
//
// A task that continues as new uses its names again, so approvals should use Answer.
func (c *Client) SendSignal(ctx context.Context, task TaskRef, name string, value any) (Signaled, error) {
	return c.signal(ctx, rpc.FeatureSteps, task, &v1.SignalTaskRequest{Name: name}, value)
}

// Answer sends a signal to the one wait that has an address; see steps.Address. If that wait is
// over, or the task has continued or ended, the signal is late and has no effect. A wait takes one
// answer: sending that again has no effect, and another one gets ErrSignalExists.
func (c *Client) Answer(ctx context.Context, task TaskRef, address string, value any) (Signaled, error) {
	return c.signal(ctx, rpc.FeatureWaitAddresses, task, &v1.SignalTaskRequest{Address: address}, value)
}

// signal completes and sends a request that has a name or an address.
func (c *Client) signal(ctx context.Context, feature string, task TaskRef, request *v1.SignalTaskRequest, value any) (Signaled, error) {
	receiver := request.Name + request.Address
	encoded, err := c.encodeSent(ctx, feature, task, api.RoleSignal, receiver, value, func(ctx context.Context, v valuecodec.Value, info ValueInfo) (valuecodec.Value, error) {
		return c.opts.codecs.EncodeSignal(ctx, receiver, v, info)
	})
	if err != nil {
		return Signaled{}, err
	}
	request.Namespace = c.opts.namespace
	request.Queue = task.Queue
	request.Id = task.ID
	request.Key = task.Key
	request.Value = encoded.proto()
	r := &v1.SignalTaskResponse{}
	err = c.rpc.Do(ctx, "signal task", task.ID, func(ctx context.Context, _ bool) error {
		return c.rpc.Hot.Invoke(ctx, v1.StepService_SignalTask_FullMethodName, request, r)
	})
	if err != nil {
		return Signaled{}, err
	}
	return Signaled{State: taskStateOf(r.State), AlreadySent: r.AlreadySent, Received: r.Received, Contested: r.GetContested(), Late: r.Late}, nil
}
