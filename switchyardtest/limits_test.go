package switchyardtest_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/steps"
	"github.com/switchyard-dev/switchyard/switchyardtest"
)

// daily has rates that let a sixtieth of their amounts through at once, and gain next to nothing during a test.
var daily = switchyard.LimitConfig{Rates: []switchyard.Rate{{Name: "requests", Amount: 6000, Per: day}, {Name: "tokens", Amount: 600_000, Per: day}}}

// startLimited returns a server whose queue "q" uses the limit "provider".
func startLimited(t *testing.T, config switchyard.LimitConfig) *switchyardtest.Server {
	t.Helper()
	yard := switchyardtest.Start(t)
	_, err := yard.Client.Limits().Put(t.Context(), "provider", config)
	require.NoError(t, err)
	_, err = yard.Client.Queues().Create(t.Context(), "q", switchyard.QueueConfig{Limit: "provider"})
	require.NoError(t, err)
	return yard
}

func providerOf(t *testing.T, yard *switchyardtest.Server) switchyard.LimitInfo {
	t.Helper()
	limit, err := yard.Client.Limits().Get(t.Context(), "provider")
	require.NoError(t, err)
	return limit
}

// workUntilEnded runs a real worker on the queue "q" until the tasks have ended.
func workUntilEnded(t *testing.T, yard *switchyardtest.Server, handler switchyard.Handler, opts switchyard.WorkerOptions, tasks ...switchyard.AddResult) {
	t.Helper()
	ctx, stop := context.WithTimeout(t.Context(), time.Minute)
	var worker sync.WaitGroup
	defer worker.Wait()
	defer stop()
	worker.Go(func() { assert.NoError(t, switchyard.NewWorker(yard.Client, "q", handler, opts).Run(ctx)) })
	_, err := yard.Client.AwaitAll(ctx, switchyard.Refs(tasks...))
	require.NoError(t, err)
}

func TestLimits_areManagedByName(t *testing.T) {
	config := switchyard.LimitConfig{Rates: daily.Rates, Concurrency: switchyard.Limit(0), Breaker: true}
	yard := startLimited(t, config)
	limits := yard.Client.Limits()
	got := providerOf(t, yard)
	require.Equal(t, config, got.Config)
	require.Equal(t, []string{"q"}, got.Queues)
	require.Equal(t, switchyard.BreakerPassing, got.Breaker)
	var names []string
	for limit, err := range limits.List(t.Context()) {
		require.NoError(t, err)
		names = append(names, limit.Name)
	}
	require.Equal(t, []string{"provider"}, names)

	task := add(t, yard, "q", switchyard.Task{Kind: "k", Cost: switchyard.Cost{"tokens": 2.5, "requests": 0}})
	info, err := yard.Client.Get(t.Context(), "q", task.ID)
	require.NoError(t, err)
	require.Equal(t, switchyard.Cost{"tokens": 2.5, "requests": 0}, info.Cost)
	for _, cost := range []switchyard.Cost{{"token": 1}, {"tokens": 1e6}, {"tokens": -1}, {"\xff": 1}} {
		_, err = yard.Client.Add(t.Context(), "q", switchyard.Task{Kind: "k", Cost: cost})
		require.ErrorIs(t, err, switchyard.ErrInvalidCost)
	}

	require.ErrorIs(t, limits.Delete(t.Context(), "provider", false), switchyard.ErrLimitInUse)
	require.NoError(t, limits.Delete(t.Context(), "provider", true))
	_, err = limits.Get(t.Context(), "provider")
	require.ErrorIs(t, err, switchyard.ErrLimitNotFound)
}

func TestDrain_runsWhatALimitAllowsAndCanSkipItsWaits(t *testing.T) {
	yard := startLimited(t, switchyard.LimitConfig{Rates: []switchyard.Rate{{Name: "tokens", Amount: 600_000, Per: time.Hour}}})
	for _, tokens := range []float64{10, 10, 10, 200_000} {
		add(t, yard, "q", switchyard.Task{Kind: "k", Cost: switchyard.Cost{"tokens": tokens}})
	}
	require.Len(t, yard.Drain(t, returning(nil)), 3)
	require.Len(t, yard.Drain(t, returning(nil), switchyardtest.SkipWaits()), 1)
}

func TestExplain_namesTheLimitAndItsUsers(t *testing.T) {
	yard := startLimited(t, daily)
	add(t, yard, "q", switchyard.Task{Kind: "k", FairnessKey: "big", Cost: switchyard.Cost{"tokens": 5000}})
	require.Len(t, yard.Drain(t, returning(nil)), 1)
	dear := add(t, yard, "q", switchyard.Task{Kind: "k", FairnessKey: "big", Cost: switchyard.Cost{"tokens": 200_000}})
	go switchyard.NewWorker(yard.Client, "q", returning(nil), switchyard.WorkerOptions{}).Run(t.Context())

	var why switchyard.WaitReason
	await.True(t, "the task waits for the limit", func() bool {
		explained, err := yard.Client.Explain(t.Context(), "q", dear.ID)
		require.NoError(t, err)
		if len(explained.Reasons) > 0 {
			why = explained.Reasons[0]
		}
		return len(why.LimitUsers) > 0
	})
	require.Equal(t, "provider", why.Limit)
	require.Equal(t, "big", why.LimitUsers[0].FairnessKey)
}

func TestCorrectCost_changesWhatTheLimitHasCounted(t *testing.T) {
	yard := startLimited(t, daily)
	add(t, yard, "q", switchyard.Task{Kind: "k", Cost: switchyard.Cost{"tokens": 2000}})
	yard.Drain(t, switchyard.HandlerFunc(func(ctx context.Context, job *switchyard.Job) error {
		return errors.Join(job.CorrectCost(ctx, switchyard.Cost{"tokens": 1200}), job.TakeCost(ctx, switchyard.Cost{"tokens": 30}))
	})).RequireCompleted(t)
	require.Eventually(t, func() bool { return providerOf(t, yard).Rates[1].Used == 1230 }, time.Minute, 5*time.Millisecond)
}

func TestTakeCost_aLongWaitCostsNoAttemptWhateverTheHandlerReturns(t *testing.T) {
	type body = func(ctx context.Context, take func(context.Context) error) error
	inStep := func(outcome func(error) error) body {
		return func(ctx context.Context, take func(context.Context) error) error {
			return steps.DoWith(ctx, "call", steps.Options{MaxAttempts: 1}, func(ctx context.Context) error { return outcome(take(ctx)) })
		}
	}
	for name, handle := range map[string]body{
		"returned":            func(ctx context.Context, take func(context.Context) error) error { return take(ctx) },
		"flattened":           func(ctx context.Context, take func(context.Context) error) error { return flatten(take(ctx)) },
		"returned by a step":  inStep(func(err error) error { return err }),
		"flattened by a step": inStep(flatten),
		"swallowed by a step": inStep(func(error) error { return nil }),
		"swallowed": func(ctx context.Context, take func(context.Context) error) error {
			_ = take(ctx)
			return nil
		},
		"swallowed before a step": func(ctx context.Context, take func(context.Context) error) error {
			taken := take(ctx)
			return steps.Do(ctx, "after", func(context.Context) error {
				assert.NoError(t, taken)
				return nil
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			yard := startLimited(t, daily)
			add(t, yard, "q", switchyard.Task{Kind: "k", MaxAttempts: 1})
			var answers []error
			handler := switchyard.HandlerFunc(func(ctx context.Context, job *switchyard.Job) error {
				return handle(ctx, func(ctx context.Context) error {
					err := job.TakeCost(ctx, switchyard.Cost{"tokens": 100_000})
					answers = append(answers, err)
					return err
				})
			})
			runs := yard.Drain(t, handler)
			_, err := yard.Client.Limits().Put(t.Context(), "provider", switchyard.LimitConfig{Rates: []switchyard.Rate{daily.Rates[0], {Name: "tokens", Amount: 1e12, Per: day}}})
			require.NoError(t, err)
			runs = append(runs, yard.Drain(t, handler)...)
			require.Equal(t, []error{switchyard.ErrWaitForLimit, nil}, answers, runs)
			require.Equal(t, switchyardtest.Released, runs[0].Outcome)
			runs[1:].RequireCompleted(t)
		})
	}
}

func flatten(err error) error {
	if err == nil {
		return nil
	}
	return errors.New(err.Error())
}

func TestCosts_warnOnceInAQueueWithoutALimit(t *testing.T) {
	yard := switchyardtest.Start(t)
	var log strings.Builder
	handler := switchyard.HandlerFunc(func(ctx context.Context, job *switchyard.Job) error {
		return errors.Join(job.TakeCost(ctx, nil), job.TakeCost(ctx, nil), job.CorrectCost(ctx, switchyard.Cost{"tokens": 1}))
	})
	task := add(t, yard, "q", switchyard.Task{Kind: "k", MaxAttempts: 1})
	workUntilEnded(t, yard, handler, switchyard.WorkerOptions{Logger: slog.New(slog.NewTextHandler(&log, nil))}, task)
	require.Equal(t, 1, strings.Count(log.String(), "the queue has no limit"), log.String())
	require.NoError(t, handler.HandleTask(t.Context(), &switchyard.Job{}), "a job that a test has made")
}

func TestHoldLimit_holdsTheOtherQueuesUntilItIsResumed(t *testing.T) {
	yard := startLimited(t, daily)
	_, err := yard.Client.Queues().Create(t.Context(), "other", switchyard.QueueConfig{Limit: "provider"})
	require.NoError(t, err)
	add(t, yard, "q", switchyard.Task{Kind: "k"})
	yard.Drain(t, returning(switchyard.HoldLimit(time.Hour)))[0].RequireSnoozed(t, time.Hour)
	require.NotZero(t, providerOf(t, yard).HeldUntil)
	add(t, yard, "other", switchyard.Task{Kind: "k"})
	require.Empty(t, yard.Drain(t, returning(nil)))

	resumed, err := yard.Client.Limits().Resume(t.Context(), "provider")
	require.NoError(t, err)
	require.Zero(t, resumed.HeldUntil)
	yard.Drain(t, returning(nil)).RequireCompleted(t)
}

// calls notes the sizes of the calls of a batch handler.
type calls struct {
	mu    sync.Mutex
	sizes []int
}

func (c *calls) handler(opts switchyard.BatchOptions) switchyard.Handler {
	return switchyard.BatchHandler(opts, func(_ context.Context, items []*switchyard.BatchItem) error {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.sizes = append(c.sizes, len(items))
		return nil
	})
}

func addChunks(t *testing.T, yard *switchyardtest.Server, n int) (added []switchyard.AddResult) {
	t.Helper()
	tasks := make([]switchyard.Task, n)
	for i := range tasks {
		tasks[i] = switchyard.Task{Kind: "embed", Payload: fmt.Append(nil, i), Key: "same", Timeout: time.Duration(i%2) * time.Hour, Cost: switchyard.Cost{"tokens": 10}}
	}
	added, err := yard.Client.AddMany(t.Context(), "q", tasks)
	require.NoError(t, err)
	return added
}

func TestOneRequest_eachBatchOfTheServerIsOneCall(t *testing.T) {
	yard := startLimited(t, daily)
	var c calls
	mux := switchyard.NewMux()
	mux.Handle("embed", c.handler(switchyard.BatchOptions{Size: 10, Wait: time.Hour, OneRequest: true}))
	// The others must not wait for a task that never reaches the handler.
	mux.Use(func(next switchyard.Handler) switchyard.Handler {
		return switchyard.HandlerFunc(func(ctx context.Context, job *switchyard.Job) error {
			if string(job.Payload) == "9" {
				return nil
			}
			return next.HandleTask(ctx, job)
		})
	})
	workUntilEnded(t, yard, mux, switchyard.WorkerOptions{Concurrency: 1, TasksPerKey: 5}, addChunks(t, yard, 25)...)
	require.ElementsMatch(t, []int{9, 10, 5}, c.sizes)
	require.EqualValues(t, 3, providerOf(t, yard).Rates[0].Used)
}

func TestOneRequest_aCallThatMiddlewareSplitsOffTakesItsOwnCost(t *testing.T) {
	yard := startLimited(t, daily)
	var c calls
	var first atomic.Bool
	firstDone := make(chan struct{})
	oneAhead := func(next switchyard.Handler) switchyard.Handler {
		return switchyard.HandlerFunc(func(ctx context.Context, job *switchyard.Job) error {
			if first.CompareAndSwap(false, true) {
				defer close(firstDone)
			} else {
				<-firstDone
			}
			return next.HandleTask(ctx, job)
		})
	}
	opts := switchyard.WorkerOptions{Concurrency: 8, Kinds: []string{"embed"}, Middleware: []switchyard.Middleware{oneAhead}}
	workUntilEnded(t, yard, c.handler(switchyard.BatchOptions{OneRequest: true}), opts, addChunks(t, yard, 4)...)
	require.Equal(t, []int{1, 3}, c.sizes)
	require.EqualValues(t, 2, providerOf(t, yard).Rates[0].Used)
}

func TestOneRequest_aWorkerWithoutKindsLearnsThem(t *testing.T) {
	yard := startLimited(t, daily)
	var c calls
	handler := c.handler(switchyard.BatchOptions{Size: 10, Wait: time.Millisecond, OneRequest: true})
	workUntilEnded(t, yard, handler, switchyard.WorkerOptions{Concurrency: 1, Polls: 1, Prefetch: -1}, addChunks(t, yard, 40)...)
	require.Equal(t, 10, slices.Max(c.sizes))
	require.Less(t, providerOf(t, yard).Rates[0].Used, 20.0)
}

func TestOneRequest_excludesRetrySingly(t *testing.T) {
	require.Panics(t, func() { new(calls).handler(switchyard.BatchOptions{OneRequest: true, RetrySingly: true}) })
}

func TestExplain_namesTheLimitForWhichATaskWaits(t *testing.T) {
	yard := startLimited(t, switchyard.LimitConfig{Concurrency: new(0)})
	added, err := yard.Client.Add(t.Context(), "q", switchyard.Task{Kind: "call"})
	require.NoError(t, err)
	explained, err := yard.Client.Explain(t.Context(), "q", added.ID)
	require.NoError(t, err)
	require.True(t, slices.ContainsFunc(explained.Reasons, func(r switchyard.WaitReason) bool { return r.Limit == "provider" }), "%+v", explained)
}
