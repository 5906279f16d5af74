package steps_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/steps"
	"github.com/switchyard-dev/switchyard/switchyardtest"
)

func reaches(t *testing.T, client *switchyard.Client, ref switchyard.TaskRef, state switchyard.TaskState) {
	t.Helper()
	await.True(t, fmt.Sprint("the task is ", state), func() bool {
		task, err := client.Get(t.Context(), ref.Queue, ref.ID)
		require.NoError(t, err)
		require.Empty(t, task.LastError)
		return task.State == state
	})
}

func completes(t *testing.T, client *switchyard.Client, task switchyard.TaskRef) {
	t.Helper()
	reaches(t, client, task, switchyard.TaskCompleted)
}

// start runs one task in a real worker.
func start(t *testing.T, handler switchyard.HandlerFunc) (*switchyard.Client, switchyard.TaskRef) {
	t.Parallel()
	yard := switchyardtest.Start(t)
	work(t.Context(), t, yard.Client, "q", handler)
	return yard.Client, add(t, yard, switchyard.Task{Kind: "k", MaxAttempts: 1})
}

func approval(ctx context.Context) error {
	_, _, err := steps.Receive[bool](ctx, "approved", steps.NoTimeout)
	return err
}

func TestSleep_endsBesideAWaitInAnErrgroup(t *testing.T) {
	var reminders atomic.Int32
	client, task := start(t, func(ctx context.Context, _ *switchyard.Job) error {
		group, ctx := errgroup.WithContext(ctx)
		group.Go(func() error { return approval(ctx) })
		group.Go(func() error {
			return cmp.Or(steps.Sleep(ctx, "pause", 50*time.Millisecond), steps.Do(ctx, "remind", counting(&reminders)))
		})
		return group.Wait()
	})
	await.True(t, "the reminder is sent", func() bool { return reminders.Load() > 0 })
	require.NoError(t, client.Signal(t.Context(), task, "approved", true))
	completes(t, client, task)
	require.EqualValues(t, 1, reminders.Load())
}

func counting(calls *atomic.Int32) func(context.Context) error {
	return func(context.Context) error {
		calls.Add(1)
		return nil
	}
}

func TestRun_thatTheHandlerHasCancelledStaysAbandoned(t *testing.T) {
	var primary, backup atomic.Int32
	client, task := start(t, func(ctx context.Context, _ *switchyard.Job) error {
		raced, cancel := context.WithCancel(ctx)
		defer cancel()
		err := steps.Do(raced, "primary", func(raced context.Context) error {
			primary.Add(1)
			cancel()
			return raced.Err()
		})
		if !errors.Is(err, context.Canceled) {
			return err
		}
		return cmp.Or(steps.Do(ctx, "backup", counting(&backup)), approval(ctx))
	})
	reaches(t, client, task, switchyard.TaskHeld)
	require.NoError(t, client.Signal(t.Context(), task, "approved", true))
	completes(t, client, task)
	require.Equal(t, []int32{1, 1}, []int32{primary.Load(), backup.Load()})
}

func TestSleep_endsWhileAnotherStepIsRunning(t *testing.T) {
	client, task := start(t, func(ctx context.Context, _ *switchyard.Job) error {
		running, slept := make(chan struct{}), make(chan error, 1)
		go func() {
			<-running
			slept <- steps.Sleep(ctx, "pause", 20*time.Millisecond)
		}()
		return steps.Do(ctx, "long", func(context.Context) error {
			close(running)
			return <-slept
		})
	})
	completes(t, client, task)
}

func TestRun_inAGoroutineThatWasBusyAtTheSuspensionStillStarts(t *testing.T) {
	var asked atomic.Int32
	busy := make(chan struct{})
	client, task := start(t, func(ctx context.Context, _ *switchyard.Job) error {
		go func() {
			<-busy
			_ = steps.Do(ctx, "ask", counting(&asked)) // The run knows the error.
		}()
		return approval(ctx)
	})
	reaches(t, client, task, switchyard.TaskHeld)
	close(busy)
	await.True(t, "the step has run", func() bool { return asked.Load() == 1 })
	require.NoError(t, client.Signal(t.Context(), task, "approved", true))
	completes(t, client, task)
}

func TestRun_inALoopOverAMapGetsItsOwnValue(t *testing.T) {
	yard := switchyardtest.Start(t)
	add(t, yard, switchyard.Task{Kind: "k"})
	var calls int
	yard.Drain(t, switchyard.HandlerFunc(func(ctx context.Context, _ *switchyard.Job) error {
		for customer := range customers {
			got, err := steps.Run(ctx, customer, func(context.Context) (string, error) {
				calls++
				return customer, nil
			})
			if err != nil {
				return err
			}
			assert.Equal(t, customer, got)
		}
		return nil
	}), switchyardtest.RestartAfterSteps()).RequireCompleted(t)
	require.Len(t, customers, calls)
}

func TestRunWith_timesOutEachAttemptAndNumbersItsLines(t *testing.T) {
	logger := slog.New(switchyard.LogHandler(slog.DiscardHandler))
	client, task := start(t, func(ctx context.Context, _ *switchyard.Job) error {
		opts := steps.Options{MaxAttempts: 2, Timeout: time.Millisecond, Retry: &switchyard.RetryPolicy{NoBackoff: true}}
		err := steps.DoWith(ctx, "ship", opts, func(ctx context.Context) error {
			logger.InfoContext(ctx, "calling")
			<-ctx.Done()
			return ctx.Err()
		})
		if failure, ok := errors.AsType[*steps.Failed](err); ok && failure.Cause.Type == switchyard.FailureTimeout {
			return nil
		}
		return cmp.Or(err, errors.New("it has succeeded"))
	})
	completes(t, client, task)
	var origins [][2]int
	for line, err := range client.Log(t.Context(), task, 0) {
		require.NoError(t, err)
		origins = append(origins, [2]int{line.Run, line.StepAttempt})
	}
	require.Equal(t, [][2]int{{1, 1}, {1, 2}}, origins)
}

func TestChildren_inheritOnlyWhatTheyDoNotSet(t *testing.T) {
	yard := switchyardtest.Start(t)
	add(t, yard, switchyard.Task{Kind: "caller", Priority: 1, FairnessKey: "tenant", ChildrenInherit: true})
	shares := map[string]string{}
	yard.Drain(t, switchyard.HandlerFunc(func(ctx context.Context, job *switchyard.Job) (err error) {
		shares[job.Kind] = fmt.Sprint(job.FairnessKey, job.Priority)
		switch job.Kind {
		case "caller":
			_, err = steps.Gather[any](ctx, "all", "", switchyard.Task{Kind: "slow", Priority: 5}, switchyard.Task{Kind: "other", FairnessKey: "own"})
		case "slow":
			_, err = steps.Gather[any](ctx, "all", "", switchyard.Task{Kind: "grandchild"})
		}
		return err
	})).RequireCompleted(t)
	require.Equal(t, map[string]string{"caller": "tenant1", "slow": "tenant5", "other": "own1", "grandchild": "tenant5"}, shares)
}

func TestContinueAsNew_refusesSettingsThatItWouldIgnore(t *testing.T) {
	yard := switchyardtest.Start(t)
	for _, next := range []switchyard.Task{{Delay: time.Hour}, {Kind: "other"}} {
		handler := func(ctx context.Context, _ *switchyard.Job) error { return steps.ContinueAsNew(ctx, next) }
		yard.Run(t, switchyard.HandlerFunc(handler), switchyard.Task{Kind: "k"}).RequireNotRetryable(t)
	}
}
