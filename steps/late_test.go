package steps_test

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/replay"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/steps"
	"github.com/switchyard-dev/switchyard/switchyardtest"
)

// timerRace is a handler whose step loses to a timer, and still ends before the fallback does.
type timerRace struct {
	fallback string
	// failure is the error of the fallback's first attempt.
	failure                          error
	runs, fallbacks, primaryBranches atomic.Int32
}

func (h *timerRace) handle(ctx context.Context, _ *switchyard.Job) error {
	firstRun := h.runs.Add(1) == 1
	begun, lost, primary := make(chan struct{}), make(chan struct{}), make(chan error, 1)
	go func() {
		primary <- steps.Do(ctx, "primary", func(context.Context) error {
			close(begun)
			<-lost
			return nil
		})
	}()
	if firstRun {
		<-begun
	}
	select {
	case err := <-primary:
		h.primaryBranches.Add(1)
		return err
	case <-time.After(100 * time.Millisecond):
	}
	err := steps.Do(ctx, h.fallback, func(context.Context) error {
		close(lost)
		if err := <-primary; err != nil || (firstRun && h.failure != nil) {
			return cmp.Or(err, h.failure)
		}
		h.fallbacks.Add(1)
		return nil
	})
	return cmp.Or(err, approval(ctx))
}

var retriedOnce = switchyard.Task{Kind: "k", MaxAttempts: 2, Retry: &switchyard.RetryPolicy{NoBackoff: true}}

func awaitState(t *testing.T, yard *switchyardtest.Server, ref switchyard.TaskRef, state switchyard.TaskState) {
	t.Helper()
	await.True(t, "the task has its state", func() bool {
		task, err := yard.Client.Get(t.Context(), ref.Queue, ref.ID)
		require.NoError(t, err)
		return task.State == state
	})
}

func TestRun_thatHasLostToATimerLosesInEachReplay(t *testing.T) {
	for name, h := range map[string]*timerRace{
		"after a suspension":     {fallback: "fallback after 3"},
		"after a failed attempt": {fallback: "fallback", failure: errors.New("down")},
		"with the longest name":  {fallback: strings.Repeat("é", 127)},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			yard := switchyardtest.Start(t)
			work(t.Context(), t, yard.Client, "q", h.handle)
			task := add(t, yard, retriedOnce)
			awaitState(t, yard, task, switchyard.TaskHeld)
			require.NoError(t, yard.Client.Signal(t.Context(), task, "approved", true))
			awaitState(t, yard, task, switchyard.TaskCompleted)
			require.Zero(t, h.primaryBranches.Load())
			require.EqualValues(t, 1, h.fallbacks.Load())
		})
	}
}

func TestRun_goesOnWithWarningsIfNewCodeLacksALateCall(t *testing.T) {
	t.Parallel()
	yard := switchyardtest.Start(t)
	stop := work(t.Context(), t, yard.Client, "q", (&timerRace{fallback: "fallback"}).handle)
	task := add(t, yard, retriedOnce)
	awaitState(t, yard, task, switchyard.TaskHeld)
	stop()

	var repeats atomic.Int32
	var log strings.Builder
	stop = workWithLog(t.Context(), t, yard.Client, "q", &log, func(ctx context.Context, _ *switchyard.Job) error {
		return steps.Do(ctx, "primary", counting(&repeats))
	})
	require.NoError(t, yard.Client.Signal(t.Context(), task, "approved", true))
	awaitState(t, yard, task, switchyard.TaskCompleted)
	stop()
	require.Zero(t, repeats.Load())
	require.Regexp(t, "both branches may run.*step=fallback", log.String())
	require.Regexp(t, "has finished without.*step=fallback", log.String())
}

func TestRedriveFromStep_reopensARaceOnlyIfItDiscardsItsSteps(t *testing.T) {
	for from, markers := range map[string]int{"primary": 0, "fallback": 1, "approved": 1} {
		t.Run(from, func(t *testing.T) {
			t.Parallel()
			yard := switchyardtest.Start(t)
			stop := work(t.Context(), t, yard.Client, "q", (&timerRace{fallback: "fallback"}).handle)
			task := add(t, yard, retriedOnce)
			awaitState(t, yard, task, switchyard.TaskHeld)
			stop()
			require.NoError(t, yard.Client.RedriveFromStep(t.Context(), task, from))
			list, err := yard.Client.StepService().ListSteps(t.Context(), &v1.ListStepsRequest{Queue: task.Queue, Id: task.ID})
			require.NoError(t, err)
			require.Len(t, slices.DeleteFunc(list.Steps, func(s *v1.Step) bool { return !replay.IsMarker(s) }), markers)
		})
	}
}
