package matching

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/diagnose/depth"
	"github.com/switchyard-dev/switchyard/internal/matching/queues"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

// values are those of the metrics with a prefix, by name, queue and last label, such as "tasks q ready". That of a
// histogram is its sum.
func values(t testing.TB, reg *prometheus.Registry) map[string]float64 {
	t.Helper()
	families, err := reg.Gather()
	require.NoError(t, err)
	out := map[string]float64{}
	for _, f := range families {
		name, ok := strings.CutPrefix(f.GetName(), "switchyard_matching_")
		for _, m := range f.GetMetric() {
			key := []string{name}
			for _, l := range m.GetLabel() {
				if l.GetName() != "namespace" {
					key = append(key, l.GetValue())
				}
			}
			if ok {
				out[strings.Join(key, " ")] = m.GetGauge().GetValue() + m.GetCounter().GetValue() + m.GetHistogram().GetSampleSum()
			}
		}
	}
	return out
}

// activity returns the values of the metrics of single queues.
func (f *fixture) activity() map[string]float64 {
	reg := prometheus.NewRegistry()
	reg.MustRegister(f.Activity)
	return values(f, reg)
}

func TestMetrics_of_a_partition_go_to_zero_when_it_leaves_the_node(t *testing.T) {
	reg := prometheus.NewRegistry()
	f := newFixture(t, newStore(t, ""), func(o *Options) { o.Registerer = reg })
	f.makeQueue("q", 4)
	go func() { _, _ = f.PollTasks(f.ctx, pollRequest("q", 1, time.Minute)) }()
	await.True(t, "a poll waits", func() bool { return values(t, reg)["waiting_polls q"] > 0 })
	require.Positive(t, values(t, reg)["loaded_partitions"])
	f.unloadAll("q", 4)
	await.True(t, "none is left", func() bool {
		m := values(t, reg)
		return m["loaded_partitions"] == 0 && m["waiting_polls q"] == 0
	})
}

// monitor measures the queues of a fixture all the time.
func (f *fixture) monitor(limit int, chosen func() bool) *prometheus.Registry {
	f.Helper()
	reg := prometheus.NewRegistry()
	// A write that takes longer than a pause is found only by the periodic recount, so in tests that comes sooner too.
	_, benchmark := f.TB.(*testing.B)
	var m *depth.Monitor
	measurements := 0
	counted := func(depth.Counts) {
		if measurements++; measurements%100 == 0 && !benchmark {
			m.Recount()
		}
	}
	m = depth.New(depth.Options{Router: f.Router, Chosen: chosen, Load: f.LoadPartitions, Reclaim: f.ReclaimPartitions, Counted: counted, Queues: limit, Pause: time.Millisecond})
	require.NoError(f, reg.Register(m))
	ctx, stop := context.WithCancel(context.Background())
	var run sync.WaitGroup
	run.Go(func() { m.Run(ctx) })
	f.Cleanup(func() { stop(); run.Wait() })
	return reg
}

func always() bool { return true }

func TestMetrics_count_tasks_whatever_is_loaded(t *testing.T) {
	f := newFixture(t, newStore(t, ""), nil)
	reg := f.monitor(10, always)
	f.makeQueue("q", 4)
	for n := range int32(4) {
		f.addTo("q", n, spec("a"), spec("b"))
	}
	later := spec("later")
	later.RunAt = queues.Timestamp(time.Now().Add(time.Hour).UnixNano())
	f.addTo("q", 2, later)
	require.Len(t, f.poll("q", 1, 0, 0), 1)
	counts := func() bool {
		m := values(t, reg)
		return m["tasks q ready"] == 7 && m["tasks q leased"] == 1 && m["tasks q delayed"] == 1 && m["tasks q dead"] == 0 && m["backlog_age_seconds q"] > 0
	}
	await.True(t, "the tasks are counted", counts)
	f.unloadAll("q", 4)
	age, at := values(t, reg)["backlog_age_seconds q"], values(t, reg)["tasks_counted_timestamp_seconds"]
	await.True(t, "they are counted again", func() bool { return values(t, reg)["tasks_counted_timestamp_seconds"] > at })
	require.True(t, counts(), "%v", values(t, reg))
	require.Greater(t, values(t, reg)["backlog_age_seconds q"], age)

	require.Zero(t, values(t, reg)["queue_paused q"])
	_, err := f.PauseQueue(f.ctx, &v1.PauseQueueRequest{Namespace: "default", Queue: "q"})
	require.NoError(t, err)
	await.True(t, "it shows as paused", func() bool { return values(t, reg)["queue_paused q"] == 1 })
	require.True(t, counts(), "%v", values(t, reg))
}

func TestMetrics_of_a_deleted_queue_go(t *testing.T) {
	own := prometheus.NewRegistry()
	f := newFixture(t, newStore(t, ""), func(o *Options) { o.Registerer = own })
	reg := f.monitor(10, always)
	f.add("q", spec("a"))
	f.add("other", spec("a"))
	const counted, events = "tasks %s ready", "tasks_total added %s"
	shown := func(reg *prometheus.Registry, name, queue string) bool {
		_, ok := values(t, reg)[fmt.Sprintf(name, queue)]
		return ok
	}
	await.True(t, "both are counted", func() bool { return shown(reg, counted, "q") && shown(reg, counted, "other") })
	require.True(t, shown(own, events, "q"))
	_, err := f.DeleteQueue(f.ctx, &v1.DeleteQueueRequest{Namespace: "default", Queue: "q", Force: true})
	require.NoError(t, err)
	await.True(t, "its tasks do not count any more", func() bool { return !shown(reg, counted, "q") })
	require.False(t, shown(own, events, "q"), "%v", values(t, own))
	require.True(t, shown(reg, counted, "other") && shown(own, events, "other"))
}

func TestMetrics_beyond_the_limit_are_summed_up(t *testing.T) {
	own := prometheus.NewRegistry()
	f := newFixture(t, newStore(t, ""), func(o *Options) { o.Registerer, o.MetricQueues = own, 2 })
	reg := f.monitor(2, always)
	for i := range 5 {
		f.add(fmt.Sprint("q", i), specs(i+1)...)
	}
	want := map[string]float64{"tasks q4 ready": 5, "tasks q3 ready": 4, "tasks _other ready": 6, "queues_summed": 3}
	await.True(t, "all are counted", func() bool {
		m := values(t, reg)
		for name, n := range want {
			if m[name] != n {
				return false
			}
		}
		return true
	})
	require.NotContains(t, values(t, reg), "tasks q0 ready")
	m := values(t, own)
	require.Equal(t, []float64{1, 2, 12}, []float64{m["tasks_total added q0"], m["tasks_total added q1"], m["tasks_total added _other"]}, "%v", m)
	await.True(t, "a busy queue takes the place of another", func() bool {
		f.add("q4", specs(10)...)
		f.Activity.Rank()
		return values(t, own)["tasks_total added q4"] > 0
	})
	require.NotContains(t, values(t, own), "tasks_total added q0")
}

func specs(n int) (tasks []*v1.TaskSpec) {
	for range n {
		tasks = append(tasks, spec("x"))
	}
	return tasks
}

func TestMetrics_one_node_counts_and_another_one_after_it(t *testing.T) {
	var owner atomic.Int32
	regs := []*prometheus.Registry{prometheus.NewRegistry(), prometheus.NewRegistry(), prometheus.NewRegistry()}
	next := 0
	_, fs := newCluster(t, 3, func(id routing.Partition) int { return int(owner.Load()) }, func(o *Options) { o.Registerer = regs[next]; next++ })
	fs[0].add("q", spec("x"))
	count := func() (nodes []int) {
		for i, reg := range regs {
			if _, ok := values(t, reg)["tasks_counted_timestamp_seconds"]; ok {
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
	require.EqualValues(t, 1, values(t, regs[2])["tasks q ready"])
}

func TestMetrics_count_fires_snoozes_and_refusals_by_queue(t *testing.T) {
	reg := prometheus.NewRegistry()
	withSchedule(t, v1.ScheduleSpec_OVERLAP_ALLOW, Options{Registerer: reg}, func(f *fixture) {
		f.afterPeriods(1)
		tokens := [][]byte{f.poll("q", 1, time.Minute, time.Second)[0].GetLeaseToken()}
		_, err := f.ReleaseTasks(f.ctx, &v1.ReleaseTasksRequest{Namespace: "default", Queue: "q", LeaseTokens: tokens, Delay: durationpb.New(time.Hour)})
		require.NoError(f, err)
		f.update("q", &v1.QueueConfig{MaxLength: 1}, "max_length")
		f.add("q", spec("p"))
		time.Sleep(time.Second)
		shown := values(f, reg)
		for _, series := range []string{"schedule_events_total fired q", "tasks_total snoozed q", "tasks_total queue_full q"} {
			require.EqualValues(f, 1, shown[series], series)
		}
	})
}
