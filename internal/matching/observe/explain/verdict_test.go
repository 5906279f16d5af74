package explain_test

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
)

// One worker with two places runs tasks of half a second, and two are added each second. Then a service that the tasks
// call hangs for four minutes.
func TestExplainQueue_asksForNoMoreWorkersWhileTasksHang(t *testing.T) {
	for name, c := range map[string]struct {
		timeout time.Duration
		summary string
		next    string
	}{
		"with a timeout": {20 * time.Second, "^100% of attempts are failing$", "switchyard queue errors q"},
		"without":        {time.Hour, `^2 tasks are running, but none has finished in \dm\d+s; 2 leased tasks have had no heartbeat`, "switchyard task list q --state leased"},
	} {
		t.Run(name, func(t *testing.T) {
			matchingtest.InBubble(t, func(t *testing.T) {
				reg := prometheus.NewRegistry()
				f := matchingtest.TimelessFixture(t, matching.Options{Router: matchingtest.NewStore(t, ""), Partitions: 1, Registerer: reg})
				f.MakeQueue("q", 1)
				var broken, over atomic.Bool
				var places sync.WaitGroup
				defer func() { over.Store(true); broken.Store(false); places.Wait() }()
				for range 2 {
					places.Go(func() {
						for !over.Load() {
							for _, task := range f.Poll("q", 1, 5*time.Second, 10*time.Minute) {
								began := time.Now()
								for time.Sleep(500 * time.Millisecond); broken.Load() && time.Since(began) < c.timeout; {
									time.Sleep(time.Second)
								}
								if broken.Load() {
									f.FailTask("q", &v1.FailTasksRequest_Failure{LeaseToken: task.GetLeaseToken(), Error: "timeout"})
								} else {
									f.Complete("q", task)
								}
							}
						}
					})
				}
				run := func(seconds int, check func(second int, e *v1.QueueExplanation, metric float64)) {
					for second := range seconds {
						f.AddSome("q", 2)
						// The checks come at moments when the workers do nothing, so that no order of goroutines matters.
						if time.Sleep(900 * time.Millisecond); second%5 == 4 {
							check(second, f.QueueExplanation("q"), matchingtest.MetricValues(t, reg)["workers_wanted q"])
						}
						time.Sleep(100 * time.Millisecond)
					}
				}
				run(80, func(int, *v1.QueueExplanation, float64) {})

				broken.Store(true)
				done := 2.1
				run(240, func(second int, e *v1.QueueExplanation, metric float64) {
					require.EqualValues(t, 1, e.GetWorkers().GetWanted(), "after %d s: %v", second, e)
					require.EqualValues(t, 1, metric, "after %d s", second)
					require.LessOrEqual(t, e.GetCompleteRate(), done+0.05, "after %d s", second)
					if done = e.GetCompleteRate(); second > 35 {
						require.Zero(t, done)
						require.Zero(t, e.GetWorkers().GetRatePerWorker())
						require.EqualValues(t, 1, e.GetWorkers().GetToKeepUp(), "after %d s: %v", second, e)
					}
					if second > 130 {
						require.Regexp(t, c.summary, e.GetSummary())
						require.Equal(t, c.next, e.GetNextStep())
					}
				})

				// 2/s at 80 % and 480 tasks in five minutes are work for two workers that complete 4/s.
				broken.Store(false)
				run(150, func(second int, e *v1.QueueExplanation, metric float64) {
					require.LessOrEqual(t, max(float64(e.GetWorkers().GetWanted()), metric), 3.0, "after %d s: %v", second, e)
				})
			})
		})
	}
}

func TestExplainQueue_takesNeitherABurstNorWorkThatHasStoppedForARate(t *testing.T) {
	matchingtest.ToExplain(t, &v1.QueueConfig{RateLimit: new(1.0)}, func(f *matchingtest.Fixture) {
		workers := &matchingtest.Crew{F: f, Queue: "q", Run: 200 * time.Millisecond}
		workers.Resize(1)
		defer workers.Stop()
		f.AddSome("q", 900)
		time.Sleep(3 * time.Minute)
		e := f.QueueExplanation("q")
		require.Zero(f, e.GetAddRate())
		require.Zero(f, e.GetWorkers().GetToKeepUp())
		require.InEpsilon(f, 720, e.GetDoneIn().AsDuration().Seconds(), 0.1)
		require.Equal(f, "switchyard queue update q --rate-limit 2", e.GetNextStep())

		workers.Stop()
		for range 9 {
			time.Sleep(35 * time.Second)
			require.Zero(f, f.QueueExplanation("q").GetCompleteRate())
		}
	})
}

func TestExplainQueue_callsNoQueueIdleOrCaughtUpWhoseTasksCannotStart(t *testing.T) {
	fail := func(f *matchingtest.Fixture, n int) {
		for _, task := range f.Poll("q", n, time.Second, time.Hour) {
			f.FailTask("q", &v1.FailTasksRequest_Failure{LeaseToken: task.GetLeaseToken(), Error: "no"})
		}
	}
	for summary, c := range map[string]struct {
		config *v1.QueueConfig
		key    string
		then   func(*matchingtest.Fixture)
		counts []int64 // held, delayed and dead
		next   string
		never  v1.WaitCause
	}{
		"9 tasks are held and none are running; 1 task is dead": {
			&v1.QueueConfig{Ordered: true, MaxAttempts: 1}, "k", func(f *matchingtest.Fixture) { fail(f, 1) },
			[]int64{9, 0, 1}, "switchyard task list q --state dead", v1.WaitCause_WAIT_CAUSE_GROUP,
		},
		"10 tasks are held because key concurrency is 0": {
			&v1.QueueConfig{KeyConcurrency: new(int32(0))}, "k", func(*matchingtest.Fixture) {},
			[]int64{10, 0, 0}, "switchyard queue update q --key-concurrency 1", v1.WaitCause_WAIT_CAUSE_KEY_CONCURRENCY,
		},
		"9 tasks are held by keys or dependencies; 1 leased task has had no heartbeat for 2m0s": {
			&v1.QueueConfig{KeyConcurrency: new(int32(1))}, "k", func(f *matchingtest.Fixture) { f.Poll("q", 1, time.Second, time.Hour) },
			[]int64{9, 0, 0}, "switchyard task list q --state held", 0,
		},
		"100% of attempts are failing": {
			&v1.QueueConfig{Retry: &v1.RetryPolicy{InitialBackoff: durationpb.New(time.Hour)}}, "", func(f *matchingtest.Fixture) { fail(f, 10) },
			[]int64{0, 10, 0}, "switchyard queue errors q", 0,
		},
	} {
		matchingtest.ToExplain(t, c.config, func(f *matchingtest.Fixture) {
			for range 10 {
				task := matchingtest.Spec("x")
				task.Key = c.key
				f.Add("q", task)
			}
			c.then(f)
			time.Sleep(2 * time.Minute)
			resp, err := f.ExplainQueue(f.Ctx, &v1.ExplainQueueRequest{Namespace: "default", Queue: "q", WhatIf: &v1.WhatIf{MoreWorkers: 1}})
			require.NoError(f, err)
			e, caughtUp := resp.GetExplanation(), resp.GetForecast().GetChanged().GetCaughtUp()
			require.Equal(f, summary, e.GetSummary())
			require.Equal(f, c.counts, []int64{e.GetHeld(), e.GetDelayed() + e.GetRetrying(), e.GetDead()}, summary)
			require.Equal(f, c.next, e.GetNextStep())
			require.Equal(f, c.never, caughtUp.GetNeverBecause(), summary)
			require.Equal(f, c.never == 0, caughtUp.GetAtLeast(), summary)
		})
	}
}

func TestExplain_blamesBusyWorkersThatHaveNeverEndedATask(t *testing.T) {
	matchingtest.ToExplain(t, nil, func(f *matchingtest.Fixture) {
		f.AddSome("q", 2)
		f.Poll("q", 2, time.Second, time.Hour)
		first := f.Add("q", matchingtest.Spec("x"))[0].GetId()
		f.AddSome("q", 27)
		time.Sleep(3 * time.Minute)
		reasons := f.Explain(first, nil).GetReasons()
		require.Len(f, reasons, 1)
		require.Equal(f, v1.WaitCause_WAIT_CAUSE_WORKERS_BUSY, reasons[0].GetCause())

		e := f.QueueExplanation("q")
		require.Regexp(f, "^2 tasks are running, but none has finished in 3m0s; 2 leased tasks have had no heartbeat", e.GetSummary())
		require.Zero(f, e.GetAddRate())
		require.EqualValues(f, 1, e.GetWorkers().GetWanted())
	})
}
