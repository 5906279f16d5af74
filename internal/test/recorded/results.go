package recorded

import (
	"context"
	"crypto/rand"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/history"
)

// sumOf returns the checksum of a result or a checkpoint, or 0 if there is none.
func sumOf(v *v1.Value) uint32 {
	if v == nil {
		return 0
	}
	return checksum("", v.Payload)
}

// Await waits for the first of some tasks, records what it learns of each, and returns those that are not done.
func (c *Client) Await(ctx context.Context, ids []string, wait time.Duration) (open []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, wait+c.Limit)
	defer cancel()
	request := &v1.AwaitTasksRequest{Queue: c.Queue, Wait: durationpb.New(wait)}
	for _, id := range ids {
		request.Tasks = append(request.Tasks, &v1.AwaitTasksRequest_Item{Id: id})
	}
	start := c.Recorder.Now()
	response, err := c.Tasks.AwaitTasks(ctx, request)
	end := c.Recorder.Now()
	if err != nil {
		return ids, err
	}
	for i, r := range response.Results {
		note := r.Task.GetState().String()
		if r.Error != nil {
			note = r.Error.Reason
		}
		c.Recorder.Record(history.Record{Op: history.Await, Outcome: history.OK, Client: c.Name, Task: ids[i], Start: start, End: end,
			Sum: sumOf(r.Task.GetResult()), Note: note})
		if !r.Done && r.Error.GetReason() != reason.TaskNotFound {
			open = append(open, ids[i])
		}
	}
	return open, nil
}

// Checkpoint stores a new checkpoint for each task, and returns those whose outcome is not known.
func (c *Client) Checkpoint(ctx context.Context, tasks []*v1.LeasedTask) ([]*v1.LeasedTask, error) {
	return c.under(ctx, history.Checkpoint, tasks, func(ctx context.Context, tokens [][]byte, records []history.Record) ([]*v1.ItemError, error) {
		request := &v1.ReportProgressRequest{Queue: c.Queue}
		for i, token := range tokens {
			checkpoint := &v1.Value{Payload: []byte(rand.Text())}
			request.Reports = append(request.Reports, &v1.ReportProgressRequest_Report{LeaseToken: token, Checkpoint: checkpoint})
			records[i].Sum = sumOf(checkpoint)
		}
		response, err := c.Tasks.ReportProgress(ctx, request)
		return itemErrors(response.GetResults()), err
	})
}
