package observe_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
)

// inVirtualTime runs a test against an engine whose clock moves only when the test sleeps.
func inVirtualTime(t *testing.T, test func(f *matchingtest.Fixture, shown func() map[string]float64)) {
	matchingtest.InBubble(t, func(t *testing.T) {
		f := matchingtest.TimelessFixture(t, matching.Options{Router: matchingtest.NewStore(t, ""), Partitions: 1})
		f.MakeQueue("q", 1)
		test(f, func() map[string]float64 { synctest.Wait(); return f.ActivityOf() })
	})
}

func TestMetrics_tell_how_long_tasks_waited_and_ran(t *testing.T) {
	inVirtualTime(t, func(f *matchingtest.Fixture, shown func() map[string]float64) {
		delayed := matchingtest.Spec("delayed")
		delayed.Delay = durationpb.New(15 * time.Second)
		f.Add("q", matchingtest.Spec("at once"), delayed)
		time.Sleep(20 * time.Second)
		tasks := f.Poll("q", 2, time.Second, time.Minute)
		require.Len(f, tasks, 2)
		require.InDelta(f, 20+5, shown()["task_wait_seconds q"], 0.1, "a delay is no wait")

		time.Sleep(2 * time.Second)
		f.FailTask("q", &v1.FailTasksRequest_Failure{LeaseToken: tasks[0].GetLeaseToken(), NotRetryable: true})
		f.UnloadAll("q", 1)
		f.Describe("q")
		time.Sleep(5 * time.Second)
		f.Complete("q", tasks[1])
		require.InDelta(f, 2+7, shown()["task_run_seconds q"], 0.1, "a new owner knows when the lease began")

		reg := prometheus.NewRegistry()
		reg.MustRegister(f.Activity)
		families, err := reg.Gather()
		require.NoError(f, err)
		upTo := map[float64]uint64{}
		for _, family := range families {
			if family.GetName() == "switchyard_matching_task_run_seconds" {
				for _, b := range family.GetMetric()[0].GetHistogram().GetBucket() {
					upTo[b.GetUpperBound()] = b.GetCumulativeCount()
				}
			}
		}
		require.Equal(f, []uint64{0, 1, 2, 2}, []uint64{upTo[1], upTo[2.5], upTo[10], upTo[3600]})
	})
}

func TestMetrics_count_failures_and_expired_leases_by_kind(t *testing.T) {
	inVirtualTime(t, func(f *matchingtest.Fixture, shown func() map[string]float64) {
		fails, crashes := matchingtest.Spec(""), matchingtest.Spec("")
		fails.Kind, crashes.Kind = "fails", "crashes"
		f.Add("q", fails, crashes)
		f.FailTask("q", &v1.FailTasksRequest_Failure{LeaseToken: f.Poll("q", 2, time.Second, 10*time.Second)[0].GetLeaseToken()})
		time.Sleep(time.Minute)
		m := shown()
		require.Equal(f, []float64{1, 1}, []float64{m["task_failures_total fails q"], m["task_failures_total crashes q"]})
		require.Less(f, m["task_run_seconds q"], 1.0, "nobody knows how long the task of an expired lease ran")
	})
}

func TestMetrics_count_polls_by_outcome(t *testing.T) {
	inVirtualTime(t, func(f *matchingtest.Fixture, shown func() map[string]float64) {
		f.Add("q", matchingtest.Specs(2)...)
		require.Len(f, f.Poll("q", 2, time.Second, time.Hour), 2)
		require.Empty(f, f.Poll("q", 1, 5*time.Second, 0))
		ctx, cancel := context.WithTimeout(f.Ctx, time.Second)
		defer cancel()
		_, _ = f.PollTasks(ctx, matchingtest.PollRequest("q", 1, time.Minute))
		m := shown()
		require.Equal(f, []float64{1, 1, 1, 0}, []float64{m["polls_total tasks q"], m["polls_total empty q"], m["polls_total cancelled q"], m["polls_total failed q"]})
	})
}

func TestMetrics_count_the_time_in_which_workers_wait_for_a_rate_limit(t *testing.T) {
	inVirtualTime(t, func(f *matchingtest.Fixture, shown func() map[string]float64) {
		f.Update("q", &v1.QueueConfig{RateLimit: proto.Float64(0.1)}, "rate_limit")
		f.Add("q", matchingtest.Specs(10)...)
		began := time.Now()
		for range 4 {
			require.Len(f, f.Poll("q", 1, time.Minute, time.Hour), 1)
		}
		waited := time.Since(began).Seconds()
		require.Greater(f, waited, 29.0)
		time.Sleep(time.Minute) // Once the limit has another token, the busy workers are why tasks wait.
		require.InDelta(f, waited+10, shown()["rate_limited_seconds_total q"], 0.1)
	})
}
