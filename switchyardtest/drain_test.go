package switchyardtest_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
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

func TestDrain_formsBatchesWithoutWaiting(t *testing.T) {
	yard := switchyardtest.Start(t)
	for i, kind := range []string{"row", "other", "row", "row", "row", "row"} {
		add(t, yard, "q", switchyard.Task{Kind: kind, Payload: fmt.Append(nil, i)})
	}
	var batches []string
	mux := switchyard.NewMux()
	mux.Handle("other", returning(nil))
	mux.Handle("row", switchyard.BatchHandler(switchyard.BatchOptions{Size: 3, Wait: day}, func(_ context.Context, items []*switchyard.BatchItem) error {
		var batch []byte
		for _, item := range items {
			batch = append(batch, item.Payload...)
		}
		if batches = append(batches, string(batch)); len(items) == 2 {
			items[1].Done(switchyard.NotRetryable(errors.New("no")))
		}
		return nil
	}))
	runs := yard.Drain(t, mux, switchyardtest.MaxRuns(6))
	require.Equal(t, []string{"023", "45"}, batches)
	require.Len(t, runs, 6)
	runs[:5].RequireCompleted(t)
	runs[5].RequireNotRetryable(t)
	yard.Run(t, mux, switchyard.Task{Kind: "row"}).RequireCompleted(t)
}

func TestDrain_runsABatchThatAnotherHandlerWaitsFor(t *testing.T) {
	t.Parallel()
	yard := switchyardtest.Start(t)
	add(t, yard, "q", switchyard.Task{Kind: "k"})
	add(t, yard, "q", switchyard.Task{Kind: "k"})
	var mu sync.Mutex
	batch := switchyard.BatchHandler(switchyard.BatchOptions{}, func(context.Context, []*switchyard.BatchItem) error { return nil })
	yard.Drain(t, switchyard.HandlerFunc(func(ctx context.Context, job *switchyard.Job) error {
		mu.Lock()
		defer mu.Unlock()
		return batch.HandleTask(ctx, job)
	})).RequireCompleted(t)
}

func TestDrain_reportsReadyTasksWithoutAHandler(t *testing.T) {
	yard := switchyardtest.Start(t)
	add(t, yard, "q", switchyard.Task{Kind: "welcome"})
	mux := switchyard.NewMux()
	mux.HandleFunc("welcome", func(ctx context.Context, _ *switchyard.Job) error {
		_, err := yard.Client.Add(ctx, "mail", switchyard.Task{Kind: "tpis"})
		return err
	})
	for range 2 { // The second time, it is the only task.
		require.Regexp(t, `^tasks are still ready; .*\n\tqueue mail, task \S+: tpis: no handler for this kind$`, failure(yard.Drain(t, mux).RequireCompleted))
	}
	require.Empty(t, yard.Drain(t, mux, switchyardtest.InQueues("q")))
}

func TestAdvance_timesOutARunningHandler(t *testing.T) {
	for name, c := range map[string]struct {
		task  switchyard.Task
		cause error
	}{
		"long lease":     {switchyard.Task{Timeout: time.Hour, LeaseTime: 2 * time.Hour}, switchyard.ErrAttemptTimedOut},
		"short lease":    {switchyard.Task{Timeout: time.Hour}, switchyard.ErrAttemptTimedOut},
		"last attempt":   {switchyard.Task{Timeout: time.Hour, MaxAttempts: 1}, switchyard.ErrAttemptTimedOut},
		"within timeout": {switchyard.Task{Timeout: 3 * time.Hour}, switchyard.ErrLeaseLost},
	} {
		t.Run(name, func(t *testing.T) {
			yard := switchyardtest.Start(t)
			c.task.Kind = "k"
			run := yard.Run(t, switchyard.HandlerFunc(func(ctx context.Context, _ *switchyard.Job) error {
				yard.Advance(t, 90*time.Minute)
				<-ctx.Done()
				return context.Cause(ctx)
			}), c.task)
			run.RequireFailed(t)
			require.ErrorIs(t, run.Err, c.cause)
		})
	}
}

func TestDrain_leavesDeadLettersAndNoticesUnhandledTasksThatExpire(t *testing.T) {
	yard, mux := switchyardtest.Start(t), switchyard.NewMux()
	mux.HandleFunc("pay", func(context.Context, *switchyard.Job) error { return switchyard.NotRetryable(errors.New("no")) })
	_, err := yard.Client.Queues().Create(t.Context(), "q", switchyard.QueueConfig{DeadLetterQueue: "letters"})
	require.NoError(t, err)
	_, err = yard.Client.AddMany(t.Context(), "q", []switchyard.Task{{Kind: "pya", TTL: time.Hour}, {Kind: "pay", Delay: 24 * time.Hour}})
	require.NoError(t, err)
	require.Equal(t, "pay, attempt 1: not retryable: no\npya: no handler for this kind", yard.Drain(t, mux, switchyardtest.SkipDelays()).String())
}

func TestDrain_skipsTheWaitsOfRateLimitsAndHolds(t *testing.T) {
	yard := switchyardtest.Start(t)
	create(t, yard, "q", switchyard.QueueConfig{RateLimit: switchyard.Limit(0.01)})
	for range 3 {
		add(t, yard, "q", switchyard.Task{Kind: "k"})
	}
	verdict := switchyard.HoldQueue(time.Hour)
	runs := yard.Drain(t, switchyard.HandlerFunc(func(context.Context, *switchyard.Job) (err error) {
		err = verdict
		verdict = nil
		return err
	}), switchyardtest.SkipWaits())
	require.Len(t, runs, 4)
	runs[1:].RequireCompleted(t)
}

func TestDrain_runsFailureHandlers(t *testing.T) {
	yard := switchyardtest.Start(t)
	charge := add(t, yard, "q", switchyard.Task{Kind: "charge", OnFailure: &switchyard.FailureHandler{Kind: "refund", Queue: "new"}})
	var failed switchyard.FailedTask
	runs := yard.Drain(t, switchyard.HandlerFunc(func(_ context.Context, job *switchyard.Job) (err error) {
		failed, err = job.Failed() // This makes the first task dead.
		return err
	}))
	runs[1:].RequireCompleted(t)
	require.Equal(t, charge.ID, failed.ID)
	require.Equal(t, switchyard.FailureInvalidPayload, failed.Failure.Type)
}

func TestDrain_runsTheLastRetryOfABatchSingly(t *testing.T) {
	yard := switchyardtest.Start(t)
	for range 2 {
		add(t, yard, "q", switchyard.Task{Kind: "k", MaxAttempts: 2, Retry: &switchyard.RetryPolicy{NoBackoff: true}})
	}
	var sizes []int
	yard.Drain(t, switchyard.BatchHandler(switchyard.BatchOptions{}, func(_ context.Context, items []*switchyard.BatchItem) error {
		sizes = append(sizes, len(items))
		return errors.New("no")
	}))
	require.Equal(t, []int{2, 1, 1}, sizes)
}
