package matching

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

func tasksOfKind(kind string, n int) (tasks []*v1.TaskSpec) {
	for i := range n {
		tasks = append(tasks, &v1.TaskSpec{Id: spec("").Id, Kind: kind, FairnessKey: fmt.Sprint("tenant", i%2)})
	}
	return tasks
}

// workOnKind runs a worker that takes one kind from queue q, and counts what it completes.
func (f *fixture) workOnKind(kind string) (done *atomic.Int32, stop func()) {
	done = &atomic.Int32{}
	ctx, cancel := context.WithCancel(f.ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		for ctx.Err() == nil {
			req := pollRequest("q", 2, time.Minute)
			req.Identity, req.Kinds, req.OnlyKinds = kind, []string{kind}, true
			resp, err := f.PollTasks(ctx, req)
			if ctx.Err() != nil || !assert.NoError(f, err) {
				return
			}
			for _, task := range resp.GetTasks() {
				assert.Equal(f, kind, task.GetKind())
				assert.EqualValues(f, 1, task.GetAttempt())
				f.complete("q", task)
				done.Add(1)
			}
		}
	})
	return done, func() { cancel(); wg.Wait() }
}

func TestOnlyKinds_reachTheirWorkersOnOtherNodes(t *testing.T) {
	_, fs := newCluster(t, 3, func(id routing.Partition) int { return int(id.Number) % 3 }, nil)
	fs[0].makeQueue("q", 6)
	for n := range int32(6) {
		fs[n%3].addTo("q", n, append(tasksOfKind("new", 3), tasksOfKind("old", 3)...)...)
	}
	for i, kind := range []string{"old", "new"} {
		done, stop := fs[i].workOnKind(kind)
		defer stop()
		await.True(t, "all tasks of the kind are done", func() bool { return done.Load() == 18 })
		require.EqualValues(t, 18-18*i, fs[2].describe("q").GetCounts().GetReady())
	}
}

func TestOnlyKinds_refusedTasksKeepNoShareOfALimit(t *testing.T) {
	for name, config := range map[string]*v1.QueueConfig{
		"rate":         {RateLimit: new(1.0)},
		"rate of keys": {KeyRateLimit: new(1.0)},
		"concurrency":  {Concurrency: new(int32(1))},
		"all three":    {RateLimit: new(1.0), KeyRateLimit: new(1.0), Concurrency: new(int32(1))},
	} {
		t.Run(name, func(t *testing.T) {
			config.Partitions = 4
			toExplain(t, config, func(f *fixture) {
				for n := range int32(4) {
					f.addTo("q", n, tasksOfKind("new", 4)...)
				}
				f.addTo("q", 2, tasksOfKind("old", 16)...)
				for _, kind := range []string{"old", "new"} {
					done, stop := f.workOnKind(kind)
					defer stop()
					// The limits allow 16 tasks in 16 s. At first, the partitions also have to learn what is refused.
					time.Sleep(map[string]time.Duration{"old": time.Minute, "new": 25 * time.Second}[kind])
					require.EqualValues(f, 16, done.Load(), kind)
				}
			})
		})
	}
}

func TestOnlyKinds_applyToStickyQueues(t *testing.T) {
	f := newFixture(t, newStore(t, ""), nil)
	f.makeQueue("q", 2)
	poll := func(kind string) []*v1.LeasedTask {
		req := stickyPoll("q", "w", 0)
		req.Kinds, req.OnlyKinds = []string{kind}, true
		resp, err := f.PollTasks(f.ctx, req)
		require.NoError(t, err)
		return resp.GetTasks()
	}
	require.Empty(t, poll("old"))
	require.NoError(t, f.addSticky("q", "w", append(tasksOfKind("new", 2), tasksOfKind("old", 1)...)...))
	require.Len(t, poll("old"), 1)
	require.Empty(t, poll("old"))
	require.Len(t, poll("new"), 2)
}

func TestExplain_namesTheKindThatNoWorkerTakes(t *testing.T) {
	for name, config := range map[string]*v1.QueueConfig{"one partition": {Partitions: 1}, "several, with a limit": {Partitions: 4, RateLimit: new(50.0)}} {
		t.Run(name, func(t *testing.T) {
			toExplain(t, config, func(f *fixture) {
				refused := f.add("q", tasksOfKind("new", 8)...)
				f.add("q", tasksOfKind("old", 8)...)
				_, stop := f.workOnKind("old")
				defer stop()
				time.Sleep(3*time.Minute + 1500*time.Millisecond) // At a full minute, the worker is between two polls.
				e := f.explainQueue("q")
				require.Equal(f, v1.QueueExplanation_CAUSE_NO_WORKER_OF_KIND, e.GetCause(), "%v", e)
				require.Equal(f, `no worker has a handler for kind "new" (8 tasks waiting)`, e.GetSummary())
				require.True(f, e.GetWorkers().GetMoreWouldNotHelp())
				require.Equal(f, v1.WaitCause_WAIT_CAUSE_NO_WORKER_OF_KIND, f.explain(refused[0].GetId(), nil).GetStart().GetNeverBecause())

				// A worker that is busy with one of the tasks will take the others too.
				req := pollRequest("q", 1, time.Minute)
				req.Identity, req.Kinds, req.OnlyKinds = "busy", []string{"new"}, true
				resp, err := f.PollTasks(f.ctx, req)
				require.NoError(f, err)
				require.Len(f, resp.GetTasks(), 1)
				time.Sleep(8 * time.Second)
				require.NotContains(f, f.explainQueue("q").GetSummary(), "handler")
			})
		})
	}
}

// withUnhandled runs a test in virtual time on three nodes, where queue q has five partitions. want lets some minutes pass,
// and requires a value of the metric from the second one on.
func withUnhandled(t *testing.T, test func(f *fixture, want func(tasks, minutes int))) {
	inBubble(t, func(t *testing.T) {
		var regs []*prometheus.Registry
		_, fs := newCluster(t, 3, func(id routing.Partition) int { return int(id.Number) % 3 }, func(o *Options) {
			regs = append(regs, prometheus.NewRegistry())
			o.Registerer = regs[len(regs)-1]
		})
		f := fs[1]
		f.ctx = t.Context()
		f.makeQueue("q", 5)
		test(f, func(tasks, minutes int) {
			for i := range 4 * minutes {
				time.Sleep(15 * time.Second)
				if i >= 4 {
					require.EqualValues(t, tasks, values(t, regs[0])["unhandled_tasks q"], "after %d s", 15*(i+1))
				}
			}
		})
	})
}

// stayBusyWith has a worker take one task of a kind, and show life without ever polling again.
func (f *fixture) stayBusyWith(kind string) (stop func()) {
	req := pollRequest("q", 1, time.Minute)
	req.Identity = "busy with " + kind
	req.Kinds = []string{kind}
	req.OnlyKinds = true
	req.LeaseTime = durationpb.New(time.Minute)
	resp, err := f.PollTasks(f.ctx, req)
	require.NoError(f, err)
	require.Len(f, resp.GetTasks(), 1)
	stopped := make(chan struct{})
	go func() {
		for {
			select {
			case stopped <- struct{}{}:
				return
			case <-time.After(10 * time.Second):
				f.showLife(resp.GetTasks()[0])
			}
		}
	}()
	return func() { <-stopped }
}

func TestUnhandledTasks_areCountedUntilAWorkerOfTheirKindComes(t *testing.T) {
	withUnhandled(t, func(f *fixture, want func(tasks, minutes int)) {
		f.addTo("q", 1, tasksOfKind("new", 3)...)
		want(0, 2)
		_, stop := f.workOnKind("old")
		defer stop()
		want(3, 20)
		defer f.stayBusyWith("new")()
		want(0, 10)
	})
}

func TestUnhandledTasks_areCountedWhileAllWorkersAreBusy(t *testing.T) {
	withUnhandled(t, func(f *fixture, want func(tasks, minutes int)) {
		f.addTo("q", 4, tasksOfKind("old", 1)...) // Only this partition is kept in memory by a lease.
		defer f.stayBusyWith("old")()
		f.addTo("q", 1, append(tasksOfKind("old", 5), tasksOfKind("new", 3)...)...)
		want(3, 20)
		require.Contains(f, f.explainQueue("q").GetSummary(), `no worker has a handler for kind "new"`)
	})
}

func TestOnlyKinds_ofSimultaneousPollsAllCountForTheirWorker(t *testing.T) {
	withEnds(t, &v1.QueueConfig{Partitions: 1}, func(f *fixture) {
		var polls sync.WaitGroup
		kindsAfter := func(kinds ...string) []string {
			for _, kind := range kinds {
				req := pollRequest("q", 1, 50*time.Second)
				req.Kinds = []string{kind}
				req.OnlyKinds = true
				polls.Go(func() { _, _ = f.PollTasks(f.ctx, req) })
			}
			polls.Wait()
			return f.describe("q").GetPollers()[0].GetKinds()
		}
		require.Equal(f, []string{"a", "b"}, kindsAfter("b", "a"))
		require.Equal(f, []string{"a", "b"}, kindsAfter("a"))
		kindsAfter("a")
		require.Equal(f, []string{"a"}, kindsAfter("a"))
	})
}
