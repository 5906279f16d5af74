package steps_test

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/steps"
	"github.com/switchyard-dev/switchyard/switchyardtest"
)

// internal/test/conformance has the rules that all SDKs share.

func add(t *testing.T, yard *switchyardtest.Server, task switchyard.Task) switchyard.TaskRef {
	added, err := yard.Client.Add(t.Context(), "q", task)
	require.NoError(t, err)
	return switchyard.TaskRef{Queue: "q", ID: added.ID}
}

func TestRun_needsAHandler(t *testing.T) {
	require.ErrorContains(t, steps.Sleep(t.Context(), "nap", time.Second), "the context of a handler")
}

func TestRun_whoseContextTheHandlerCancelsHasNotFailed(t *testing.T) {
	switchyardtest.Start(t).Run(t, switchyard.HandlerFunc(func(ctx context.Context, _ *switchyard.Job) error {
		ctx, cancel := context.WithCancel(ctx)
		assert.ErrorIs(t, steps.Do(ctx, "s", func(ctx context.Context) error { cancel(); return ctx.Err() }), context.Canceled)
		return nil
	}), switchyard.Task{Kind: "k"}).RequireCompleted(t)
}

func TestRerun_startsAfresh(t *testing.T) {
	yard := switchyardtest.Start(t)
	keys := map[string]bool{}
	handler := switchyard.HandlerFunc(func(ctx context.Context, _ *switchyard.Job) error {
		return steps.Do(ctx, "s", func(ctx context.Context) error { keys[steps.Key(ctx, "s")] = true; return nil })
	})
	task := add(t, yard, switchyard.Task{Kind: "k", KeepCompleted: time.Hour})
	yard.Drain(t, handler).RequireCompleted(t)
	_, err := yard.Client.Rerun(t.Context(), "q", task.ID)
	require.NoError(t, err)
	yard.Drain(t, handler).RequireCompleted(t)
	require.Len(t, keys, 2)
}

func TestGatherWith_canReturnTheOutcomeOfEachChild(t *testing.T) {
	yard := switchyardtest.Start(t)
	var results []steps.Result[int]
	add(t, yard, switchyard.Task{Kind: "caller"})
	yard.Drain(t, switchyard.HandlerFunc(func(ctx context.Context, job *switchyard.Job) (err error) {
		switch job.Kind {
		case "good":
			return job.SetResultJSON(7)
		case "bad":
			return switchyard.NotRetryable(&switchyard.Failure{Type: "Declined"})
		}
		results, err = steps.GatherWith[int](ctx, "all", steps.GatherOptions{IgnoreFailures: true},
			steps.Child{Task: switchyard.Task{Kind: "good"}}, steps.Child{Queue: "other", Task: switchyard.Task{Kind: "bad"}})
		return err
	}))
	require.Len(t, results, 2)
	var failed *steps.Failed
	require.ErrorAs(t, results[1].Err, &failed)
	require.Equal(t, []any{7, "Declined", "other"}, []any{results[0].Value, failed.Cause.Type, failed.Child.Queue})
}

func TestLogHandler_keepsRecordsWithTheirStepAndOnlyOnce(t *testing.T) {
	yard := switchyardtest.Start(t)
	logger := slog.New(switchyard.LogHandler(slog.DiscardHandler)).With("shop", 1)
	task := add(t, yard, switchyard.Task{Kind: "k"})
	yard.Drain(t, switchyard.HandlerFunc(func(ctx context.Context, job *switchyard.Job) error {
		job.Logger().Info("begins")
		logger.Info("of no task")
		return steps.Do(ctx, "pay", func(ctx context.Context) error { logger.WarnContext(ctx, "slow", "ms", 9); return nil })
	}), switchyardtest.RestartAfterSteps()).RequireCompleted(t)
	var lines []string
	for line, err := range yard.Client.FollowLog(t.Context(), task, 0) {
		require.NoError(t, err)
		lines = append(lines, line.Level+"|"+line.Step+"|"+line.Text)
	}
	require.Equal(t, []string{"info||begins", "warn|pay|slow shop=1 ms=9"}, lines)
}
