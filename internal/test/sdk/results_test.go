package sdk_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/ports"
	"github.com/switchyard-dev/switchyard/server"
)

var silent = slog.New(slog.DiscardHandler)

// calls counts a client's requests by method, and those that are under way.
type calls struct {
	mu         sync.Mutex
	made, open map[string]int
}

func (c *calls) of(method string) (made, open int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.made[method], c.open[method]
}

// counted returns another client of the same node.
func counted(t *testing.T, other *switchyard.Client) (*switchyard.Client, *calls) {
	c := &calls{made: map[string]int{}, open: map[string]int{}}
	count := func(method string, made, open int) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.made[path.Base(method)] += made
		c.open[path.Base(method)] += open
	}
	client, err := switchyard.Dial(other.Conn().Target(), switchyard.WithGRPC(grpc.WithChainUnaryInterceptor(
		func(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			count(method, 1, 1)
			defer count(method, 0, -1)
			return invoke(ctx, method, req, reply, conn, opts...)
		})))
	require.NoError(t, err)
	t.Cleanup(func() { client.Close() })
	return client, c
}

func add(t *testing.T, client *switchyard.Client, queue string, n int, task switchyard.Task) []switchyard.TaskRef {
	t.Helper()
	tasks := make([]switchyard.Task, n)
	for i := range tasks {
		tasks[i] = task
		tasks[i].Payload = fmt.Append(nil, i)
	}
	added, err := client.AddMany(within(t), queue, tasks)
	require.NoError(t, err)
	return switchyard.Refs(added...)
}

func doubling() *switchyard.Mux {
	mux := switchyard.NewMux()
	switchyard.HandleResult(mux, "double", func(_ context.Context, _ *switchyard.Job, n int) (int, error) { return 2 * n, nil })
	return mux
}

func TestResults_reachTheCallerInTheirFormat(t *testing.T) {
	t.Parallel()
	client, mux := connect(t), doubling()
	values := map[string]switchyard.Value{"none": {}, "empty": switchyard.BytesValue(nil), "bytes": switchyard.BytesValue([]byte{0xff}), "text": switchyard.TextValue("é")}
	for kind, value := range values {
		mux.HandleFunc(kind, func(_ context.Context, job *switchyard.Job) error { job.SetResult(value); return nil })
	}
	mux.Use(func(next switchyard.Handler) switchyard.Handler {
		return switchyard.HandlerFunc(func(ctx context.Context, job *switchyard.Job) error { return next.HandleTask(ctx, new(*job)) })
	})
	work(t, client, mux, switchyard.WorkerOptions{})

	got, err := switchyard.AddAndAwaitJSON[int](within(t), client, "q", "double", 21)
	require.NoError(t, err)
	assert.Equal(t, 42, got)
	for kind, value := range values {
		task, err := client.AddAndAwait(within(t), "q", switchyard.Task{Kind: kind})
		require.NoError(t, err)
		assert.Equal(t, value, task.Result, kind)
	}
}

func TestResults_stayWithinTheLimitsOfTheServer(t *testing.T) {
	t.Parallel()
	const limit = 1 << 20
	client := connect(t, func(c *server.Config) { c.Limits.RequestBytes = 2*limit + limit/2 })
	_, err := client.Queues().Create(within(t), "q", switchyard.QueueConfig{Ordered: true})
	require.NoError(t, err)
	mux := switchyard.NewMux()
	for kind, size := range map[string]int{"largest": limit, "larger": limit + 1, "huge": 3 * limit} {
		mux.HandleFunc(kind, func(_ context.Context, job *switchyard.Job) error {
			job.SetResult(switchyard.BytesValue(bytes.Repeat([]byte("x"), size)))
			return nil
		})
	}
	group := add(t, client, "q", 4, switchyard.Task{Kind: "largest", Key: "k"})
	work(t, client, mux, switchyard.WorkerOptions{TasksPerKey: 4, Logger: silent})

	outcomes, err := client.AwaitAll(within(t), group)
	require.NoError(t, err)
	for _, o := range outcomes {
		assert.Equal(t, limit, len(o.Task.Result.Data))
	}
	for _, kind := range []string{"larger", "huge"} {
		task, err := client.AddAndAwait(within(t), "q", switchyard.Task{Kind: kind})
		require.ErrorIs(t, err, switchyard.ErrTaskDead)
		assert.Equal(t, 1, task.Attempt)
		assert.Contains(t, task.LastError, switchyard.FailureResultTooLarge)
	}
}

func TestAwait_saysWhyATaskIsNotCompleted(t *testing.T) {
	t.Parallel()
	client, mux := connect(t), doubling()
	details := switchyard.Value{Data: []byte(`{"code":51}`), Format: switchyard.FormatJSON}
	failures := map[string]error{
		"declined": fmt.Errorf("charge: %w", &switchyard.Failure{Type: "CardDeclined", Message: "no funds", Details: details}),
		"typed":    &fs.PathError{Op: "open", Path: "x", Err: fs.ErrNotExist},
		"plain":    errors.New("oops"),
	}
	for kind, err := range failures {
		mux.HandleFunc(kind, func(context.Context, *switchyard.Job) error { return err })
	}
	mux.HandleFunc("panic", func(context.Context, *switchyard.Job) error { panic("boom") })
	mux.HandleFunc("slow", func(ctx context.Context, _ *switchyard.Job) error { <-ctx.Done(); return nil })
	work(t, client, mux, switchyard.WorkerOptions{Logger: silent, LeaseTime: time.Minute})

	failed := func(task switchyard.Task) *switchyard.TaskFailed {
		task.MaxAttempts = 1
		_, err := client.AddAndAwait(within(t), "q", task)
		require.ErrorIs(t, err, switchyard.ErrTaskDead)
		f, _ := errors.AsType[*switchyard.TaskFailed](err)
		return f
	}
	f := failed(switchyard.Task{Kind: "declined"})
	assert.Equal(t, []any{"CardDeclined", "charge: no funds", details}, []any{f.Type, f.Message, f.Details})
	assert.Equal(t, "charge: CardDeclined: no funds", f.Task.LastError)
	assert.Equal(t, "fs.PathError", failed(switchyard.Task{Kind: "typed"}).Type)
	f = failed(switchyard.Task{Kind: "plain"})
	assert.Equal(t, []string{"", "oops"}, []string{f.Type, f.Message})
	f = failed(switchyard.Task{Kind: "panic"})
	assert.Equal(t, []string{switchyard.FailurePanic, "boom"}, []string{f.Type, f.Message})
	assert.Contains(t, f.Stack, "results_test.go")
	assert.Equal(t, switchyard.FailureInvalidPayload, failed(switchyard.Task{Kind: "double", Payload: []byte("{")}).Type)
	assert.Equal(t, switchyard.FailureTimeout, failed(switchyard.Task{Kind: "slow", Timeout: 200 * time.Millisecond}).Type)

	cancelled := add(t, client, "idle", 1, switchyard.Task{Kind: "k"})[0]
	expired := add(t, client, "idle", 1, switchyard.Task{Kind: "k", TTL: time.Millisecond})[0]
	_, err := client.Cancel(within(t), "idle", cancelled.ID)
	require.NoError(t, err)
	outcomes, err := client.AwaitAll(within(t), []switchyard.TaskRef{cancelled, expired, {ID: switchyard.NewID(), Queue: "idle"}, {ID: "\xff", Queue: "idle"}, {ID: cancelled.ID}})
	assert.ErrorIs(t, err, switchyard.ErrTaskCancelled)
	assert.ErrorIs(t, outcomes[1].Err, switchyard.ErrTaskExpired)
	assert.ErrorIs(t, outcomes[2].Err, switchyard.ErrTaskNotFound)
	assert.Error(t, outcomes[3].Err)
	assert.ErrorContains(t, outcomes[4].Err, "queue name")

	brief := add(t, client, "q", 1, switchyard.Task{Kind: "double", KeepResult: time.Second})[0]
	await.True(t, "the result expires", func() bool {
		_, err := client.Await(within(t), brief)
		return errors.Is(err, switchyard.ErrResultExpired)
	})
}

func TestAwait_manyCallersShareFewPolls(t *testing.T) {
	t.Parallel()
	plain := connect(t)
	client, calls := counted(t, plain)
	refs := add(t, plain, "q", 1000, switchyard.Task{Kind: "double"})
	never := add(t, plain, "q", 1, switchyard.Task{Kind: "double", Delay: time.Hour})[0]
	stay, leave := context.WithCancel(within(t))
	var callers sync.WaitGroup
	for i, ref := range refs {
		callers.Go(func() {
			got, err := switchyard.AwaitResult[int](within(t), client, ref)
			assert.NoError(t, err)
			assert.Equal(t, 2*i, got)
		})
	}
	left := make(chan error)
	go func() { _, err := client.Await(stay, never); left <- err }()
	await.True(t, "polls wait", func() bool { _, open := calls.of("AwaitTasks"); return open >= 10 })
	work(t, plain, doubling(), switchyard.WorkerOptions{})
	callers.Wait()
	leave()
	assert.ErrorIs(t, <-left, context.Canceled)
	await.True(t, "no poll is left", func() bool { _, open := calls.of("AwaitTasks"); return open == 0 })
	made, _ := calls.of("AwaitTasks")
	assert.Less(t, made, len(refs))
}

func TestAwait_outlastsARestart(t *testing.T) {
	t.Parallel()
	dir, listen := t.TempDir(), ports.Address(t)
	onDisk := func(c *server.Config) { c.Memory, c.DataDir, c.Listen = false, dir, listen }
	_, stop, err := startNode(onDisk)
	require.NoError(t, err)
	client, err := switchyard.Dial(listen, switchyard.WithLogger(silent))
	require.NoError(t, err)
	defer client.Close()
	ref := add(t, client, "q", 2, switchyard.Task{Kind: "double"})[1]
	result := make(chan int)
	go func() {
		got, err := switchyard.AwaitResult[int](within(t), client, ref)
		assert.NoError(t, err)
		result <- got
	}()
	_, err = client.Get(within(t), "q", ref.ID)
	require.NoError(t, err)
	require.NoError(t, stop())

	_, stop, err = startNode(onDisk)
	require.NoError(t, err)
	_, stopWorker := work(t, client, doubling(), switchyard.WorkerOptions{})
	assert.Equal(t, 2, <-result)
	assert.NoError(t, errors.Join(stopWorker(), stop()))
}

func TestResults_ofParentsReachTheirDependent(t *testing.T) {
	t.Parallel()
	client, mux := connect(t), doubling()
	mux.HandleFunc("collect", func(ctx context.Context, job *switchyard.Job) error {
		parents, err := switchyard.ParentResults[int](ctx, job)
		return errors.Join(err, job.SetResultJSON(parents))
	})
	last := add(t, client, "q", 1, switchyard.Task{Kind: "collect", After: add(t, client, "q", 3, switchyard.Task{Kind: "double"})})[0]
	work(t, client, mux, switchyard.WorkerOptions{})
	got, err := switchyard.AwaitResult[[]int](within(t), client, last)
	require.NoError(t, err)
	assert.Equal(t, []int{0, 2, 4}, got)
}

func TestKeptTasks_areFoundByTheirPayloadAndRunAgain(t *testing.T) {
	t.Parallel()
	client := connect(t)
	_, err := client.Queues().Create(within(t), "q", switchyard.QueueConfig{KeepCompleted: time.Hour})
	require.NoError(t, err)
	work(t, client, doubling(), switchyard.WorkerOptions{})
	for _, keep := range []time.Duration{0, switchyard.DoNotKeep} {
		task, err := switchyard.NewTask("double", 123)
		require.NoError(t, err)
		task.KeepCompleted = keep
		_, err = client.AddAndAwait(within(t), "q", task)
		require.NoError(t, err)
	}
	page, err := client.TaskPage(within(t), "q", switchyard.TaskFilter{States: []switchyard.TaskState{switchyard.TaskCompleted}, PayloadContains: "23"},
		switchyard.ListOptions{Payloads: true})
	require.NoError(t, err)
	require.Len(t, page.Tasks, 1)
	assert.Equal(t, switchyard.FormatJSON, page.Tasks[0].Format)
	again, err := client.Rerun(within(t), "q", page.Tasks[0].ID)
	require.NoError(t, err)
	got, err := switchyard.AwaitResult[int](within(t), client, again.Ref())
	require.NoError(t, err)
	assert.Equal(t, 246, got)
}

func TestProgress_reachesTheCallerAndACheckpointTheNextAttempt(t *testing.T) {
	t.Parallel()
	plain := connect(t)
	client, calls := counted(t, plain)
	seen := make(chan switchyard.Progress, 100)
	mux := switchyard.NewMux()
	switchyard.HandleResult(mux, "k", func(ctx context.Context, job *switchyard.Job, _ int) (int, error) {
		assert.Equal(t, switchyard.FormatJSON, job.Format)
		if row, err := switchyard.LoadCheckpoint[int](job); err != nil || job.Attempt > 1 {
			return row, err
		}
		for i := range 1001 {
			job.SetProgress(float64(i)/2000, "half")
		}
		for p := range seen {
			if p.Fraction == 0.5 && p.Text == "half" {
				break
			}
		}
		assert.ErrorIs(t, job.SetCheckpoint(ctx, switchyard.BytesValue(make([]byte, 65<<10))), switchyard.ErrCheckpointTooLarge)
		assert.NoError(t, switchyard.SaveCheckpoint(ctx, job, 500))
		return 0, switchyard.RetryAfter(0, errors.New("interrupted"))
	})
	work(t, client, mux, switchyard.WorkerOptions{Logger: silent})
	got, err := switchyard.AddAndAwaitJSON[int](within(t), plain, "q", "k", 0, switchyard.OnProgress(func(_ switchyard.TaskRef, p switchyard.Progress) { seen <- p }))
	close(seen)
	require.NoError(t, err)
	assert.Equal(t, 500, got)
	made, _ := calls.of("ReportProgress")
	assert.Less(t, made, 100)
}
