package switchyardtest_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/switchyardtest"
)

func TestDrain_runsFollowUpsAndDependentsInAllQueues(t *testing.T) {
	yard := switchyardtest.Start(t)
	create(t, yard, "a", switchyard.QueueConfig{Partitions: 4})
	last := add(t, yard, "c", switchyard.Task{Kind: "0"})
	for i, queue := range []string{"b", "a", "a", "c"} {
		last = add(t, yard, queue, switchyard.Task{Kind: fmt.Sprint(i + 1), Key: fmt.Sprint(i), After: switchyard.Refs(last)})
	}
	var order string
	runs := yard.Drain(t, switchyard.HandlerFunc(func(ctx context.Context, job *switchyard.Job) (err error) {
		if order += job.Kind; job.ID == last.ID {
			_, err = yard.Client.Add(ctx, "new", switchyard.Task{Kind: "5"})
		}
		return err
	}))
	runs.RequireCompleted(t)
	require.Equal(t, "012345", order)
	require.Equal(t, switchyard.TaskCompleted, runs[2].Task.State)
}

func TestDrain_leavesPausedAndOtherQueuesAlone(t *testing.T) {
	yard := switchyardtest.Start(t)
	for _, queue := range []string{"paused", "other", "wanted"} {
		add(t, yard, queue, switchyard.Task{Kind: queue})
	}
	_, err := yard.Client.Queues().Pause(t.Context(), "paused")
	require.NoError(t, err)
	runs := yard.Drain(t, returning(nil), switchyardtest.InQueues("paused", "wanted"), switchyardtest.SkipDelays())
	require.Equal(t, "wanted, attempt 1: completed", runs.String())
}

func TestDrain_skipsDelaysUntilATaskIsADeadLetter(t *testing.T) {
	yard := switchyardtest.Start(t)
	create(t, yard, "letters", switchyard.QueueConfig{MaxAttempts: 1})
	create(t, yard, "q", switchyard.QueueConfig{MaxAttempts: 3, DeadLetterQueue: "letters", Retry: &switchyard.RetryPolicy{InitialBackoff: time.Hour, MaxBackoff: day}})
	add(t, yard, "q", switchyard.Task{Kind: "k"})
	runs := yard.Drain(t, returning(errors.New("no")), switchyardtest.SkipDelays(), switchyardtest.InQueues("q"))
	require.Len(t, runs, 3)
	require.Len(t, tasksOf(t, yard, "letters"), 1)
	require.Regexp(t, `^3 of 3 attempts did not complete their task:\n\tqueue q, task \S+: k, attempt 1: failed: no\n`, failure(runs.RequireCompleted))
	require.Equal(t, "no task was ready", failure(runs[:0].RequireCompleted))
}

func TestDrain_givesUpOnTasksThatNeverEnd(t *testing.T) {
	yard := switchyardtest.Start(t)
	add(t, yard, "q", switchyard.Task{Kind: "k"})
	message := failure(func(t testing.TB) { yard.Drain(t, returning(switchyard.ErrRelease), switchyardtest.MaxRuns(3)) })
	require.Contains(t, message, "tasks were still ready after 3 attempts")
	require.Contains(t, message, "k, attempt 1: released")
}

func TestRun_tellsEachOutcomeFromAllOthers(t *testing.T) {
	yard := switchyardtest.Start(t)
	no := errors.New("no")
	type run = switchyardtest.Run
	cases := []struct {
		returns error
		state   switchyard.TaskState
		require func(run, testing.TB)
	}{
		{nil, switchyard.TaskCompleted, run.RequireCompleted},
		{no, switchyard.TaskRetrying, run.RequireFailed},
		{fmt.Errorf("wrapped: %w", switchyard.NotRetryable(no)), switchyard.TaskDead, run.RequireNotRetryable},
		{switchyard.RetryAfter(time.Hour, no), switchyard.TaskRetrying, func(r run, t testing.TB) { r.RequireRetryAfter(t, time.Hour) }},
		{switchyard.RetryAfter(0, no), switchyard.TaskReady, func(r run, t testing.TB) { r.RequireRetryAfter(t, 0) }},
		{switchyard.Snooze(time.Hour), switchyard.TaskDelayed, func(r run, t testing.TB) { r.RequireSnoozed(t, time.Hour) }},
		{switchyard.Snooze(0), switchyard.TaskReady, func(r run, t testing.TB) { r.RequireSnoozed(t, 0) }},
	}
	for i, c := range cases {
		r := yard.Run(t, returning(c.returns), switchyard.Task{Kind: "k", Delay: day, Retry: &switchyard.RetryPolicy{InitialBackoff: day, MaxBackoff: day}})
		require.Equal(t, c.returns, r.Err)
		require.Equal(t, c.state, r.Task.State, r.String())
		for j, other := range cases {
			require.Equal(t, i == j, failure(func(t testing.TB) { other.require(r, t) }) == "", "%v, assertion %d", r, j)
		}
	}
	require.Empty(t, yard.Added("", switchyard.Task{}))
	require.Empty(t, yard.Drain(t, returning(nil)))

	r := yard.Run(t, returning(switchyard.RetryAfter(time.Hour, no)), switchyard.Task{Kind: "k"})
	require.Equal(t, "want snoozed 1m0s, but got k, attempt 1: retry after 1h0m0s: no", failure(func(t testing.TB) { r.RequireSnoozed(t, time.Minute) }))
}

func TestRun_reportsAPanicAndASuccessThatCameTooLate(t *testing.T) {
	yard := switchyardtest.Start(t)
	r := yard.Run(t, switchyard.HandlerFunc(func(context.Context, *switchyard.Job) error { panic("oops") }), switchyard.Task{Kind: "k"})
	r.RequireFailed(t)
	require.ErrorAs(t, r.Err, new(*switchyard.PanicError))

	r = yard.Run(t, switchyard.HandlerFunc(func(ctx context.Context, job *switchyard.Job) error {
		_, err := yard.Client.Cancel(context.WithoutCancel(ctx), job.Queue, job.ID)
		return err
	}), switchyard.Task{Kind: "k"})
	require.Equal(t, switchyardtest.Refused, r.Outcome, r.String())
	require.Equal(t, switchyard.TaskCancelled, r.Task.State)
}

func TestDrain_waitsForABatchHandler(t *testing.T) {
	yard := switchyardtest.Start(t)
	add(t, yard, "q", switchyard.Task{Kind: "good"})
	add(t, yard, "q", switchyard.Task{Kind: "bad"})
	runs := yard.Drain(t, switchyard.BatchHandler(switchyard.BatchOptions{Wait: 20 * time.Millisecond}, func(_ context.Context, items []*switchyard.BatchItem) error {
		if items[0].Kind == "bad" {
			items[0].Done(switchyard.NotRetryable(errors.New("no")))
		}
		return nil
	}), switchyardtest.MaxRuns(2))
	require.Len(t, runs, 2)
	runs[0].RequireCompleted(t)
	runs[1].RequireNotRetryable(t)
}
