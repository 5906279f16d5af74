package observe_test

import (
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
)

// withMetrics runs a test in virtual time, with a queue "q" and a function that scrapes all metrics.
func withMetrics(t *testing.T, config *v1.QueueConfig, test func(f *matchingtest.Fixture, scrape func() map[string]float64)) {
	matchingtest.InBubble(t, func(t *testing.T) {
		reg := prometheus.NewRegistry()
		f := matchingtest.TimelessFixture(t, matching.Options{Router: matchingtest.NewStore(t, ""), Partitions: 1, Registerer: reg})
		_, err := f.CreateQueue(f.Ctx, &v1.CreateQueueRequest{Namespace: "default", Queue: "q", Config: config})
		require.NoError(t, err)
		test(f, func() map[string]float64 { return matchingtest.MetricValues(t, reg) })
	})
}

func TestMetrics_have_the_age_of_a_backlog_behind_a_key(t *testing.T) {
	const age = "key_backlog_age_seconds q"
	for name, config := range map[string]*v1.QueueConfig{"limit": {KeyConcurrency: new(int32(1))}, "group": {Ordered: true}} {
		t.Run(name, func(t *testing.T) {
			withMetrics(t, config, func(f *matchingtest.Fixture, scrape func() map[string]float64) {
				// Dependents are held too, but not by a key, and must not hide those that are.
				for range 2 {
					parent := f.AddSpecs(1, func(_ int, s *v1.TaskSpec) { s.Delay = durationpb.New(24 * time.Hour) })[0]
					f.AddSpecs(550, func(_ int, s *v1.TaskSpec) { s.After = []*v1.TaskRef{{Id: parent.Id}} })
				}
				time.Sleep(time.Minute)
				require.EqualValues(f, 1100, scrape()["tasks q held"])
				require.NotContains(f, scrape(), age)

				f.AddSpecs(2, func(_ int, s *v1.TaskSpec) { s.Key = "k" })
				f.AddSpecs(1, func(_ int, s *v1.TaskSpec) { s.Key, s.Delay = "k", durationpb.New(time.Minute) })
				first := f.Poll("q", 1, time.Second, time.Hour)
				time.Sleep(2 * time.Minute)
				require.Zero(f, scrape()["backlog_age_seconds q"])
				require.InDelta(f, 120, scrape()[age], 1)

				f.Complete("q", first...)
				time.Sleep(time.Second)
				f.UnloadAll("q", 1)
				time.Sleep(2 * time.Minute)
				require.InDelta(f, 180, scrape()[age], 2, "the delay does not count")

				f.Complete("q", f.Poll("q", 1, time.Second, time.Hour)...)
				time.Sleep(time.Minute)
				require.NotContains(f, scrape(), age)
			})
		})
	}
}

func TestMetrics_of_a_queue_go_soon_after_its_last_task(t *testing.T) {
	withMetrics(t, &v1.QueueConfig{}, func(f *matchingtest.Fixture, scrape func() map[string]float64) {
		f.AddSome("q", 1)
		task := f.Poll("q", 1, time.Second, time.Hour)
		time.Sleep(10 * time.Minute)
		for _, name := range []string{"waiting_polls q", "workers_wanted q", "tasks_total added q"} {
			require.Contains(f, scrape(), name)
		}
		f.Complete("q", task...)
		time.Sleep(time.Second)
		require.NotContains(f, scrape(), "waiting_polls q")
		time.Sleep(90 * time.Second)
		require.NotContains(f, scrape(), "workers_wanted q")
		require.EqualValues(f, 1, scrape()["tasks_total completed q"])
		time.Sleep(90 * time.Second)
		for name := range scrape() {
			require.NotContains(f, strings.Fields(name), "q")
		}
	})
}
