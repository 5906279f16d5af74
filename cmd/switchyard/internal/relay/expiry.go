package relay

import (
	"cmp"
	"context"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// shortWait is an age below which a row is not worth asking the server about expiries.
const shortWait = time.Second

// hasExpired includes a task that has arrived after its deadline, which the server takes a moment to end.
func hasExpired(t *v1.Task) bool {
	return t.GetState() == v1.TaskState_TASK_STATE_EXPIRED || (t.GetExpiresAt() != nil && t.ExpiresAt.AsTime().Before(t.AddedAt.AsTime()))
}

// announceExpiries adds those of some expired rows that a batch or a dependent waits for, so that these learn of it. The rows stay rejected.
func (s *sender) announceExpiries(ctx context.Context, expired []*row) error {
	if len(expired) == 0 {
		return nil
	}
	referenced, err := s.referenced()
	if err != nil {
		return err
	}
	var awaited []*row
	for _, r := range expired {
		if r.task.Batch != nil || referenced[r.task.Id] {
			r.expired = true
			awaited = append(awaited, r)
		}
	}
	results, err := s.request(ctx, awaited)
	if err != nil {
		return err
	}
	judge(awaited, results)
	for _, r := range awaited {
		if r.state == added {
			r.reject(errRemembered)
		}
	}
	return nil
}

// leaveExpiredBatches makes members plain tasks if their final task has expired while they waited. They would have joined in time, and
// run all the same. Without an answer they stay members, and are rejected at worst.
func (s *sender) leaveExpiredBatches(ctx context.Context, rows []*row) {
	byQueue := map[string]map[string][]*row{}
	for _, r := range rows {
		if final := r.task.Batch; final != nil && r.age >= shortWait {
			queue := cmp.Or(final.Queue, r.queue)
			if byQueue[queue] == nil {
				byQueue[queue] = map[string][]*row{}
			}
			byQueue[queue][final.Id] = append(byQueue[queue][final.Id], r)
		}
	}
	for queue, members := range byQueue {
		req := &v1.AwaitTasksRequest{Namespace: s.target.Namespace, Queue: queue, Wait: durationpb.New(0)}
		for id, some := range members {
			req.Tasks = append(req.Tasks, &v1.AwaitTasksRequest_Item{Id: id, Key: some[0].task.Batch.Key})
		}
		resp, _ := s.tasks.AwaitTasks(ctx, req)
		for _, result := range resp.GetResults() {
			if hasExpired(result.GetTask()) {
				for _, r := range members[result.Task.Id] {
					r.task.Batch = nil
				}
			}
		}
	}
}
