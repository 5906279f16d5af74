package limits_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/assert"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
)

// Tasks take a second. The key "big" has a backlog behind a limit, and another key adds some tasks each second.
func TestWorkersWanted_countTasksBehindTheLimitOfAKeyAtItsRate(t *testing.T) {
	limit := func(rate float64, partitions int32) *v1.QueueConfig {
		return &v1.QueueConfig{Partitions: partitions, FairnessKeys: []*v1.FairnessKey{{Key: "big", RateLimit: &rate}}}
	}
	const rateLimit, held = v1.QueueExplanation_CAUSE_RATE_LIMIT, v1.QueueExplanation_CAUSE_HELD
	for name, c := range map[string]struct {
		config        *v1.QueueConfig
		workers, adds int
		follow        bool
		least, most   int
		cause         v1.QueueExplanation_Cause // unspecified: any
	}{
		"the workers are just busy":    {limit(0.2, 1), 2, 2, false, 3, 4, rateLimit},
		"the limit is 0":               {limit(0, 1), 2, 2, false, 3, 3, rateLimit},
		"four partitions":              {limit(2, 4), 3, 0, false, 2, 4, rateLimit},
		"too many workers":             {limit(0.2, 1), 20, 3, false, 4, 5, rateLimit},
		"the other key needs more":     {limit(0.2, 1), 2, 10, true, 11, 17, 0},
		"the limit is out of reach":    {limit(100, 1), 2, 0, false, 9, 11, v1.QueueExplanation_CAUSE_BACKLOG},
		"a limit on the key's leases":  {&v1.QueueConfig{Partitions: 1, KeyConcurrency: new(int32(1))}, 3, 2, false, 3, 4, 0},
		"a group over four partitions": {&v1.QueueConfig{Partitions: 4, Ordered: true}, 4, 2, false, 3, 5, held},
	} {
		t.Run(name, func(t *testing.T) {
			matchingtest.InBubble(t, func(t *testing.T) {
				reg := prometheus.NewRegistry()
				f := matchingtest.TimelessFixture(t, matching.Options{Router: matchingtest.NewStore(t, ""), Partitions: 1, Registerer: reg})
				_, err := f.CreateQueue(f.Ctx, &v1.CreateQueueRequest{Namespace: "default", Queue: "q", Config: c.config})
				assert.NoError(t, err)
				keyed := len(c.config.GetFairnessKeys()) == 0
				for range 12 {
					tasks := matchingtest.SharedSpecs(250, "big", 0)
					for _, task := range tasks {
						if keyed {
							task.Key = "big"
						}
					}
					f.Add("q", tasks...)
				}
				workers := &matchingtest.Crew{F: f, Queue: "q", Run: time.Second}
				defer workers.Stop()
				time.Sleep(100 * time.Millisecond)
				workers.Resize(c.workers)
				var course []string
				defer func() { t.Log(course) }()
				const seconds = 150
				for second := range seconds {
					if c.adds > 0 {
						f.Add("q", matchingtest.SharedSpecs(c.adds, "small", 0)...)
					}
					if time.Sleep(700 * time.Millisecond); second%7 == 6 {
						e, metric := f.QueueExplanation("q"), int(matchingtest.MetricValues(t, reg)["workers_wanted q"])
						wanted := int(e.GetWorkers().GetWanted())
						course = append(course, fmt.Sprint(wanted, "/", metric, ":", int(e.GetCause())))
						if second > 90 {
							assert.GreaterOrEqual(t, min(wanted, metric), c.least, "%v", e)
							assert.LessOrEqual(t, max(wanted, metric), c.most, "%v", e)
							assert.True(t, c.cause == 0 || c.cause == e.GetCause(), "%v", e)
						}
						if !keyed && c.config.GetFairnessKeys()[0].GetRateLimit() == 0 {
							assert.Nil(t, e.GetDoneIn())
						}
						if c.follow {
							workers.Resize(wanted)
						}
					}
					time.Sleep(300 * time.Millisecond)
				}
				share := matchingtest.MetricValues(t, reg)["rate_limited_seconds_total q"] / seconds
				t.Log(share)
				if c.cause != 0 {
					assert.Equal(t, c.cause == rateLimit, share > 0.5, "the alerts take more than a half for a limit, and it is %g", share)
				}
			})
		})
	}
}

func TestExplainQueue_needsNoWorkersToKeepUpWithASingleBurst(t *testing.T) {
	matchingtest.InBubble(t, func(t *testing.T) {
		f := matchingtest.TimelessFixture(t, matching.Options{Router: matchingtest.NewStore(t, ""), Partitions: 1})
		f.MakeQueue("q", 1)
		workers := &matchingtest.Crew{F: f, Queue: "q", Run: time.Second}
		defer workers.Stop()
		workers.Resize(2)
		f.AddSome("q", 1000)
		time.Sleep(18500 * time.Millisecond)
		e := f.QueueExplanation("q")
		assert.Positive(t, e.GetWorkers().GetToFinishInHour(), "%v", e)
		assert.LessOrEqual(t, e.GetWorkers().GetToKeepUp(), int32(3), "%v", e)
	})
}
