package observe_test

import (
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
	"github.com/switchyard-dev/switchyard/internal/matching/observe/trend"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

// history returns one value of each minute of a queue.
func history(f *matchingtest.Fixture, queue string, value func(*v1.QueueMinute) int64) (all []int64) {
	f.Helper()
	resp, err := f.GetQueueHistory(f.Ctx, &v1.GetQueueHistoryRequest{Namespace: "default", Queue: queue})
	require.NoError(f, err)
	for _, m := range resp.GetMinutes() {
		all = append(all, value(m))
	}
	return all
}

func ageSeconds(m *v1.QueueMinute) int64 { return m.GetBacklogAge().GetSeconds() }

func TestHistory_goesOnWhenTheWorkersAreGoneAndNothingIsLoaded(t *testing.T) {
	matchingtest.InBubble(t, func(t *testing.T) {
		reg, began := prometheus.NewRegistry(), time.Now()
		f := matchingtest.TimelessFixture(t, matching.Options{Router: matchingtest.NewStore(t, ""), Partitions: 2, IdleTime: 20 * time.Second, Registerer: reg})
		f.MakeQueue("idle", 1)
		workers := &matchingtest.Crew{F: f, Queue: "q", Run: time.Second}
		workers.Resize(3)
		time.Sleep(10 * time.Second)
		f.AddSome("q", 12)
		time.Sleep(20 * time.Second)
		workers.Stop()
		time.Sleep(40 * time.Second)
		f.AddSome("q", 5)
		time.Sleep(140 * time.Second)

		e := f.QueueExplanation("q")
		require.Equal(t, "all 3 workers are gone", e.GetSummary())
		require.True(t, e.GetBehind())
		require.WithinDuration(t, began.Add(time.Minute), e.GetSince().AsTime(), 0)
		require.InDelta(t, 1, e.GetWorkers().GetRatePerWorker(), 0.1)
		require.Equal(t, []int64{12, 5, 0, 0}, history(f, "q", (*v1.QueueMinute).GetAdded))
		require.Equal(t, []int64{12, 0, 0, 0}, history(f, "q", (*v1.QueueMinute).GetCompleted))
		require.Equal(t, []int64{0, 5, 5, 5}, history(f, "q", (*v1.QueueMinute).GetReady))
		require.Equal(t, []int64{3, 0, 0, 0}, history(f, "q", func(m *v1.QueueMinute) int64 { return int64(m.GetWorkers()) }))
		require.InDeltaSlice(t, []int64{3, 50, 110}, history(f, "q", ageSeconds)[:3], 1)
		require.Equal(t, []int64{0, 0, 0, 0}, history(f, "idle", (*v1.QueueMinute).GetAdded))
		require.Equal(t, []int64{60, 60, 60, 15}, history(f, "q", func(m *v1.QueueMinute) int64 { return m.GetRecorded().GetSeconds() }))

		list, err := f.ListQueueHistories(f.Ctx, &v1.ListQueueHistoriesRequest{Namespace: "default", Limit: 1})
		require.NoError(t, err)
		require.Equal(t, "q", list.GetQueues()[0].GetQueue(), "by name it would be the other one")
		require.True(t, list.GetMore())
		require.Empty(t, f.All(), "none of these calls loads a partition")
		require.Equal(t, 1.0, matchingtest.MetricValues(t, reg)["workers_wanted q"])
		require.NotContains(t, matchingtest.MetricValues(t, reg), "workers_wanted idle")

		_, err = f.DeleteQueue(f.Ctx, &v1.DeleteQueueRequest{Namespace: "default", Queue: "q", Force: true})
		require.NoError(t, err)
		time.Sleep(time.Minute)
		f.MakeQueue("q", 1)
		require.Equal(t, []int64{0}, history(f, "q", (*v1.QueueMinute).GetAdded), "a namesake starts afresh")
	})
}

func TestHistory_hasTheHighestAgeOfEachMinuteWheneverTheNodeStarted(t *testing.T) {
	for _, start := range []time.Duration{0, 7 * time.Second, 19 * time.Second} {
		matchingtest.InBubble(t, func(t *testing.T) {
			time.Sleep(start)
			f := matchingtest.TimelessFixture(t, matching.Options{Router: matchingtest.NewStore(t, ""), Partitions: 2, IdleTime: 20 * time.Second})
			f.MakeQueue("q", 2)
			time.Sleep(70*time.Second - start)
			f.AddSome("q", 5)
			// The backlog is gone at 2:29, just before a count could have seen its age.
			time.Sleep(79 * time.Second)
			workers := &matchingtest.Crew{F: f, Queue: "q"}
			workers.Resize(5)
			time.Sleep(2 * time.Minute)
			workers.Stop()
			require.InDeltaSlice(t, []int64{0, 50, 79, 0, 0}, history(f, "q", ageSeconds), 1, start)
			require.Equal(t, []int64{0, 5, 0, 0, 0}, history(f, "q", (*v1.QueueMinute).GetReady), start)
		})
	}
}

func TestHistory_outlivesMovesOfPartitionsAndTheLossOfItsOwner(t *testing.T) {
	matchingtest.InBubble(t, func(t *testing.T) {
		// place gives one node the history and another all else, including the partitions beside its home.
		place := func(keeper, others int) func(routing.Partition) int {
			return func(id routing.Partition) int {
				if id == trend.Home {
					return keeper
				}
				return others
			}
		}
		store, r := matchingtest.NewStore(t, ""), &matchingtest.Ring{Place: place(0, 1), Engines: make([]*matching.Engine, 3)}
		nodes, regs := make([]*matchingtest.Fixture, 3), make([]*prometheus.Registry, 3)
		join := func(i int) {
			regs[i] = prometheus.NewRegistry()
			nodes[i] = matchingtest.TimelessFixture(t, matching.Options{Router: store, Peers: matchingtest.PeersOf{Ring: r, Self: i}, Registerer: regs[i], Owns: func(id routing.Partition) bool { return r.OwnerOf(id) == i }})
			r.Mu.Lock()
			defer r.Mu.Unlock()
			r.Engines[i] = nodes[i].Engine
		}
		move := func(keeper, others int) {
			r.Mu.Lock()
			r.Place = place(keeper, others)
			r.Mu.Unlock()
			for _, n := range nodes {
				if n != nil {
					n.OwnershipChanged()
				}
			}
		}
		join(0)
		join(1)
		time.Sleep(8 * time.Second)
		nodes[0].AddSome("q", 3)
		move(0, 0) // before the partitions have reported
		time.Sleep(time.Second)
		nodes[1].AddSome("q", 4)
		time.Sleep(time.Minute)
		require.Equal(t, []int64{7}, history(nodes[1], "q", (*v1.QueueMinute).GetAdded))

		require.NoError(t, nodes[0].Stop(t.Context()))
		move(1, 1)
		nodes[1].AddSome("q", 2)
		time.Sleep(time.Minute)
		require.Equal(t, []int64{7, 2}, history(nodes[1], "q", (*v1.QueueMinute).GetAdded))

		join(2)
		move(2, 1) // The new keeper has never made a copy.
		nodes[2].AddSome("q", 1)
		time.Sleep(time.Minute)
		for _, n := range nodes[1:] {
			require.Equal(t, []int64{7, 2, 1}, history(n, "q", (*v1.QueueMinute).GetAdded))
			require.Equal(t, []int64{7, 9, 10}, history(n, "q", (*v1.QueueMinute).GetReady))
		}
		require.NotContains(t, matchingtest.MetricValues(t, regs[1]), "workers_wanted q")
		require.Contains(t, matchingtest.MetricValues(t, regs[2]), "workers_wanted q")
	})
}

// An autoscaler without any damping of its own does what it is told, every 15 s. Tasks take 8 s, and one is added every
// second for some minutes, so 8 workers keep up.
func TestWorkersWanted_riseFromZeroInAQueueThatWasIdleForOverAnHour(t *testing.T) {
	matchingtest.InBubble(t, func(t *testing.T) {
		reg := prometheus.NewRegistry()
		f := matchingtest.TimelessFixture(t, matching.Options{Router: matchingtest.NewStore(t, ""), Partitions: 1, Registerer: reg})
		later := matchingtest.Spec("x")
		later.Delay = durationpb.New(62 * time.Minute)
		f.Add("q", later)
		time.Sleep(61 * time.Minute)
		require.Zero(t, f.QueueExplanation("q").GetWorkers().GetWanted())
		time.Sleep(2 * time.Minute)
		require.EqualValues(t, 1, f.QueueExplanation("q").GetWorkers().GetWanted())
		require.EqualValues(t, 1, matchingtest.MetricValues(t, reg)["workers_wanted q"])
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
			matchingtest.InBubble(t, func(t *testing.T) {
				reg := prometheus.NewRegistry()
				f := matchingtest.TimelessFixture(t, matching.Options{Router: matchingtest.NewStore(t, ""), Partitions: 2, Registerer: reg})
				_, err := f.CreateQueue(f.Ctx, &v1.CreateQueueRequest{Namespace: "default", Queue: "q", Config: c.config})
				require.NoError(t, err)
				workers := &matchingtest.Crew{F: f, Queue: "q", Run: 8 * time.Second, Fail: c.fail}
				defer workers.Stop()
				var e *v1.QueueExplanation
				var course []int32
				scale := func() {
					e = f.QueueExplanation("q")
					course = append(course, e.GetWorkers().GetWanted())
					require.True(t, e.GetLeased() == 0 || e.GetWorkers().GetWanted() > 0, "%v", e)
					require.LessOrEqual(t, e.GetWorkers().GetWanted(), c.peak, "%v\n%v", course, e)
					workers.Resize(int(e.GetWorkers().GetWanted()))
				}
				time.Sleep(7500 * time.Millisecond)
				for second := range 6 * 60 {
					if second%15 == 0 {
						scale()
					}
					f.AddSome("q", 1)
					time.Sleep(time.Second)
				}
				t.Log(course)
				require.Zero(t, course[0])
				require.Equal(t, c.cause, e.GetCause(), "%v", e)
				for _, n := range append(course[len(course)-4:], int32(matchingtest.MetricValues(t, reg)["workers_wanted q"])) {
					require.True(t, n >= c.least && n <= c.most, "%d of %v", n, course)
				}

				_, err = f.PurgeQueue(f.Ctx, &v1.PurgeQueueRequest{Namespace: "default", Queue: "q"})
				require.NoError(t, err)
				for range 8 {
					time.Sleep(15 * time.Second)
					scale()
				}
				require.Zero(t, e.GetWorkers().GetWanted(), "%v", course)
				require.Zero(t, matchingtest.MetricValues(t, reg)["workers_wanted q"])
			})
		})
	}
}
