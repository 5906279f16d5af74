package matchingtest

import (
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching"
)

func (f *Fixture) RedriveTasks(tasks ...*v1.TaskSpec) {
	f.Helper()
	req := &v1.RedriveDeadTasksRequest{}
	for _, s := range tasks {
		req.Ids = append(req.Ids, s.GetId())
	}
	n, err := f.Redrive(req)
	require.NoError(f, err)
	require.EqualValues(f, len(tasks), n)
	time.Sleep(time.Second)
}

// Kill adds tasks that die one after the other, in the reverse of the order in which they were added.
func (f *Fixture) Kill(queue string, n int) (ids []string) {
	f.Helper()
	tokens := map[string][]byte{}
	for range n {
		s := Spec("x")
		ids = append(ids, s.GetId())
		f.Add(queue, s)
	}
	for len(tokens) < n {
		for _, t := range f.Poll(queue, n, time.Second, time.Hour) {
			tokens[t.GetId()] = t.GetLeaseToken()
		}
	}
	for i := range ids {
		f.FailTask(queue, &v1.FailTasksRequest_Failure{LeaseToken: tokens[ids[n-1-i]], NotRetryable: true})
	}
	return ids
}

func (f *Fixture) Redrive(req *v1.RedriveDeadTasksRequest) (int64, error) {
	req.Namespace, req.Queue = "default", "q"
	resp, err := f.RedriveDeadTasks(f.Ctx, req)
	return resp.GetRedriven(), err
}

type TaskUpdate = v1.UpdateTasksRequest

const (
	DoCancel   = v1.TaskAction_TASK_ACTION_CANCEL
	DoRedrive  = v1.TaskAction_TASK_ACTION_REDRIVE
	DoRunNow   = v1.TaskAction_TASK_ACTION_RUN_NOW
	DoDelay    = v1.TaskAction_TASK_ACTION_DELAY
	DoPriority = v1.TaskAction_TASK_ACTION_SET_PRIORITY
	DoMove     = v1.TaskAction_TASK_ACTION_MOVE
	DoDrop     = v1.TaskAction_TASK_ACTION_DROP
)

// WithUpdates runs a test in virtual time, with the queues "q" and "other".
func WithUpdates(t *testing.T, config *v1.QueueConfig, test func(f *Fixture)) {
	InBubble(t, func(t *testing.T) {
		f := TimelessFixture(t, matching.Options{Router: NewStore(t, "")})
		f.CreateWith("q", config)
		f.CreateWith("other", &v1.QueueConfig{Partitions: 1})
		test(f)
	})
}

func (f *Fixture) TryUpdate(req *TaskUpdate) (*v1.Operation, error) {
	req.Namespace = "default"
	req.Queue = "q"
	if req.OperationId == "" {
		req.OperationId = uuid.NewString()
	}
	req.All = req.Filter == nil && req.Ids == nil
	resp, err := f.UpdateTasks(f.Ctx, req)
	return resp.GetOperation(), err
}

func (f *Fixture) StartUpdate(req *TaskUpdate) string {
	f.Helper()
	op, err := f.TryUpdate(req)
	require.NoError(f, err)
	return op.GetId()
}

func (f *Fixture) Operation(id string) *v1.Operation {
	f.Helper()
	resp, err := f.GetOperation(f.Ctx, &v1.GetOperationRequest{Namespace: "default", Queue: "q", Id: id})
	require.NoError(f, err)
	return resp.GetOperation()
}

// EndOf lets virtual time pass until an operation has ended. Looking at it loads no partition.
func (f *Fixture) EndOf(id string) *v1.Operation {
	f.Helper()
	for range 3000 {
		if op := f.Operation(id); op.GetEndedAt() != nil {
			return op
		}
		time.Sleep(100 * time.Millisecond)
	}
	f.Fatalf("the operation does not end: %v", f.Operation(id))
	return nil
}

// KillReady makes the ready tasks of "q" dead, and counts that in deaths.
func (f *Fixture) KillReady(deaths map[string]int) {
	for f.Describe("q").GetCounts().GetReady() > 0 {
		req := &v1.FailTasksRequest{Namespace: "default", Queue: "q"}
		for _, l := range f.Poll("q", 1000, time.Second, time.Hour) {
			deaths[l.GetId()]++
			req.Failures = append(req.Failures, &v1.FailTasksRequest_Failure{LeaseToken: l.GetLeaseToken(), Error: "broken", NotRetryable: true})
		}
		_, err := f.FailTasks(f.Ctx, req)
		require.NoError(f, err)
	}
}

func (f *Fixture) RequireSound(queue string) {
	f.Helper()
	require.Empty(f, f.Repair(queue, false).GetFindings())
}

func (f *Fixture) RedriveIn(queue string, req *v1.RedriveDeadTasksRequest) *v1.RedriveDeadTasksResponse {
	f.Helper()
	req.Namespace = "default"
	req.Queue = queue
	resp, err := f.RedriveDeadTasks(f.Ctx, req)
	require.NoError(f, err)
	return resp
}
