package sdk_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

// addAndWatch adds a task to the queue "q", and returns a function that waits until it is in a state.
func addAndWatch(t *testing.T, client *switchyard.Client, task switchyard.Task) func(switchyard.TaskState) *switchyard.TaskInfo {
	added, err := client.Add(within(t), "q", task)
	require.NoError(t, err)
	return func(state switchyard.TaskState) (info *switchyard.TaskInfo) {
		t.Helper()
		await.True(t, "the task is "+state.String(), func() bool {
			info, err = client.Get(t.Context(), "q", added.ID)
			return err == nil && info.State == state
		})
		return info
	}
}

func TestReal_aSnoozeDelaysTheTaskAndCostsNoAttempt(t *testing.T) {
	client := connect(t)
	until := addAndWatch(t, client, switchyard.Task{Kind: "k", MaxAttempts: 1})
	work(t, client, switchyard.HandlerFunc(func(context.Context, *switchyard.Job) error {
		return switchyard.Snooze(24 * time.Hour)
	}), switchyard.WorkerOptions{})
	info := until(switchyard.TaskDelayed)
	require.Zero(t, info.Attempt)
	require.WithinDuration(t, info.AddedAt.Add(24*time.Hour), info.RunAt, time.Hour)
}

func TestReal_acceptExpiredCompletesAfterTheLease(t *testing.T) {
	client := connect(t)
	until := addAndWatch(t, client, switchyard.Task{Kind: "k", MaxAttempts: 1})
	running, finish := context.WithCancel(t.Context())
	defer finish()
	work(t, client, switchyard.HandlerFunc(func(ctx context.Context, job *switchyard.Job) error {
		// A lease that is short from the start could expire before the handler runs.
		_, err := client.TaskService().ExtendLeases(ctx, &v1.ExtendLeasesRequest{Queue: "q", Extensions: []*v1.ExtendLeasesRequest_Extension{
			{LeaseToken: leaseTokenOf(job), LeaseTime: durationpb.New(100 * time.Millisecond)},
		}})
		<-running.Done()
		return err
	}), switchyard.WorkerOptions{AcceptExpired: true, LeaseTime: time.Hour})
	until(switchyard.TaskDead)
	finish()
	until(switchyard.TaskCompleted)
}

func TestReal_setKeyConcurrencyStopsAndResumesOneKey(t *testing.T) {
	client := connect(t)
	_, err := client.Queues().Create(within(t), "q", switchyard.QueueConfig{})
	require.NoError(t, err)
	set := func(key string, limit *int) {
		_, err := client.Queues().SetKeyConcurrency(within(t), "q", key, limit)
		require.NoError(t, err)
	}
	set("a", switchyard.Limit(0))
	set("b", switchyard.Limit(0))
	a := addAndWatch(t, client, switchyard.Task{Kind: "k", Key: "a"})
	b := addAndWatch(t, client, switchyard.Task{Kind: "k", Key: "b"})
	work(t, client, switchyard.HandlerFunc(func(context.Context, *switchyard.Job) error { return nil }), switchyard.WorkerOptions{})
	a(switchyard.TaskHeld)
	set("a", nil)
	a(switchyard.TaskCompleted)
	b(switchyard.TaskHeld)
}
