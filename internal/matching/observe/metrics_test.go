package observe_test

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

func TestMetrics_of_a_partition_go_to_zero_when_it_leaves_the_node(t *testing.T) {
	reg := prometheus.NewRegistry()
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), func(o *matching.Options) { o.Registerer = reg })
	f.MakeQueue("q", 4)
	go func() { _, _ = f.PollTasks(f.Ctx, matchingtest.PollRequest("q", 1, time.Minute)) }()
	await.True(t, "a poll waits", func() bool { return matchingtest.MetricValues(t, reg)["waiting_polls q"] > 0 })
	require.Positive(t, matchingtest.MetricValues(t, reg)["loaded_partitions"])
	f.UnloadAll("q", 4)
	await.True(t, "none is left", func() bool {
		m := matchingtest.MetricValues(t, reg)
		return m["loaded_partitions"] == 0 && m["waiting_polls q"] == 0
	})
}

func TestMetrics_count_tasks_whatever_is_loaded(t *testing.T) {
	matchingtest.WithGauges(t, matching.Options{}, func(t *testing.T, f *matchingtest.GaugeRig) {
		f.MakeQueue("q", 4)
		for n := range int32(4) {
			f.AddTo("q", n, matchingtest.Spec("a"), matchingtest.Spec("b"))
		}
		later := matchingtest.Spec("later")
		later.RunAt = convert.Timestamp(time.Now().Add(time.Hour).UnixNano())
		f.AddTo("q", 2, later)
		require.Len(t, f.Poll("q", 1, time.Second, time.Hour), 1)
		want := map[string]float64{"tasks q ready": 7, "tasks q leased": 1, "tasks q delayed": 1}
		loaded := f.Gauges()
		require.Subset(t, loaded, want)
		require.Zero(t, loaded["tasks q dead"])
		require.Positive(t, loaded["backlog_age_seconds q"])

		f.UnloadAll("q", 4)
		unloaded := f.Gauges()
		require.Subset(t, unloaded, want)
		require.Greater(t, unloaded["tasks_counted_timestamp_seconds"], loaded["tasks_counted_timestamp_seconds"])
		require.Greater(t, unloaded["backlog_age_seconds q"], loaded["backlog_age_seconds q"])
		require.Zero(t, unloaded["queue_paused q"])

		_, err := f.PauseQueue(f.Ctx, &v1.PauseQueueRequest{Namespace: "default", Queue: "q"})
		require.NoError(t, err)
		want["queue_paused q"] = 1
		require.Subset(t, f.Gauges(), want)
	})
}

func TestMetrics_of_a_deleted_queue_go(t *testing.T) {
	matchingtest.WithGauges(t, matching.Options{}, func(t *testing.T, f *matchingtest.GaugeRig) {
		f.Add("q", matchingtest.Spec("a"))
		f.Add("other", matchingtest.Spec("a"))
		before := f.Gauges()
		_, err := f.DeleteQueue(f.Ctx, &v1.DeleteQueueRequest{Namespace: "default", Queue: "q", Force: true})
		require.NoError(t, err)
		after := f.Gauges()
		for _, series := range []string{"tasks %s ready", "tasks_total added %s"} {
			require.Contains(t, before, fmt.Sprintf(series, "q"))
			require.NotContains(t, after, fmt.Sprintf(series, "q"))
			require.Contains(t, after, fmt.Sprintf(series, "other"))
		}
	})
}

func TestMetrics_beyond_the_limit_are_summed_up(t *testing.T) {
	matchingtest.WithGauges(t, matching.Options{MetricQueues: 2, MetricBacklogs: 2}, func(t *testing.T, f *matchingtest.GaugeRig) {
		for i := range 5 {
			f.Add(fmt.Sprint("q", i), matchingtest.Specs(i+1)...)
		}
		time.Sleep(time.Second)
		require.Subset(t, matchingtest.MetricValues(t, f.Registry), map[string]float64{"tasks_total added q0": 1, "tasks_total added q1": 2, "tasks_total added _other": 12})
		shown := f.Gauges()
		require.Subset(t, shown, map[string]float64{"tasks q4 ready": 5, "tasks q3 ready": 4, "tasks _other ready": 6, "queues_summed": 3})
		require.NotContains(t, shown, "tasks q0 ready")

		// A busy queue takes the place of another.
		for range 5 {
			f.Add("q4", matchingtest.Specs(10)...)
			shown = f.Gauges()
		}
		require.Positive(t, shown["tasks_total added q4"])
		require.NotContains(t, shown, "tasks_total added q0")
	})
}

func TestMetrics_one_node_counts_and_another_one_after_it(t *testing.T) {
	var owner atomic.Int32
	regs := []*prometheus.Registry{prometheus.NewRegistry(), prometheus.NewRegistry(), prometheus.NewRegistry()}
	next := 0
	_, fs := matchingtest.NewCluster(t, 3, func(id routing.Partition) int { return int(owner.Load()) }, func(o *matching.Options) { o.Registerer = regs[next]; next++ })
	fs[0].Add("q", matchingtest.Spec("x"))
	count := func() (nodes []int) {
		for i, reg := range regs {
			if _, ok := matchingtest.MetricValues(t, reg)["tasks_counted_timestamp_seconds"]; ok {
				nodes = append(nodes, i)
			}
		}
		return nodes
	}
	for n := range 3 {
		owner.Store(int32(n))
		require.NotContains(t, count(), (n+1)%3, "a node that does not count any more stops at once")
		await.True(t, "one node counts", func() bool { nodes := count(); return len(nodes) == 1 && nodes[0] == n })
	}
	require.EqualValues(t, 1, matchingtest.MetricValues(t, regs[2])["tasks q ready"])
}

func TestMetrics_count_fires_snoozes_and_refusals_by_queue(t *testing.T) {
	reg := prometheus.NewRegistry()
	matchingtest.WithSchedule(t, v1.ScheduleSpec_OVERLAP_ALLOW, matching.Options{Registerer: reg}, func(f *matchingtest.Fixture) {
		f.AfterPeriods(1)
		tokens := [][]byte{f.Poll("q", 1, time.Minute, time.Second)[0].GetLeaseToken()}
		_, err := f.ReleaseTasks(f.Ctx, &v1.ReleaseTasksRequest{Namespace: "default", Queue: "q", LeaseTokens: tokens, Delay: durationpb.New(time.Hour)})
		require.NoError(f, err)
		f.Update("q", &v1.QueueConfig{MaxLength: 1}, "max_length")
		f.Add("q", matchingtest.Spec("p"))
		time.Sleep(time.Second)
		shown := matchingtest.MetricValues(f, reg)
		for _, series := range []string{"schedule_events_total fired q", "tasks_total snoozed q", "tasks_total queue_full q"} {
			require.EqualValues(f, 1, shown[series], series)
		}
	})
}
