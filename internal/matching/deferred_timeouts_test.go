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

func deferTimeout(f *matchingtest.Fixture, task *v1.LeasedTask, d time.Duration) {
	f.Helper()
	resp, err := f.ExtendLeases(f.Ctx, &v1.ExtendLeasesRequest{Namespace: "default", Queue: "q",
		Extensions: []*v1.ExtendLeasesRequest_Extension{{LeaseToken: task.LeaseToken, DeferTimeout: durationpb.New(d)}}})
	require.NoError(f, err)
	require.Nil(f, resp.Results[0].Error)
}

func TestDeferTimeout_outlastsAReloadAndHoldsForOneAttempt(t *testing.T) {
	const timeout = 10 * time.Second
	matchingtest.ToExplain(t, &v1.QueueConfig{MaxAttempts: 2, Timeout: durationpb.New(timeout)}, func(f *matchingtest.Fixture) {
		f.Add("q", matchingtest.Spec("x"))
		task := isolate(f, 1, false, false)
		leasedAt := f.Get("q", task.Id).LeasedAt.AsTime()
		for range 5 {
			time.Sleep(timeout / 2)
			deferTimeout(f, task, timeout)
			deferTimeout(f, task, time.Millisecond) // It never shortens.
		}
		require.Equal(t, leasedAt, f.Get("q", task.Id).LeasedAt.AsTime())
		f.UnloadAll("q", 1)
		time.Sleep(timeout - time.Second)
		require.Equal(t, v1.TaskState_TASK_STATE_LEASED, f.Get("q", task.Id).State)
		time.Sleep(time.Minute)
		require.Equal(t, api.ErrorTimeout, f.Get("q", task.Id).GetErrorParts().GetType())
		require.Equal(t, timeout, isolate(f, 2, true, true).Timeout.AsDuration())
	})
}

func TestDeferTimeout_givesNoTimeoutToATaskWithout(t *testing.T) {
	matchingtest.ToExplain(t, &v1.QueueConfig{}, func(f *matchingtest.Fixture) {
		f.Add("q", matchingtest.Spec("x"))
		task := isolate(f, 1, false, false)
		deferTimeout(f, task, time.Second)
		time.Sleep(10 * time.Second)
		require.Equal(t, v1.TaskState_TASK_STATE_LEASED, f.Get("q", task.Id).State)
	})
}
