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
// or else one that waits, or else the newest that is dead or kept.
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
