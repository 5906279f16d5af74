package sdk_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

func run(t *testing.T, w *switchyard.Worker) *switchyard.Worker {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- w.Run(ctx) }()
	t.Cleanup(func() { cancel(); w.StopNow(); assert.NoError(t, <-done) })
	return w
}

func TestCancel_reachesRunningAndPrefetchedTasksWithoutAnExtension(t *testing.T) {
	t.Parallel()
	client, calls := counted(t, connect(t))
	refs := add(t, client, "q", 2, switchyard.Task{Kind: "k", LeaseTime: time.Hour})
	started, cause, hooked := make(chan string, 2), make(chan error, 2), make(chan string, 2)
	w, stop := work(t, client, switchyard.HandlerFunc(func(ctx context.Context, job *switchyard.Job) error {
		started <- job.ID
		<-ctx.Done()
		cause <- context.Cause(ctx)
		return ctx.Err()
	}), switchyard.WorkerOptions{Concurrency: 1, Prefetch: 4, OnCancel: func(job *switchyard.Job) { hooked <- job.ID }})
	if <-started == refs[0].ID {
		refs[0], refs[1] = refs[1], refs[0]
	}
	await.True(t, "one is prefetched", func() bool { return w.Stats().Waiting == 1 })
	for _, ref := range refs {
		_, err := client.Cancel(within(t), "q", ref.ID)
		require.NoError(t, err)
		assert.Equal(t, ref.ID, <-hooked)
	}
	err := <-cause
	assert.ErrorIs(t, err, switchyard.ErrTaskCancelled)
	assert.NotContains(t, err.Error(), "lost")
	require.NoError(t, stop())
	assert.Empty(t, started)
	assert.Equal(t, switchyard.WorkerStats{Fetched: 2, Cancelled: 2}, w.Stats())
	made, _ := calls.of("ExtendLeases")
	assert.Zero(t, made)
}

func TestTimeout_isNotSpentInTheWorker(t *testing.T) {
	t.Parallel()
	client := connect(t)
	add(t, client, "q", 1, switchyard.Task{Kind: "blocks", Priority: 1})
	timed := add(t, client, "q", 1, switchyard.Task{Kind: "timed", Timeout: 3 * time.Second, MaxAttempts: 1})[0]
	proceed := make(chan struct{})
	w, _ := work(t, client, switchyard.HandlerFunc(func(ctx context.Context, job *switchyard.Job) error {
		_, limited := ctx.Deadline()
		assert.Equal(t, job.Kind == "timed", limited)
		<-proceed
		return nil
	}), switchyard.WorkerOptions{Concurrency: 1, Prefetch: 4})
	await.True(t, "it is released", func() bool { return w.Stats().Released > 0 })
	close(proceed)
	_, err := client.Await(within(t), timed)
	assert.NoError(t, err)
}

// served returns the first letters of the queues of the first n tasks that a worker with one handler starts.
func served(t *testing.T, client *switchyard.Client, n int, strict bool, queues ...switchyard.WorkerQueue) (order string) {
	starts := make(chan string, 1000)
	run(t, switchyard.NewMultiWorker(client, queues, switchyard.HandlerFunc(func(_ context.Context, job *switchyard.Job) error {
		starts <- job.Queue[:1]
		return nil
	}), switchyard.WorkerOptions{Concurrency: 1, Prefetch: -1, StrictOrder: strict}))
	for range n {
		order += <-starts
	}
	return order
}

func TestMultiWorker_followsWeightsOrStrictOrder(t *testing.T) {
	t.Parallel()
	client := connect(t)
	for _, queue := range []string{"a", "b", "high", "low"} {
		add(t, client, queue, 40, switchyard.Task{Kind: "k"})
	}
	order := served(t, client, 40, false, switchyard.WorkerQueue{Name: "empty", Weight: 100}, switchyard.WorkerQueue{Name: "a", Weight: 3}, switchyard.WorkerQueue{Name: "b"})
	assert.InDelta(t, 30, strings.Count(order, "a"), 2, order)
	order = served(t, client, 80, true, switchyard.WorkerQueue{Name: "empty"}, switchyard.WorkerQueue{Name: "high"}, switchyard.WorkerQueue{Name: "low"})
	// On a machine that stalls, a poll can lose its turn.
	assert.GreaterOrEqual(t, strings.Count(order[:40], "h"), 38, order)
}

func TestMultiWorker_givesAllHandlersToOneQueueAndHoardsNothing(t *testing.T) {
	t.Parallel()
	client := connect(t)
	proceed := make(chan struct{})
	w := run(t, switchyard.NewMultiWorker(client, []switchyard.WorkerQueue{{Name: "a"}, {Name: "b"}, {Name: "c"}},
		switchyard.HandlerFunc(func(context.Context, *switchyard.Job) error { <-proceed; return nil }),
		switchyard.WorkerOptions{Concurrency: 4, LeaseTime: 3 * time.Second}))
	await.True(t, "all queues are polled", func() bool { return w.Stats().Polls == 3 })
	refs := add(t, client, "c", 10, switchyard.Task{Kind: "k"})
	await.True(t, "all handlers run", func() bool { return w.Stats().Running == 4 })
	refs = append(refs, add(t, client, "a", 10, switchyard.Task{Kind: "k"})...)
	await.True(t, "the surplus is released", func() bool { s := w.Stats(); return s.Released > 0 && s.Waiting == 0 })
	assert.LessOrEqual(t, w.Stats().Fetched, int64(4+2))
	close(proceed)
	_, err := client.AwaitAll(within(t), refs)
	assert.NoError(t, err)
}

func TestBatchHandler_answersForEachTask(t *testing.T) {
	t.Parallel()
	client := connect(t)
	refs := add(t, client, "q", 50, switchyard.Task{Kind: "k", MaxAttempts: 1})
	var running, wrapped atomic.Int64
	mux := switchyard.NewMux()
	mux.Use(func(next switchyard.Handler) switchyard.Handler {
		return switchyard.HandlerFunc(func(ctx context.Context, job *switchyard.Job) error { wrapped.Add(1); return next.HandleTask(ctx, job) })
	})
	mux.Handle("k", switchyard.BatchHandler(switchyard.BatchOptions{Size: 25, Wait: time.Hour}, func(_ context.Context, items []*switchyard.BatchItem) error {
		assert.EqualValues(t, 1, running.Add(1))
		defer running.Add(-1)
		assert.Len(t, items, 25)
		for _, item := range items {
			switch n, _ := switchyard.DecodePayload[int](item.Job); n {
			case 0:
				item.Done(switchyard.Snooze(time.Hour))
			case 1:
				item.Done(errors.New("its own"))
			case 2:
			default:
				item.Done(item.SetResultJSON(n))
			}
		}
		return errors.New("the rest")
	}))
	w, stop := work(t, client, mux, switchyard.WorkerOptions{Concurrency: 1, Logger: silent})
	outcomes, _ := client.AwaitAll(within(t), refs[1:])
	assert.ErrorContains(t, outcomes[0].Err, "its own")
	assert.ErrorContains(t, outcomes[1].Err, "the rest")
	require.NoError(t, outcomes[48].Err)
	assert.Equal(t, "49", outcomes[48].Task.Result.String())
	require.NoError(t, stop())
	assert.Equal(t, switchyard.WorkerStats{Fetched: 50, Completed: 47, Failed: 2, Released: 1}, w.Stats())
	assert.EqualValues(t, 50, wrapped.Load())
}

func TestBatchHandler_runsAPartialBatchAndOutlastsAPanic(t *testing.T) {
	t.Parallel()
	client := connect(t)
	var once sync.Once
	work(t, client, switchyard.BatchHandler(switchyard.BatchOptions{Wait: time.Millisecond}, func(context.Context, []*switchyard.BatchItem) error {
		once.Do(func() { panic("boom") })
		return nil
	}), switchyard.WorkerOptions{Concurrency: 1, Logger: silent})
	_, err := client.AddAndAwait(within(t), "q", switchyard.Task{Kind: "k", MaxAttempts: 1})
	assert.ErrorContains(t, err, "panic: boom")
	_, err = client.AddAndAwait(within(t), "q", switchyard.Task{Kind: "k"})
	assert.NoError(t, err)
}

func TestBatchHandler_isCancelledWithItsLastTaskAndReleasesWhatHasNotStarted(t *testing.T) {
	t.Parallel()
	client := connect(t)
	add(t, client, "q", 3, switchyard.Task{Kind: "k"})
	ended := make(chan error)
	w, stop := work(t, client, switchyard.BatchHandler(switchyard.BatchOptions{Size: 2, Wait: time.Hour}, func(ctx context.Context, items []*switchyard.BatchItem) error {
		for _, item := range items {
			assert.NoError(t, ctx.Err())
			_, err := client.Cancel(within(t), "q", item.ID)
			assert.NoError(t, err)
			<-item.Context().Done()
		}
		<-ctx.Done()
		ended <- context.Cause(ctx)
		return ctx.Err()
	}), switchyard.WorkerOptions{Concurrency: 2, Logger: silent})
	assert.ErrorIs(t, <-ended, switchyard.ErrTaskCancelled)
	await.True(t, "all are fetched", func() bool { s := w.Stats(); return s.Fetched == 3 && s.Cancelled == 2 })
	require.NoError(t, stop())
	// A poll that the server has not ended yet can fetch the released task again.
	stats := w.Stats()
	assert.Equal(t, switchyard.WorkerStats{Fetched: stats.Fetched, Cancelled: 2, Released: stats.Fetched - 2}, stats)
}

func TestWorker_leavesUnknownKindsToANewerVersion(t *testing.T) {
	t.Parallel()
	client := connect(t)
	newKind := add(t, client, "q", 1, switchyard.Task{Kind: "new", KeepCompleted: time.Hour, MaxAttempts: 1})[0]
	work(t, client, doubling(), switchyard.WorkerOptions{Version: "v1"})
	_, err := switchyard.AddAndAwaitJSON[int](within(t), client, "q", "double", 1)
	require.NoError(t, err)

	mux := doubling()
	mux.HandleFunc("new", func(context.Context, *switchyard.Job) error { return nil })
	work(t, client, mux, switchyard.WorkerOptions{Version: "v2", Identity: "newer"})
	_, err = client.Await(within(t), newKind)
	require.NoError(t, err)
	task, err := client.Get(within(t), "q", newKind.ID)
	require.NoError(t, err)
	require.Len(t, task.Attempts, 1)
	assert.Equal(t, "v2", task.Attempts[0].WorkerVersion)
}
