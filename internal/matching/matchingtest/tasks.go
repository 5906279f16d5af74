package matchingtest

import (
	"encoding/binary"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/apierr"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

func CallRequest(queue, payload string, timeout time.Duration) *v1.CallRequest {
	return &v1.CallRequest{Namespace: "default", Queue: queue, Kind: "k", Payload: []byte(payload), Timeout: durationpb.New(timeout)}
}

// AddTo adds tasks to one partition.
func (f *Fixture) AddTo(queue string, n int32, tasks ...*v1.TaskSpec) {
	f.Helper()
	_, err := f.PartitionAddTasks(f.Ctx, &v1.PartitionAddTasksRequest{
		Header:  &v1.PartitionHeader{Partition: n},
		Request: &v1.AddTasksRequest{Namespace: "default", Queue: queue, Tasks: tasks},
	})
	require.NoError(f, err)
}

func PollRequest(queue string, max int, wait time.Duration) *v1.PollTasksRequest {
	return &v1.PollTasksRequest{Namespace: "default", Queue: queue, Identity: "test", MaxTasks: int32(max), Wait: durationpb.New(wait)}
}

func (f *Fixture) Cancel(s *v1.TaskSpec) {
	f.Helper()
	_, err := f.CancelTask(f.Ctx, &v1.CancelTaskRequest{Namespace: "default", Queue: "q", Id: s.GetId()})
	require.NoError(f, err)
}

func SharedSpecs(n int, key string, priority int32) []*v1.TaskSpec {
	specs := make([]*v1.TaskSpec, n)
	for i := range specs {
		specs[i] = Spec(fmt.Sprint(i))
		specs[i].FairnessKey, specs[i].Priority = key, priority
	}
	return specs
}

func Spec(payload string) *v1.TaskSpec {
	return &v1.TaskSpec{Id: newID(), Kind: "k", Payload: []byte(payload)}
}

var idsMade atomic.Uint32

// newID returns a UUID of version 7 with the present time. That of uuid.NewV7 never goes back, so in virtual time it would depend on
// how far earlier tests have got.
func newID() string {
	id := uuid.New()
	binary.BigEndian.PutUint64(id[:], uint64(time.Now().UnixMilli())<<16|0x7000)
	binary.BigEndian.PutUint32(id[8:], 1<<31|idsMade.Add(1))
	return id.String()
}

func (f *Fixture) Add(queue string, tasks ...*v1.TaskSpec) []*v1.AddTasksResponse_Result {
	f.Helper()
	resp, err := f.AddTasks(f.Ctx, &v1.AddTasksRequest{Namespace: "default", Queue: queue, Tasks: tasks})
	require.NoError(f, err)
	return resp.GetResults()
}

func (f *Fixture) Poll(queue string, n int, wait, lease time.Duration) []*v1.LeasedTask {
	f.Helper()
	req := &v1.PollTasksRequest{Namespace: "default", Queue: queue, Identity: "test", MaxTasks: int32(n), Wait: durationpb.New(wait)}
	if lease > 0 {
		req.LeaseTime = durationpb.New(lease)
	}
	resp, err := f.PollTasks(f.Ctx, req)
	require.NoError(f, err)
	return resp.GetTasks()
}

func (f *Fixture) Complete(queue string, tasks ...*v1.LeasedTask) []string {
	f.Helper()
	req := &v1.CompleteTasksRequest{Namespace: "default", Queue: queue}
	for _, t := range tasks {
		req.LeaseTokens = append(req.LeaseTokens, t.GetLeaseToken())
	}
	resp, err := f.CompleteTasks(f.Ctx, req)
	require.NoError(f, err)
	var reasons []string
	for _, r := range resp.GetResults() {
		reasons = append(reasons, r.GetError().GetReason())
	}
	return reasons
}

func (f *Fixture) FailTask(queue string, x *v1.FailTasksRequest_Failure) *v1.FailTasksResponse_Result {
	f.Helper()
	resp, err := f.FailTasks(f.Ctx, &v1.FailTasksRequest{Namespace: "default", Queue: queue, Failures: []*v1.FailTasksRequest_Failure{x}})
	require.NoError(f, err)
	return resp.GetResults()[0]
}

func (f *Fixture) Get(queue, id string) *v1.Task {
	f.Helper()
	resp, err := f.GetTask(f.Ctx, &v1.GetTaskRequest{Namespace: "default", Queue: queue, Id: id})
	require.NoError(f, err)
	return resp.GetTask()
}

func SomeTasks(n int, v7 bool) (tasks []*v1.TaskSpec) {
	for range n {
		t := Spec("x")
		if !v7 {
			t.Id = uuid.NewString()
		}
		tasks = append(tasks, t)
	}
	return tasks
}

func TasksOfKeys(keys ...string) (tasks []*v1.TaskSpec) {
	for _, key := range keys {
		t := Spec("x")
		t.Key, tasks = key, append(tasks, t)
	}
	return tasks
}

func PlainSpecs(n int) []*v1.TaskSpec {
	specs := make([]*v1.TaskSpec, n)
	for i := range specs {
		specs[i] = Spec("x")
	}
	return specs
}

func Specs(n int) (tasks []*v1.TaskSpec) {
	for range n {
		tasks = append(tasks, Spec("x"))
	}
	return tasks
}

// SpecAt returns a task whose home is partition n of 2.
func SpecAt(n int32) *v1.TaskSpec {
	for {
		s := Spec("p")
		if id, _ := apierr.ParseUUID(s.GetId()); routing.NewPlacement(2, nil, 0).Home(id) == n {
			return s
		}
	}
}

// Next leases one task of "q".
func (f *Fixture) Next() *v1.LeasedTask {
	f.Helper()
	tasks := f.Poll("q", 1, time.Minute, time.Hour)
	require.Len(f, tasks, 1)
	return tasks[0]
}

func (f *Fixture) AddSome(queue string, n int) {
	f.Helper()
	tasks := make([]*v1.TaskSpec, n)
	for i := range tasks {
		tasks[i] = Spec("x")
	}
	f.Add(queue, tasks...)
}

// Only returns the one task that a poll gets, which must have this payload.
func (f *Fixture) Only(payload string) *v1.LeasedTask {
	f.Helper()
	got := f.Poll("q", 10, 30*time.Second, time.Hour)
	require.Len(f, got, 1)
	require.Equal(f, payload, string(got[0].GetPayload()))
	return got[0]
}

func (f *Fixture) RequireNothingStarts() {
	f.Helper()
	require.Empty(f, f.Poll("q", 10, 10*time.Second, time.Hour))
}

func (f *Fixture) State(s *v1.TaskSpec) v1.TaskState { return f.Get("q", s.GetId()).GetState() }

func (f *Fixture) Bury(l *v1.LeasedTask) {
	f.FailTask("q", &v1.FailTasksRequest_Failure{LeaseToken: l.GetLeaseToken(), NotRetryable: true})
}

func After(s *v1.TaskSpec, parents ...*v1.TaskSpec) *v1.TaskSpec {
	s.After = SpecAfter("", parents...).After
	return s
}

func WithTTL(s *v1.TaskSpec, ttl time.Duration) *v1.TaskSpec {
	s.TimeToLive = durationpb.New(ttl)
	return s
}

func (f *Fixture) AddSpecs(n int, change func(i int, s *v1.TaskSpec)) (specs []*v1.TaskSpec) {
	for i := range n {
		s := Spec(fmt.Sprint(i))
		specs = append(specs, s)
		if change != nil {
			change(i, s)
		}
	}
	for _, r := range f.Add("q", specs...) {
		require.Nil(f, r.GetError())
	}
	return specs
}
