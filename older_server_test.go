package switchyard

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

// The fake server is as old as release 1c08e9f6: it has no GetServerInfo.
func TestOlderServer_isNotSentWhatItWouldIgnore(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		f := startFakeInMemory(t)
		client, ctx := dialFake(t, f), t.Context()
		second := func(_ any, err error) error { return err }
		for what, err := range map[string]error{
			"Timeout":         second(client.Add(ctx, "q", Task{Kind: "k", Timeout: time.Second})),
			"KeepResult":      second(client.AddMany(ctx, "q", []Task{{Kind: "k"}, {Kind: "k", KeepResult: time.Second}})),
			"KeepCompleted":   second(client.Queues().Create(ctx, "q", QueueConfig{KeepCompleted: time.Second})),
			"PayloadContains": second(client.Queues().UpdateTasks(ctx, "q", TaskUpdate{Filter: TaskFilter{PayloadContains: "x"}})),
			"Cost":            second(client.Add(ctx, "q", Task{Kind: "k", Cost: Cost{"tokens": 1}})),
			"Limit":           second(client.Queues().Update(ctx, "q", QueueConfig{Limit: "l"}, "limit")),
			"Breaker":         second(client.Queues().Create(ctx, "q", QueueConfig{Breaker: true})),
			"use limits":      second(client.Limits().Put(ctx, "l", LimitConfig{Breaker: true})),
			"results":         second(client.AddAndAwait(ctx, "q", Task{Kind: "k"})),
			"use results":     second(client.Await(ctx, TaskRef{ID: NewID(), Queue: "q"})),
		} {
			require.ErrorIs(t, err, ErrUnknownFeature, what)
			require.ErrorContains(t, err, what)
		}
		require.Empty(t, f.requests)
	})
}

func TestOlderServer_stillGetsEveryOutcomeOfAWorker(t *testing.T) {
	refused := reason.New(codes.FailedPrecondition, reason.FeatureNotEnabled, nil, "level 2")
	f := startFake(t, func(f *fakeServer) {
		f.before = func(_ string, request any) error {
			switch r := request.(type) {
			case *v1.PollTasksRequest:
				if r.OnlyKinds || r.WorkerVersion != "" {
					return refused
				}
			case *v1.CompleteTasksRequest:
				if len(r.Results) > 0 {
					return refused
				}
			case *v1.FailTasksRequest:
				if r.Failures[0].ErrorParts != nil {
					return refused
				}
			}
			return nil
		}
	})
	client := dialFake(t, f)
	addTasks(t, client, 3)
	addTasks(t, client, 1, func(task *Task) { task.Kind, task.MaxAttempts = "fails", 1 })
	mux := NewMux()
	mux.HandleFunc("k", func(_ context.Context, job *Job) error { return job.SetResultJSON(1) })
	mux.HandleFunc("fails", func(ctx context.Context, job *Job) error {
		err := job.SetCheckpoint(ctx, TextValue("x"))
		if !errors.Is(err, ErrUnknownFeature) {
			t.Errorf("checkpoint: %v", err)
		}
		return &Failure{Type: "Typed"}
	})
	var warnings atomic.Int64
	log := slog.New(slog.NewTextHandler(writerFunc(func(line []byte) {
		if strings.Contains(string(line), "cannot store results") {
			warnings.Add(1)
		}
	}), nil))
	w := startWorker(t, client, mux, WorkerOptions{Version: "v1", Logger: log})
	await.True(t, "all have ended", func() bool { s := w.Stats(); return s.Completed == 3 && s.Failed == 1 })
	require.NoError(t, w.end())
	require.Zero(t, w.Stats().Errors+w.Stats().PollErrors)
	require.EqualValues(t, 1, warnings.Load())
}

type writerFunc func([]byte)

func (f writerFunc) Write(p []byte) (int, error) { f(p); return len(p), nil }

func TestPurgeWith_sendsNoPurgeToAServerThatWouldRemoveDeadLetters(t *testing.T) {
	f := startFake(t)
	queues := dialFake(t, f).Queues()
	_, err := queues.Create(t.Context(), "q", QueueConfig{})
	require.NoError(t, err)

	_, err = queues.PurgeWith(t.Context(), "q", PurgeOptions{KeepDeadLetters: true})
	require.Error(t, err)
	require.Zero(t, f.count("PurgeQueue"))

	_, _ = queues.PurgeWith(t.Context(), "q", PurgeOptions{})
	require.Equal(t, 1, f.count("PurgeQueue"))
}
