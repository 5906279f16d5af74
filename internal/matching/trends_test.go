package matching

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

// These tests run in virtual time, which begins at a full minute.

func (f *fixture) explainQueue(queue string) *v1.QueueExplanation {
	f.Helper()
	resp, err := f.ExplainQueue(f.ctx, &v1.ExplainQueueRequest{Namespace: "default", Queue: queue})
	require.NoError(f, err)
	return resp.GetExplanation()
}

// history returns one value of each minute of a queue.
func (f *fixture) history(queue string, value func(*v1.QueueMinute) int64) (all []int64) {
	f.Helper()
	resp, err := f.GetQueueHistory(f.ctx, &v1.GetQueueHistoryRequest{Namespace: "default", Queue: queue})
	require.NoError(f, err)
	for _, m := range resp.GetMinutes() {
		all = append(all, value(m))
	}
	return all
}

func ageSeconds(m *v1.QueueMinute) int64 { return m.GetBacklogAge().GetSeconds() }

func (f *fixture) addSome(queue string, n int) {
	f.Helper()
	tasks := make([]*v1.TaskSpec, n)
	for i := range tasks {
		tasks[i] = spec("x")
	}
	f.add(queue, tasks...)
}

// crew is a number of workers that each run one task at a time, and finish it before they stop.
type crew struct {
	f       *fixture
	queue   string
	run     time.Duration
	fail    bool
	stops   []context.CancelFunc
	started int
	running sync.WaitGroup
}

func (c *crew) resize(n int) {
	for ; len(c.stops) > n; c.stops = c.stops[1:] {
		c.stops[0]()
	}
	for len(c.stops) < n {
		ctx, stop := context.WithCancel(c.f.ctx)
		c.stops, c.started = append(c.stops, stop), c.started+1
		req := pollRequest(c.queue, 1, 20*time.Second)
		req.Identity = fmt.Sprint("worker-", c.started)
		c.running.Go(func() {
			for ctx.Err() == nil {
				resp, _ := c.f.PollTasks(ctx, proto.CloneOf(req))
				for _, task := range resp.GetTasks() {
					if time.Sleep(c.run); c.fail {
						c.f.fail(c.queue, &v1.FailTasksRequest_Failure{LeaseToken: task.GetLeaseToken(), Error: "the database is down"})
					} else {
						c.f.complete(c.queue, task)
					}
				}
			}
		})
	}
}

func (c *crew) stop() { c.resize(0); c.running.Wait() }

func TestHistory_goesOnWhenTheWorkersAreGoneAndNothingIsLoaded(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		reg, began := prometheus.NewRegistry(), time.Now()
		f := timelessFixture(t, Options{Router: newStore(t, ""), Partitions: 2, IdleTime: 20 * time.Second, Registerer: reg})
		f.makeQueue("idle", 1)
		workers := &crew{f: f, queue: "q", run: time.Second}
		workers.resize(3)
		time.Sleep(10 * time.Second)
		f.addSome("q", 12)
		time.Sleep(20 * time.Second)
		workers.stop()
		time.Sleep(40 * time.Second)
		f.addSome("q", 5)
		time.Sleep(140 * time.Second)

		e := f.explainQueue("q")
		require.Equal(t, "all 3 workers are gone", e.GetSummary())
		require.True(t, e.GetBehind())
		require.WithinDuration(t, began.Add(time.Minute), e.GetSince().AsTime(), 0)
		require.InDelta(t, 1, e.GetWorkers().GetRatePerWorker(), 0.1)
		require.Equal(t, []int64{12, 5, 0, 0}, f.history("q", (*v1.QueueMinute).GetAdded))
		require.Equal(t, []int64{12, 0, 0, 0}, f.history("q", (*v1.QueueMinute).GetCompleted))
		require.Equal(t, []int64{0, 5, 5, 5}, f.history("q", (*v1.QueueMinute).GetReady))
		require.Equal(t, []int64{3, 0, 0, 0}, f.history("q", func(m *v1.QueueMinute) int64 { return int64(m.GetWorkers()) }))
		require.InDeltaSlice(t, []int64{3, 50, 110}, f.history("q", ageSeconds)[:3], 1)
		require.Equal(t, []int64{0, 0, 0, 0}, f.history("idle", (*v1.QueueMinute).GetAdded))
		require.Equal(t, []int64{60, 60, 60, 15}, f.history("q", func(m *v1.QueueMinute) int64 { return m.GetRecorded().GetSeconds() }))

		list, err := f.ListQueueHistories(f.ctx, &v1.ListQueueHistoriesRequest{Namespace: "default", Limit: 1})
		require.NoError(t, err)
		require.Equal(t, "q", list.GetQueues()[0].GetQueue(), "by name it would be the other one")
		require.True(t, list.GetMore())
		require.Empty(t, f.All(), "none of these calls loads a partition")
		require.Equal(t, 1.0, values(t, reg)["workers_wanted q"])
		require.NotContains(t, values(t, reg), "workers_wanted idle")

		_, err = f.DeleteQueue(f.ctx, &v1.DeleteQueueRequest{Namespace: "default", Queue: "q", Force: true})
		require.NoError(t, err)
		time.Sleep(time.Minute)
		f.makeQueue("q", 1)
		require.Equal(t, []int64{0}, f.history("q", (*v1.QueueMinute).GetAdded), "a namesake starts afresh")
	})
}

func TestHistory_hasTheHighestAgeOfEachMinuteWheneverTheNodeStarted(t *testing.T) {
	for _, start := range []time.Duration{0, 7 * time.Second, 19 * time.Second} {
		inBubble(t, func(t *testing.T) {
			time.Sleep(start)
			f := timelessFixture(t, Options{Router: newStore(t, ""), Partitions: 2, IdleTime: 20 * time.Second})
			f.makeQueue("q", 2)
			time.Sleep(70*time.Second - start)
			f.addSome("q", 5)
			// The backlog is gone at 2:29, just before a count could have seen its age.
			time.Sleep(79 * time.Second)
			workers := &crew{f: f, queue: "q"}
			workers.resize(5)
			time.Sleep(2 * time.Minute)
			workers.stop()
			require.InDeltaSlice(t, []int64{0, 50, 79, 0, 0}, f.history("q", ageSeconds), 1, start)
			require.Equal(t, []int64{0, 5, 0, 0, 0}, f.history("q", (*v1.QueueMinute).GetReady), start)
		})
	}
}

func TestHistory_outlivesMovesOfPartitionsAndTheLossOfItsOwner(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		// place gives one node the history and another all else, including the partitions beside its home.
		place := func(keeper, others int) func(routing.Partition) int {
			return func(id routing.Partition) int {
				if id == counted {
					return keeper
				}
				return others
			}
		}
		store, r := newStore(t, ""), &ring{owner: place(0, 1), engines: make([]*Engine, 3)}
		nodes, regs := make([]*fixture, 3), make([]*prometheus.Registry, 3)
		join := func(i int) {
			regs[i] = prometheus.NewRegistry()
			nodes[i] = timelessFixture(t, Options{Router: store, Peers: peersOf{r, i}, Registerer: regs[i], Owns: func(id routing.Partition) bool { return r.ownerOf(id) == i }})
			r.mu.Lock()
			defer r.mu.Unlock()
			r.engines[i] = nodes[i].Engine
		}
		move := func(keeper, others int) {
			r.mu.Lock()
			r.owner = place(keeper, others)
			r.mu.Unlock()
			for _, n := range nodes {
				if n != nil {
					n.OwnershipChanged()
				}
			}
		}
		join(0)
		join(1)
		time.Sleep(8 * time.Second)
		nodes[0].addSome("q", 3)
		move(0, 0) // before the partitions have reported
		time.Sleep(time.Second)
		nodes[1].addSome("q", 4)
		time.Sleep(time.Minute)
		require.Equal(t, []int64{7}, nodes[1].history("q", (*v1.QueueMinute).GetAdded))

		require.NoError(t, nodes[0].Stop(t.Context()))
		move(1, 1)
		nodes[1].addSome("q", 2)
		time.Sleep(time.Minute)
		require.Equal(t, []int64{7, 2}, nodes[1].history("q", (*v1.QueueMinute).GetAdded))

		join(2)
		move(2, 1) // The new keeper has never made a copy.
		nodes[2].addSome("q", 1)
		time.Sleep(time.Minute)
		for _, n := range nodes[1:] {
			require.Equal(t, []int64{7, 2, 1}, n.history("q", (*v1.QueueMinute).GetAdded))
			require.Equal(t, []int64{7, 9, 10}, n.history("q", (*v1.QueueMinute).GetReady))
		}
		require.NotContains(t, values(t, regs[1]), "workers_wanted q")
		require.Contains(t, values(t, regs[2]), "workers_wanted q")
	})
}

// An autoscaler without any damping of its own does what it is told, every 15 s. Tasks take 8 s, and one is added every
// second for some minutes, so 8 workers keep up.
func TestWorkersWanted_riseFromZeroInAQueueThatWasIdleForOverAnHour(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		reg := prometheus.NewRegistry()
		f := timelessFixture(t, Options{Router: newStore(t, ""), Partitions: 1, Registerer: reg})
		later := spec("x")
		later.Delay = durationpb.New(62 * time.Minute)
		f.add("q", later)
		time.Sleep(61 * time.Minute)
		require.Zero(t, f.explainQueue("q").GetWorkers().GetWanted())
		time.Sleep(2 * time.Minute)
		require.EqualValues(t, 1, f.explainQueue("q").GetWorkers().GetWanted())
		require.EqualValues(t, 1, values(t, reg)["workers_wanted q"])
	})
}

func TestWorkersWanted_steerAnAutoscalerFromZeroAndBack(t *testing.T) {
	for name, c := range map[string]struct {
		config      *v1.QueueConfig
		fail        bool
		cause       v1.QueueExplanation_Cause
		least, most int32 // in the end
		peak        int32
	}{
		"no limit":    {cause: v1.QueueExplanation_CAUSE_NONE, least: 9, most: 11, peak: 16},
		"rate limit":  {config: &v1.QueueConfig{RateLimit: proto.Float64(0.25)}, cause: v1.QueueExplanation_CAUSE_RATE_LIMIT, least: 2, most: 4, peak: 4},
		"concurrency": {config: &v1.QueueConfig{Concurrency: proto.Int32(3)}, cause: v1.QueueExplanation_CAUSE_CONCURRENCY_LIMIT, least: 3, most: 3, peak: 3},
		"failures":    {config: &v1.QueueConfig{Retry: &v1.RetryPolicy{InitialBackoff: durationpb.New(time.Hour)}}, fail: true, cause: v1.QueueExplanation_CAUSE_FAILURES, least: 1, most: 4, peak: 4},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				reg := prometheus.NewRegistry()
				f := timelessFixture(t, Options{Router: newStore(t, ""), Partitions: 2, Registerer: reg})
				_, err := f.CreateQueue(f.ctx, &v1.CreateQueueRequest{Namespace: "default", Queue: "q", Config: c.config})
				require.NoError(t, err)
				workers := &crew{f: f, queue: "q", run: 8 * time.Second, fail: c.fail}
				defer workers.stop()
				var e *v1.QueueExplanation
				var course []int32
				scale := func() {
					e = f.explainQueue("q")
					course = append(course, e.GetWorkers().GetWanted())
					require.True(t, e.GetLeased() == 0 || e.GetWorkers().GetWanted() > 0, "%v", e)
					require.LessOrEqual(t, e.GetWorkers().GetWanted(), c.peak, "%v\n%v", course, e)
					workers.resize(int(e.GetWorkers().GetWanted()))
				}
				time.Sleep(7500 * time.Millisecond)
				for second := range 6 * 60 {
					if second%15 == 0 {
						scale()
					}
					f.addSome("q", 1)
					time.Sleep(time.Second)
				}
				t.Log(course)
				require.Zero(t, course[0])
				require.Equal(t, c.cause, e.GetCause(), "%v", e)
				for _, n := range append(course[len(course)-4:], int32(values(t, reg)["workers_wanted q"])) {
					require.True(t, n >= c.least && n <= c.most, "%d of %v", n, course)
				}

				_, err = f.PurgeQueue(f.ctx, &v1.PurgeQueueRequest{Namespace: "default", Queue: "q"})
				require.NoError(t, err)
				for range 8 {
					time.Sleep(15 * time.Second)
					scale()
				}
				require.Zero(t, e.GetWorkers().GetWanted(), "%v", course)
				require.Zero(t, values(t, reg)["workers_wanted q"])
			})
		})
	}
}
