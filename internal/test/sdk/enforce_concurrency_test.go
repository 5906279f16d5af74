package sdk_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard"
)

// hangingHandler ignores its context until proceed is called.
type hangingHandler struct {
	started atomic.Int64
	gate    chan struct{}
	proceed func()
}

func newHangingHandler() *hangingHandler {
	gate := make(chan struct{})
	return &hangingHandler{gate: gate, proceed: sync.OnceFunc(func() { close(gate) })}
}

func (h *hangingHandler) HandleTask(context.Context, *switchyard.Job) error {
	h.started.Add(1)
	<-h.gate
	return nil
}

func inBatches(h switchyard.Handler) switchyard.Handler {
	return switchyard.BatchHandler(switchyard.BatchOptions{Size: 1}, func(ctx context.Context, items []*switchyard.BatchItem) error {
		return h.HandleTask(ctx, items[0].Job)
	})
}

func oneSlot() switchyard.WorkerOptions {
	return switchyard.WorkerOptions{Concurrency: 1, EnforceConcurrency: true, Logger: silent}
}

func TestEnforceConcurrency_aHangingHandlerKeepsItsSlotUntilItReturns(t *testing.T) {
	for name, c := range map[string]struct {
		prefetch         int
		batch, cancelled bool
		moreQueues       []switchyard.WorkerQueue
	}{
		"timeout":        {},
		"cancellation":   {cancelled: true},
		"prefetch":       {prefetch: 4},
		"batch":          {batch: true},
		"several queues": {moreQueues: []switchyard.WorkerQueue{{Name: "other"}}},
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T, client *switchyard.Client) {
				h := newHangingHandler()
				defer h.proceed()
				var handler switchyard.Handler = h
				if c.batch {
					handler = inBatches(h)
				}
				task := switchyard.Task{Kind: "k", MaxAttempts: 1}
				if !c.cancelled {
					task.Timeout = time.Second
				}
				first := add(t, client, "q", 1, task)[0]
				opts := oneSlot()
				opts.Prefetch = c.prefetch
				queues := append([]switchyard.WorkerQueue{{Name: "q"}}, c.moreQueues...)
				w := run(t, switchyard.NewMultiWorker(client, queues, handler, opts))
				time.Sleep(time.Second / 2)
				require.NoError(t, w.Alive())
				if c.cancelled {
					_, err := client.Cancel(within(t), "q", first.ID)
					require.NoError(t, err)
				}
				var others []switchyard.TaskRef
				for _, queue := range queues {
					others = append(others, add(t, client, queue.Name, 2, task)...)
					others = append(others, add(t, client, queue.Name, 2, switchyard.Task{Kind: "k", MaxAttempts: 1})...)
				}

				time.Sleep(time.Minute)
				assert.EqualValues(t, 1, h.started.Load())
				assert.ErrorContains(t, w.Alive(), "EnforceConcurrency")
				assert.Equal(t, w.Stats().Fetched-1, w.Stats().Released)

				h.proceed()
				_, err := client.AwaitAll(within(t), others)
				assert.NoError(t, err)
				assert.NoError(t, w.Alive())
			})
		})
	}
}

func TestEnforceConcurrency_leavesASubtaskToAnotherWorker(t *testing.T) {
	for _, batch := range []bool{false, true} {
		inVirtualTime(t, func(t *testing.T, client *switchyard.Client) {
			var handler switchyard.Handler = switchyard.HandlerFunc(func(ctx context.Context, _ *switchyard.Job) error {
				_, err := switchyard.AddAndAwaitJSON[int](ctx, client, "q", "double", 1)
				return err
			})
			if batch {
				handler = inBatches(handler)
			}
			mux := doubling()
			mux.Handle("parent", handler)
			parent := add(t, client, "q", 1, switchyard.Task{Kind: "parent", MaxAttempts: 1})[0]
			w, _ := work(t, client, mux, oneSlot())
			time.Sleep(10 * time.Second)
			assert.Zero(t, w.Stats().Completed)
			assert.Error(t, w.Alive())

			work(t, client, doubling(), oneSlot())
			_, err := client.Await(within(t), parent)
			assert.NoError(t, err)
			time.Sleep(time.Second)
			assert.NoError(t, w.Alive())
		})
	}
}

func TestEnforceConcurrency_aSlowHandlerIsNotStuck(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, client *switchyard.Client) {
		h := newHangingHandler()
		defer h.proceed()
		add(t, client, "q", 1, switchyard.Task{Kind: "k"})
		w, _ := work(t, client, h, oneSlot())
		time.Sleep(time.Minute)
		assert.NoError(t, w.Alive())
	})
}

func TestEnforceConcurrency_releasesTheTasksOfAKeyBehindAHangingOne(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, client *switchyard.Client) {
		_, err := client.Queues().Create(within(t), "q", switchyard.QueueConfig{Ordered: true})
		require.NoError(t, err)
		h := newHangingHandler()
		defer h.proceed()
		refs := add(t, client, "q", 3, switchyard.Task{Kind: "k", Key: "a", Timeout: 10 * time.Second, MaxAttempts: 1})
		opts := oneSlot()
		opts.Concurrency, opts.TasksPerKey = 2, 3
		w, _ := work(t, client, h, opts)
		time.Sleep(5 * time.Second)
		assert.EqualValues(t, 2, w.Stats().Released)
		assert.EqualValues(t, 1, h.started.Load(), "the released tasks stay behind the running one")

		h.proceed()
		_, err = client.AwaitAll(within(t), refs)
		assert.NoError(t, err)
		assert.EqualValues(t, 3, h.started.Load())
	})
}
