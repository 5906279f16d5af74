package recorded

import (
	"context"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/history"
)

// RecordSuperseded looks up the unique tasks whose end is not in the history, and records those that are superseded. The server
// forgets ended tasks after ten minutes, so a longer run has to call it repeatedly.
func (c *Client) RecordSuperseded(ctx context.Context) error {
	records := c.Recorder.Records()
	skip := map[string]bool{}
	for _, r := range records {
		if r.Op == history.Superseded || r.Outcome == history.Merged || (r.Op == history.Complete && r.Outcome == history.OK) {
			skip[r.Task] = true
		}
	}
	for _, r := range records {
		if !r.Replaces || skip[r.Task] {
			continue
		}
		skip[r.Task] = true
		if err := c.recordIfSuperseded(ctx, r.Task, r.Key); err != nil {
			return err
		}
	}
	return nil
}

func (c *Client) recordIfSuperseded(ctx context.Context, id, key string) error {
	ctx, cancel := context.WithTimeout(ctx, c.Limit)
	defer cancel()
	start := c.Recorder.Now()
	response, err := c.Tasks.GetTask(ctx, &v1.GetTaskRequest{Queue: c.Queue, Id: id, Key: key})
	if reason.Of(err) == reason.TaskNotFound {
		return nil
	}
	// The ID of a merged add leads to another task.
	if task := response.GetTask(); task.GetId() == id && task.GetState() == v1.TaskState_TASK_STATE_SUPERSEDED {
		c.Recorder.Record(history.Record{
			Op: history.Superseded, Outcome: history.OK, Client: c.Name, Task: id, Into: task.GetSupersededBy(), Start: start, End: c.Recorder.Now(),
		})
	}
	return err
}
