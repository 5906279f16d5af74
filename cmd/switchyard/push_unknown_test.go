//go:build unix

package main

import (
	"fmt"
	"net/http"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/server"
	"github.com/switchyard-dev/switchyard/switchyardtest"
)

func TestPush_anUnknownOutcomeKeepsTheKeyButNotTheSlot(t *testing.T) {
	for _, c := range []struct{ kind, tasksPerKey string }{{"504", "1"}, {"504", "5"}, {"broken", "1"}, {"hang", "1"}} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			s := switchyardtest.Start(t)
			_, err := s.Client.Queues().Create(t.Context(), "q", switchyard.QueueConfig{Ordered: true})
			require.NoError(t, err)
			r := pushRig{t: t, client: s.Client}
			first := r.add(switchyard.Task{Kind: c.kind, Key: "k"})
			second := r.add(switchyard.Task{Kind: "text", Key: "k"})
			url, requests := countPushes(t)
			r = startPushAt(t, s, url, "--concurrency", "1", "--tasks-per-key", c.tasksPerKey)
			await.True(t, "the request has arrived", func() bool { return requests.Load() == 1 })
			if c.kind == "hang" {
				_, err = r.client.Cancel(t.Context(), "q", first)
				require.NoError(t, err)
			}
			r.says("may still be running")
			r.reaches(r.add(switchyard.Task{Kind: "text", Key: "other"}), switchyard.TaskCompleted)
			if c.kind == "hang" {
				require.NoError(t, r.worker.Signal(syscall.SIGTERM))
				_, err = r.worker.Wait()
				require.NoError(t, err)
				s.Advance(t, 2*time.Minute)
				r.reaches(second, switchyard.TaskHeld)
				s.Advance(t, 5*time.Minute)
				r.reaches(second, switchyard.TaskReady)
			} else {
				r.reaches(first, switchyard.TaskLeased)
			}
			assert.EqualValues(t, 2, requests.Load())
		})
	}
}

func countPushes(t *testing.T) (url string, requests *atomic.Int64) {
	requests = new(atomic.Int64)
	return servePush(t, func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		pushApp(w, r)
	}), requests
}

func TestPush_anUnknownOutcomeFailsAtTheTimeLimit(t *testing.T) {
	r := startPush(t, servePush(t, pushApp), "--task-timeout", "2s")
	assert.Equal(t, "HTTP 504 Gateway Timeout", r.reaches(r.add(switchyard.Task{Kind: "504"}), switchyard.TaskDead).LastError)
}

func TestPush_theLeaseOutlastsTheWorker(t *testing.T) {
	for name, c := range map[string]struct {
		task   switchyard.Task
		signal syscall.Signal
		flags  []string
		limit  time.Duration
	}{
		"killed":              {switchyard.Task{Kind: "hang"}, syscall.SIGKILL, nil, 5 * time.Minute},
		"killed in long task": {switchyard.Task{Kind: "hang", Timeout: time.Hour}, syscall.SIGKILL, nil, time.Hour},
		"stopped":             {switchyard.Task{Kind: "hang"}, syscall.SIGTERM, []string{"--stop-timeout=0s", "--lease-time=9s"}, 5 * time.Minute},
		"stopped after 504":   {switchyard.Task{Kind: "504"}, syscall.SIGTERM, []string{"--stop-timeout=1h"}, 5 * time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			url, requests := countPushes(t)
			r := startPush(t, url, c.flags...)
			end := r.server.Now().Add(c.limit - time.Second)
			id := r.add(c.task)
			covered := func() bool { return r.reaches(id, switchyard.TaskLeased).LeaseDeadline.After(end) }
			await.True(t, "the request has arrived", func() bool { return requests.Load() == 1 })
			if c.task.Timeout > 0 {
				await.True(t, "the lease is lengthened", covered)
			}
			require.NoError(t, r.worker.Signal(c.signal))
			_, err := r.worker.Wait()
			require.NoError(t, err)
			assert.True(t, covered())
			r.server.Advance(t, c.limit+time.Minute)
			r.reaches(id, switchyard.TaskDead)
		})
	}
}

func TestPush_keepsToTheServersLongestLease(t *testing.T) {
	s := switchyardtest.Start(t, switchyardtest.WithConfig(func(c *server.Config) { c.Limits.MaxLeaseTime = time.Minute }))
	r := startPushAt(t, s, servePush(t, pushApp))
	r.reaches(r.add(switchyard.Task{Kind: "text"}), switchyard.TaskCompleted)
	r.says("limits leases to 1m")
}
