package matching

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// isolate polls like a worker that keeps suspects apart.
func (f *fixture) isolate(attempt int32, suspect, alone bool) *v1.LeasedTask {
	f.Helper()
	time.Sleep(time.Minute) // An earlier lease expires.
	req := pollRequest("q", 1, 0)
	req.Isolates = true
	resp, err := f.PollTasks(f.ctx, req)
	require.Len(f, resp.GetTasks(), 1, err)
	task := resp.Tasks[0]
	require.Equal(f, []any{attempt, suspect, alone}, []any{task.Attempt, task.GetSuspect(), task.GetAlone()})
	return task
}

func (f *fixture) beginSuspect(task *v1.LeasedTask) {
	f.Helper()
	resp, err := f.ExtendLeases(f.ctx, &v1.ExtendLeasesRequest{Namespace: "default", Queue: "q",
		Extensions: []*v1.ExtendLeasesRequest_Extension{{LeaseToken: task.LeaseToken, Begin: true}}})
	require.NoError(f, err)
	require.Nil(f, resp.Results[0].Error)
}

func TestSuspect_losesAnAttemptOnlyOnceItHasBegun(t *testing.T) {
	toExplain(t, &v1.QueueConfig{Partitions: 2, MaxAttempts: 4}, func(f *fixture) {
		id := f.add("q", spec("x"))[0].Id
		f.isolate(1, false, false)
		f.isolate(2, true, false)
		f.unloadAll("q", 2)
		f.get("q", id)
		f.beginSuspect(f.isolate(2, true, false))
		f.isolate(3, true, true)
		f.beginSuspect(f.isolate(3, true, true))
		f.beginSuspect(f.isolate(4, true, true))
		time.Sleep(time.Minute)
		require.Contains(t, f.get("q", id).GetDeath().GetError(), "running alone")
	})
}

func TestSuspect_runsItsLastAttemptAloneAndWithAllOfItsTimeout(t *testing.T) {
	toExplain(t, &v1.QueueConfig{MaxAttempts: 2, Timeout: durationpb.New(10 * time.Second)}, func(f *fixture) {
		f.add("q", spec("x"))
		f.isolate(1, false, false)
		task := f.isolate(2, true, true)
		time.Sleep(20 * time.Second)
		f.beginSuspect(task)
		time.Sleep(9 * time.Second)
		f.beginSuspect(task)
		time.Sleep(3 * time.Second)
		require.Equal(t, api.ErrorTimeout, f.get("q", task.Id).GetErrorParts().GetType())
		require.Equal(t, v1.TaskState_TASK_STATE_DEAD, f.get("q", task.Id).State)
	})
}

func TestSuspect_isClearedWhenItsWorkerSurvivesIt(t *testing.T) {
	toExplain(t, &v1.QueueConfig{}, func(f *fixture) {
		f.add("q", spec("x"))
		f.isolate(1, false, false)
		f.fail("q", &v1.FailTasksRequest_Failure{LeaseToken: f.isolate(2, true, false).LeaseToken})
		f.unloadAll("q", 1)
		f.isolate(3, false, false)
	})
}
