package switchyard

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/rpc"
)

// Find returns the task that a unique value stands for, for use with Get, Await,
// Signal and Cancel. Of several, that is the one that has started and goes on,
// or else one that waits, or else the newest that is dead or kept. To cancel all
// of them, use CancelUnique.
//
// A unique value holds within its key, so a task with a key needs ByKey. If
// there is no such task, the error is ErrTaskNotFound.
func (c *Client) Find(ctx context.Context, queue, unique string, opts ...FindOption) (TaskRef, error) {
	// The server would look in all queues.
	if queue == "" {
		return TaskRef{}, fmt.Errorf("switchyard: find task %q: the name of the queue is empty", unique)
	}
	if err := c.rpc.Require(ctx, rpc.FeatureHistory, "Find"); err != nil {
		return TaskRef{}, err
	}
	request := &v1.FindTasksRequest{Namespace: c.opts.namespace, Queue: queue, Unique: unique, Key: keyOf(opts)}
	var found TaskRef
	err := c.rpc.Do(ctx, "find task", quote(unique)+" of queue "+quote(queue), func(ctx context.Context, _ bool) error {
		response, err := c.rpc.Tasks.FindTasks(ctx, request)
		if err != nil {
			return err
		}
		if len(response.GetTasks()) == 0 {
			return errNoUniqueTask(request.Key)
		}
		found = taskRefOf(response.GetTasks()[0])
		return nil
	})
	return found, err
}

// CancelledTask is a task that CancelUnique has cancelled.
type CancelledTask struct {
	TaskRef
	// State is the one that it had before.
	State TaskState
}

// cancelRounds bounds CancelUnique while a producer keeps adding tasks.
const cancelRounds = 100

// CancelUnique cancels every unfinished task with a unique value: those that wait,
// run or are dead, and their dead letters. A task with a key needs ByKey. If some may
// be left, it returns an error together with those that it has cancelled.
func (c *Client) CancelUnique(ctx context.Context, queue, unique string, opts ...FindOption) (cancelled []CancelledTask, _ error) {
	if err := c.rpc.Require(ctx, rpc.FeatureCancelUnique, "CancelUnique"); err != nil {
		return nil, err
	}
	request := &v1.CancelUniqueRequest{Namespace: c.opts.namespace, Queue: queue, Unique: unique, Key: keyOf(opts)}
	for range cancelRounds {
		var response *v1.CancelUniqueResponse
		err := c.rpc.Do(ctx, "cancel the tasks", quote(unique)+" of queue "+quote(queue), func(ctx context.Context, _ bool) (err error) {
			response, err = c.rpc.Tasks.CancelUnique(ctx, request)
			return err
		})
		for _, t := range response.GetTasks() {
			cancelled = append(cancelled, CancelledTask{taskRefOf(t.GetTask()), taskStateOf(t.GetState())})
		}
		switch {
		case response.GetMore():
		case response.GetUnsearchedQueue() != "":
			return cancelled, fmt.Errorf("switchyard: cancel the tasks %q: dead letters may be left in queue %q, which is too long to search or needs the right to manage it",
				unique, response.GetUnsearchedQueue())
		default:
			return cancelled, err
		}
	}
	return cancelled, fmt.Errorf("switchyard: cancel the tasks %q: more are left; call it again", unique)
}

func errNoUniqueTask(key string) error {
	if key == "" {
		return reason.New(codes.NotFound, reason.TaskNotFound, nil, "no task without a key has this unique value; if it has a key, use ByKey")
	}
	return reason.New(codes.NotFound, reason.TaskNotFound, nil, "no task with key %q has this unique value", key)
}

// PastRedrive records that a dead task was made to run again.
type PastRedrive struct {
	At time.Time
	// Attempts is the number with which it had died.
	Attempts int
}

func redrivesOf(earlier *v1.EarlierAttempts) (all []PastRedrive) {
	for _, r := range earlier.GetRedrives() {
		all = append(all, PastRedrive{At: timeOf(r.GetRedrivenAt()), Attempts: int(r.GetAttempts())})
	}
	return all
}
