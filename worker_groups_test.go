package switchyard

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/bubble"
)

func TestWorker_aGroupRunsInOrderUntilATaskDoesNotSucceed(t *testing.T) {
	for name, c := range map[string]struct {
		second func(stop func()) error
		want   string // state and attempts of each task
	}{
		"success": {func(func()) error { return nil }, "[completed/1 completed/1 completed/1]"},
		"failure": {func(func()) error { return RetryAfter(time.Hour, errors.New("no")) }, "[completed/1 retrying/1 ready/0]"},
		"Goexit":  {func(func()) error { runtime.Goexit(); return nil }, "[completed/1 retrying/1 ready/0]"},
		"snooze":  {func(func()) error { return fmt.Errorf("busy: %w", Snooze(time.Hour)) }, "[completed/1 delayed/0 ready/0]"},
		"stop":    {func(stop func()) error { stop(); time.Sleep(time.Millisecond); return nil }, "[completed/1 completed/1 ready/0]"},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				const lease = 100 * time.Millisecond
				client := dialFake(t, startFakeInMemory(t))
				ids := addTasks(t, client, 3, func(task *Task) { task.Key = "ann" })
				ctx, stop := context.WithTimeout(t.Context(), 8*lease)
				defer stop()
				ran := 0
				w := NewWorker(client, "q", HandlerFunc(func(ctx context.Context, job *Job) error {
					assert.Equal(t, ids[ran], job.ID)
					// The fake server knows no groups, and would deliver the released task.
					_, err := client.Queues().Pause(ctx, "q")
					assert.NoError(t, err)
					time.Sleep(2 * lease) // All leases of the group have to be extended.
					ran++
					if ran == 2 {
						return c.second(stop)
					}
					return nil
				}), WorkerOptions{Concurrency: 2, Polls: 1, TasksPerKey: 3, LeaseTime: lease, Logger: quiet()})
				require.NoError(t, w.Run(ctx))
				var got []string
				for _, id := range ids {
					info := state(t, client, id)
					got = append(got, fmt.Sprintf("%v/%d", info.State, info.Attempt))
				}
				require.Equal(t, c.want, fmt.Sprint(got))
			})
		})
	}
}

func TestWorker_eachSnoozeHasItsOwnDelay(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		client, start := dialFake(t, startFakeInMemory(t)), time.Now()
		addTasks(t, client, 10)
		w := startWorker(t, client, HandlerFunc(func(_ context.Context, job *Job) error {
			delay := time.Duration(1+job.Payload[0]%3) * 100 * time.Millisecond
			if time.Since(start) == 0 {
				return Snooze(delay)
			}
			assert.Equal(t, delay, time.Since(start).Truncate(100*time.Millisecond))
			assert.Equal(t, 1, job.Attempt)
			return nil
		}), WorkerOptions{Concurrency: 20})
		time.Sleep(400 * time.Millisecond)
		require.NoError(t, w.end())
		require.EqualValues(t, 10, w.Stats().Completed)
	})
}
