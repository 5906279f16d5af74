package matchingtest

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching"
)

func (f *Fixture) ErrorGroups(req *v1.ListErrorGroupsRequest) *v1.ListErrorGroupsResponse {
	f.Helper()
	req.Namespace, req.Queue = "default", "q"
	resp, err := f.ListErrorGroups(f.Ctx, req)
	require.NoError(f, err)
	total := resp.GetHiddenTasks() + resp.GetOtherTasks()
	for _, g := range resp.GetGroups() {
		total += g.GetRetrying() + g.GetDead()
	}
	require.Equal(f, resp.GetTasks(), total)
	_, err = proto.Marshal(resp)
	require.NoError(f, err)
	return resp
}

// SuspendForAnHour lets a task of q wait at the step "s".
func (f *Fixture) SuspendForAnHour(task *v1.LeasedTask, wait *v1.RecordStepsRequest_Record) {
	f.Helper()
	wait.LeaseToken = task.GetLeaseToken()
	wait.Name = "s"
	wait.Wait = durationpb.New(time.Hour)
	resp, err := f.RecordSteps(f.Ctx, &v1.RecordStepsRequest{Namespace: "default", Queue: "q", Records: []*v1.RecordStepsRequest_Record{wait}})
	require.NoError(f, err)
	require.Nil(f, resp.GetResults()[0].GetError())
	_, err = f.ReleaseTasks(f.Ctx, &v1.ReleaseTasksRequest{Namespace: "default", Queue: "q", LeaseTokens: [][]byte{task.GetLeaseToken()}})
	require.NoError(f, err)
}

func (f *Fixture) Explain(id string, change *v1.WhatIf) *v1.ExplainTaskResponse {
	f.Helper()
	resp, err := f.ExplainTask(f.Ctx, &v1.ExplainTaskRequest{Namespace: "default", Queue: "q", Id: id, WhatIf: change})
	require.NoError(f, err)
	return resp
}

// ToExplain runs a test in virtual time with the queue "q".
func ToExplain(t *testing.T, config *v1.QueueConfig, test func(f *Fixture)) {
	InBubble(t, func(t *testing.T) {
		f := TimelessFixture(t, matching.Options{Router: NewStore(t, ""), Partitions: 1})
		_, err := f.CreateQueue(f.Ctx, &v1.CreateQueueRequest{Namespace: "default", Queue: "q", Config: config})
		require.NoError(t, err)
		test(f)
	})
}

// Handle starts workers with one place each, until stop is called. They pass each task to end after some time.
func (f *Fixture) Handle(workers int, run time.Duration, end func(*v1.LeasedTask)) (stop func()) {
	var over atomic.Bool
	var all sync.WaitGroup
	for i := range workers {
		all.Go(func() {
			for !over.Load() {
				req := PollRequest("q", 1, 5*time.Second)
				req.Identity = string(rune('a' + i))
				resp, _ := f.PollTasks(f.Ctx, req)
				for _, task := range resp.GetTasks() {
					time.Sleep(run)
					end(task)
				}
			}
		})
	}
	return func() { over.Store(true); all.Wait() }
}

const DoRelease = v1.TaskAction_TASK_ACTION_RELEASE

// TakeFor leases tasks of "q" for an hour.
func (f *Fixture) TakeFor(worker string, n int, heartbeat int32) []*v1.LeasedTask {
	f.Helper()
	req := PollRequest("q", n, time.Second)
	req.Identity, req.LeaseTime, req.HeartbeatSeconds = worker, durationpb.New(time.Hour), heartbeat
	resp, err := f.PollTasks(f.Ctx, req)
	require.NoError(f, err)
	require.NotEmpty(f, resp.GetTasks())
	return resp.GetTasks()
}

func (f *Fixture) ShowLife(task *v1.LeasedTask) string {
	f.Helper()
	resp, err := f.ExtendLeases(f.Ctx, &v1.ExtendLeasesRequest{Namespace: "default", Queue: "q", Extensions: []*v1.ExtendLeasesRequest_Extension{{LeaseToken: task.GetLeaseToken()}}})
	require.NoError(f, err)
	return resp.GetResults()[0].GetError().GetReason()
}
