package matching_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
)

// isolate polls like a worker that keeps suspects apart.
func isolate(f *matchingtest.Fixture, attempt int32, suspect, alone bool) *v1.LeasedTask {
	f.Helper()
	time.Sleep(time.Minute) // An earlier lease expires.
	req := matchingtest.PollRequest("q", 1, 0)
	req.Isolates = true
	resp, err := f.PollTasks(f.Ctx, req)
	require.Len(f, resp.GetTasks(), 1, err)
	task := resp.Tasks[0]
	require.Equal(f, []any{attempt, suspect, alone}, []any{task.Attempt, task.GetSuspect(), task.GetAlone()})
	return task
}

func beginSuspect(f *matchingtest.Fixture, task *v1.LeasedTask) {
	f.Helper()
	resp, err := f.ExtendLeases(f.Ctx, &v1.ExtendLeasesRequest{Namespace: "default", Queue: "q",
		Extensions: []*v1.ExtendLeasesRequest_Extension{{LeaseToken: task.LeaseToken, Begin: true}}})
	require.NoError(f, err)
	require.Nil(f, resp.Results[0].Error)
}

func TestSuspect_losesAnAttemptOnlyOnceItHasBegun(t *testing.T) {
	matchingtest.ToExplain(t, &v1.QueueConfig{Partitions: 2, MaxAttempts: 4}, func(f *matchingtest.Fixture) {
		id := f.Add("q", matchingtest.Spec("x"))[0].Id
		isolate(f, 1, false, false)
		isolate(f, 2, true, false)
		f.UnloadAll("q", 2)
		f.Get("q", id)
		beginSuspect(f, isolate(f, 2, true, false))
		isolate(f, 3, true, true)
		beginSuspect(f, isolate(f, 3, true, true))
		beginSuspect(f, isolate(f, 4, true, true))
		time.Sleep(time.Minute)
		require.Contains(t, f.Get("q", id).GetDeath().GetError(), "running alone")
	})
}

func TestSuspect_runsItsLastAttemptAloneAndWithAllOfItsTimeout(t *testing.T) {
	matchingtest.ToExplain(t, &v1.QueueConfig{MaxAttempts: 2, Timeout: durationpb.New(10 * time.Second)}, func(f *matchingtest.Fixture) {
		f.Add("q", matchingtest.Spec("x"))
		isolate(f, 1, false, false)
		task := isolate(f, 2, true, true)
		time.Sleep(20 * time.Second)
		beginSuspect(f, task)
		time.Sleep(9 * time.Second)
		beginSuspect(f, task)
		time.Sleep(3 * time.Second)
		require.Equal(t, api.ErrorTimeout, f.Get("q", task.Id).GetErrorParts().GetType())
		require.Equal(t, v1.TaskState_TASK_STATE_DEAD, f.Get("q", task.Id).State)
	})
}

func TestSuspect_isClearedWhenItsWorkerSurvivesIt(t *testing.T) {
	matchingtest.ToExplain(t, &v1.QueueConfig{}, func(f *matchingtest.Fixture) {
		f.Add("q", matchingtest.Spec("x"))
		isolate(f, 1, false, false)
		f.FailTask("q", &v1.FailTasksRequest_Failure{LeaseToken: isolate(f, 2, true, false).LeaseToken})
		f.UnloadAll("q", 1)
		isolate(f, 3, false, false)
	})
}
