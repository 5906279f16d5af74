package matching_test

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
	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

func tasksOfKind(kind string, n int) (tasks []*v1.TaskSpec) {
	for i := range n {
		tasks = append(tasks, &v1.TaskSpec{Id: matchingtest.Spec("").Id, Kind: kind, FairnessKey: fmt.Sprint("tenant", i%2)})
	}
	return tasks
}

// workOnKind runs a worker that takes one kind from queue q, and counts what it completes.
func workOnKind(f *matchingtest.Fixture, kind string) (done *atomic.Int32, stop func()) {
	done = &atomic.Int32{}
	ctx, cancel := context.WithCancel(f.Ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		for ctx.Err() == nil {
			req := matchingtest.PollRequest("q", 2, time.Minute)
			req.Identity, req.Kinds, req.OnlyKinds = kind, []string{kind}, true
			resp, err := f.PollTasks(ctx, req)
			if ctx.Err() != nil || !assert.NoError(f, err) {
				return
			}
			for _, task := range resp.GetTasks() {
				assert.Equal(f, kind, task.GetKind())
				assert.EqualValues(f, 1, task.GetAttempt())
				f.Complete("q", task)
				done.Add(1)
			}
		}
	})
	return done, func() { cancel(); wg.Wait() }
}

func TestOnlyKinds_reachTheirWorkersOnOtherNodes(t *testing.T) {
	_, fs := matchingtest.NewCluster(t, 3, func(id routing.Partition) int { return int(id.Number) % 3 }, nil)
	fs[0].MakeQueue("q", 6)
	for n := range int32(6) {
		fs[n%3].AddTo("q", n, append(tasksOfKind("new", 3), tasksOfKind("old", 3)...)...)
	}
	for i, kind := range []string{"old", "new"} {
		done, stop := workOnKind(fs[i], kind)
		defer stop()
		await.True(t, "all tasks of the kind are done", func() bool { return done.Load() == 18 })
		require.EqualValues(t, 18-18*i, fs[2].Describe("q").GetCounts().GetReady())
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
			matchingtest.ToExplain(t, config, func(f *matchingtest.Fixture) {
				for n := range int32(4) {
					f.AddTo("q", n, tasksOfKind("new", 4)...)
				}
				f.AddTo("q", 2, tasksOfKind("old", 16)...)
				for _, kind := range []string{"old", "new"} {
					done, stop := workOnKind(f, kind)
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
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	f.MakeQueue("q", 2)
	poll := func(kind string) []*v1.LeasedTask {
		req := matchingtest.StickyPoll("q", "w", 0)
		req.Kinds, req.OnlyKinds = []string{kind}, true
		resp, err := f.PollTasks(f.Ctx, req)
		require.NoError(t, err)
		return resp.GetTasks()
	}
	require.Empty(t, poll("old"))
	require.NoError(t, f.AddSticky("q", "w", append(tasksOfKind("new", 2), tasksOfKind("old", 1)...)...))
	require.Len(t, poll("old"), 1)
	require.Empty(t, poll("old"))
	require.Len(t, poll("new"), 2)
}

func TestExplain_namesTheKindThatNoWorkerTakes(t *testing.T) {
	for name, config := range map[string]*v1.QueueConfig{"one partition": {Partitions: 1}, "several, with a limit": {Partitions: 4, RateLimit: new(50.0)}} {
		t.Run(name, func(t *testing.T) {
			matchingtest.ToExplain(t, config, func(f *matchingtest.Fixture) {
				refused := f.Add("q", tasksOfKind("new", 8)...)
				f.Add("q", tasksOfKind("old", 8)...)
				_, stop := workOnKind(f, "old")
				defer stop()
				time.Sleep(3*time.Minute + 1500*time.Millisecond) // At a full minute, the worker is between two polls.
				e := f.QueueExplanation("q")
				require.Equal(f, v1.QueueExplanation_CAUSE_NO_WORKER_OF_KIND, e.GetCause(), "%v", e)
				require.Equal(f, `no worker has a handler for kind "new" (8 tasks waiting)`, e.GetSummary())
				require.True(f, e.GetWorkers().GetMoreWouldNotHelp())
				require.Equal(f, v1.WaitCause_WAIT_CAUSE_NO_WORKER_OF_KIND, f.Explain(refused[0].GetId(), nil).GetStart().GetNeverBecause())

				// A worker that is busy with one of the tasks will take the others too.
				req := matchingtest.PollRequest("q", 1, time.Minute)
				req.Identity, req.Kinds, req.OnlyKinds = "busy", []string{"new"}, true
				resp, err := f.PollTasks(f.Ctx, req)
				require.NoError(f, err)
				require.Len(f, resp.GetTasks(), 1)
				time.Sleep(8 * time.Second)
				require.NotContains(f, f.QueueExplanation("q").GetSummary(), "handler")
			})
		})
	}
}

// withUnhandled runs a test in virtual time on three nodes, where queue q has five partitions. want lets some minutes pass,
// and requires a value of the metric from the second one on.
func withUnhandled(t *testing.T, test func(f *matchingtest.Fixture, want func(tasks, minutes int))) {
	matchingtest.InBubble(t, func(t *testing.T) {
		var regs []*prometheus.Registry
		_, fs := matchingtest.NewCluster(t, 3, func(id routing.Partition) int { return int(id.Number) % 3 }, func(o *matching.Options) {
			regs = append(regs, prometheus.NewRegistry())
			o.Registerer = regs[len(regs)-1]
		})
		f := fs[1]
		f.Ctx = t.Context()
		f.MakeQueue("q", 5)
		test(f, func(tasks, minutes int) {
			for i := range 4 * minutes {
				time.Sleep(15 * time.Second)
				if i >= 4 {
					require.EqualValues(t, tasks, matchingtest.MetricValues(t, regs[0])["unhandled_tasks q"], "after %d s", 15*(i+1))
				}
			}
		})
	})
}

// stayBusyWith has a worker take one task of a kind, and show life without ever polling again.
func stayBusyWith(f *matchingtest.Fixture, kind string) (stop func()) {
	req := matchingtest.PollRequest("q", 1, time.Minute)
	req.Identity = "busy with " + kind
	req.Kinds = []string{kind}
	req.OnlyKinds = true
	req.LeaseTime = durationpb.New(time.Minute)
	resp, err := f.PollTasks(f.Ctx, req)
	require.NoError(f, err)
	require.Len(f, resp.GetTasks(), 1)
	stopped := make(chan struct{})
	go func() {
		for {
			select {
			case stopped <- struct{}{}:
				return
			case <-time.After(10 * time.Second):
				f.ShowLife(resp.GetTasks()[0])
			}
		}
	}()
	return func() { <-stopped }
}

func TestUnhandledTasks_areCountedUntilAWorkerOfTheirKindComes(t *testing.T) {
	withUnhandled(t, func(f *matchingtest.Fixture, want func(tasks, minutes int)) {
		f.AddTo("q", 1, tasksOfKind("new", 3)...)
		want(0, 2)
		_, stop := workOnKind(f, "old")
		defer stop()
		want(3, 20)
		defer stayBusyWith(f, "new")()
		want(0, 10)
	})
}

func TestUnhandledTasks_areCountedWhileAllWorkersAreBusy(t *testing.T) {
	withUnhandled(t, func(f *matchingtest.Fixture, want func(tasks, minutes int)) {
		f.AddTo("q", 4, tasksOfKind("old", 1)...) // Only this partition is kept in memory by a lease.
		defer stayBusyWith(f, "old")()
		f.AddTo("q", 1, append(tasksOfKind("old", 5), tasksOfKind("new", 3)...)...)
		want(3, 20)
		require.Contains(f, f.QueueExplanation("q").GetSummary(), `no worker has a handler for kind "new"`)
	})
}

func TestOnlyKinds_ofSimultaneousPollsAllCountForTheirWorker(t *testing.T) {
	matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: 1}, func(f *matchingtest.Fixture) {
		var polls sync.WaitGroup
		kindsAfter := func(kinds ...string) []string {
			for _, kind := range kinds {
				req := matchingtest.PollRequest("q", 1, 50*time.Second)
				req.Kinds = []string{kind}
				req.OnlyKinds = true
				polls.Go(func() { _, _ = f.PollTasks(f.Ctx, req) })
			}
			polls.Wait()
			return f.Describe("q").GetPollers()[0].GetKinds()
		}
		require.Equal(f, []string{"a", "b"}, kindsAfter("b", "a"))
		require.Equal(f, []string{"a", "b"}, kindsAfter("a"))
		kindsAfter("a")
		require.Equal(f, []string{"a"}, kindsAfter("a"))
	})
}
