package explain_test

import (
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

func withTenMoreWorkers(f *matchingtest.Fixture) (*v1.QueueExplanation, *v1.QueueForecast_Outcome) {
	resp, err := f.ExplainQueue(f.Ctx, &v1.ExplainQueueRequest{Namespace: "default", Queue: "q", WhatIf: &v1.WhatIf{MoreWorkers: 10}})
	require.NoError(f, err)
	return resp.GetExplanation(), resp.GetForecast().GetChanged()
}

func TestExplain_offersNoWorkersForAnOutage(t *testing.T) {
	for name, c := range map[string]struct {
		snooze  time.Duration
		passing int64 // every so many attempts succeed all the same
		summary string
	}{
		"snoozed":        {10 * time.Second, 0, `^workers keep releasing tasks \(.*\) and have completed none in`},
		"released":       {0, 0, `^workers keep releasing tasks`},
		"mostly snoozed": {10 * time.Second, 15, `^9\d% of attempts are released`},
		"failed":         {-1, 0, `^100% of attempts are failing`},
	} {
		t.Run(name, func(t *testing.T) {
			matchingtest.InBubble(t, func(t *testing.T) {
				reg := prometheus.NewRegistry()
				f := matchingtest.TimelessFixture(t, matching.Options{Router: matchingtest.NewStore(t, ""), Partitions: 1, Registerer: reg})
				f.MakeQueue("q", 1)
				var down atomic.Bool
				var attempts atomic.Int64
				defer f.Handle(2, 700*time.Millisecond, func(task *v1.LeasedTask) {
					switch n := attempts.Add(1); {
					case !down.Load(), c.passing > 0 && n%c.passing == 0:
						f.Complete("q", task)
					case c.snooze < 0:
						f.FailTask("q", &v1.FailTasksRequest_Failure{LeaseToken: task.GetLeaseToken()})
					default:
						_, _ = f.ReleaseTasks(f.Ctx, &v1.ReleaseTasksRequest{Namespace: "default", Queue: "q", LeaseTokens: [][]byte{task.GetLeaseToken()}, Delay: durationpb.New(c.snooze)})
					}
				})()
				for second := range 250 {
					down.Store(second >= 70)
					f.AddSome("q", 2)
					if time.Sleep(time.Second); second > 130 && second%10 == 0 {
						e := f.QueueExplanation("q")
						require.Regexp(t, c.summary, e.GetSummary(), second)
						require.LessOrEqual(t, max(float64(e.GetWorkers().GetWanted()), matchingtest.MetricValues(t, reg)["workers_wanted q"]), 2.0, second)
					}
				}
				_, more := withTenMoreWorkers(f)
				require.Equal(t, v1.WaitCause_WAIT_CAUSE_FAILURES, more.GetLimitedBy())
				require.True(t, more.GetCaughtUp().GetAtLeast())

				e := f.Explain(f.Add("q", matchingtest.Spec(""))[0].GetId(), nil)
				require.Regexp(t, c.summary, e.GetReasons()[0].GetText())
				require.True(t, e.GetStart().GetAtLeast())
				for _, r := range e.GetReasons() {
					require.NotEqual(t, v1.WaitCause_WAIT_CAUSE_WORKERS_BUSY, r.GetCause())
				}
			})
		})
	}
}

// A worker completes two tasks a second, so 3,000 tasks are work for five in five minutes.
func TestExplainQueue_countsABurstOnlyAsABacklog(t *testing.T) {
	// The second half comes after the end of a minute, and thus of a tick and of a bucket.
	for _, gap := range []time.Duration{0, 2 * time.Second} {
		matchingtest.InBubble(t, func(t *testing.T) {
			reg := prometheus.NewRegistry()
			f := matchingtest.TimelessFixture(t, matching.Options{Router: matchingtest.NewStore(t, ""), Partitions: 1, Registerer: reg})
			f.MakeQueue("q", 1)
			defer f.Handle(2, 500*time.Millisecond, func(task *v1.LeasedTask) { f.Complete("q", task) })()
			time.Sleep(59 * time.Second)
			for range 3 {
				f.AddSome("q", 1000)
				time.Sleep(gap / 2)
			}
			var wanted float64
			for second := range 40 {
				time.Sleep(2 * time.Second)
				wanted = float64(f.QueueExplanation("q").GetWorkers().GetWanted())
				// The completions count as a rate for as long as the adds are recent.
				require.LessOrEqual(t, max(wanted, matchingtest.MetricValues(t, reg)["workers_wanted q"]), 9.0, "after %d s, with a gap of %v", 2*second, gap)
			}
			require.GreaterOrEqual(t, wanted, 4.0)
		})
	}
}

func TestExplainQueue_isBehindIfAKeyGetsMoreThanItCompletes(t *testing.T) {
	matchingtest.ToExplain(t, &v1.QueueConfig{KeyConcurrency: new(int32(1))}, func(f *matchingtest.Fixture) {
		defer f.Handle(3, 900*time.Millisecond, func(task *v1.LeasedTask) { f.Complete("q", task) })()
		for second := range 130 {
			f.AddSpecs(4, func(_ int, s *v1.TaskSpec) { s.Key = "k" })
			if time.Sleep(time.Second); second == 60 {
				require.False(f, f.QueueExplanation("q").GetBehind(), "no task has waited for a minute")
			}
		}
		time.Sleep(50 * time.Millisecond)
		e, more := withTenMoreWorkers(f)
		require.True(f, e.GetBehind(), "%v", e)
		require.Equal(f, v1.WaitCause_WAIT_CAUSE_BACKLOG, more.GetCaughtUp().GetNeverBecause())
		require.Equal(f, v1.WaitCause_WAIT_CAUSE_KEY_CONCURRENCY, more.GetLimitedBy())
	})
}

func TestExplain_knowsWhatTheEarlierTasksOfAGroupWaitFor(t *testing.T) {
	matchingtest.ToExplain(t, &v1.QueueConfig{Ordered: true}, func(f *matchingtest.Fixture) {
		f.Complete("q", workFor(f, 1, time.Second)...)
		add := func(key string, delay time.Duration, after ...*v1.TaskRef) string {
			s := matchingtest.Spec("")
			s.Key, s.Delay, s.After = key, durationpb.New(delay), after
			return f.Add("q", s)[0].GetId()
		}
		commands := func(e *v1.ExplainTaskResponse) (all []string) {
			for _, m := range e.GetReasons()[0].GetRemedies() {
				all = append(all, m.GetCommand())
			}
			return all
		}
		add("a", 3*time.Second)
		late := add("a", time.Hour)
		e := f.Explain(add("a", 0), nil)
		require.InDelta(f, 3601, e.GetStart().GetWait().AsDuration().Seconds(), 2)
		require.Contains(f, commands(e), "switchyard task reschedule q "+late)

		parent := add("", time.Hour)
		add("b", 0, &v1.TaskRef{Id: parent})
		e = f.Explain(add("b", 0), nil)
		require.InDelta(f, 3602, e.GetStart().GetWait().AsDuration().Seconds(), 2)
		require.False(f, e.GetStart().GetAtLeast())
		require.Contains(f, commands(e), "switchyard task reschedule q "+parent)

		add("c", time.Second)
		add("c", 0, &v1.TaskRef{Id: parent})
		require.True(f, f.Explain(add("c", 0), nil).GetStart().GetAtLeast())

		paused := f.Add("other", matchingtest.Spec(""))[0].GetId()
		_, err := f.PauseQueue(f.Ctx, &v1.PauseQueueRequest{Namespace: "default", Queue: "other"})
		require.NoError(f, err)
		add("d", 0, &v1.TaskRef{Queue: "other", Id: paused})
		e = f.Explain(add("d", 0), nil)
		require.Equal(f, v1.WaitCause_WAIT_CAUSE_DEPENDENCY, e.GetStart().GetNeverBecause())
		require.Contains(f, commands(e), "switchyard queue resume other")
	})
}

func TestExplain_aDependentWaitsOnlyForTheOperationThatRemovedItsParent(t *testing.T) {
	matchingtest.WithUpdates(t, &v1.QueueConfig{Partitions: 1}, func(f *matchingtest.Fixture) {
		pair := func(kind string) (parent, dependent string) {
			p, d := matchingtest.Spec(""), matchingtest.Spec("")
			p.Kind, d.After, d.IgnoreFailedDependencies = kind, []*v1.TaskRef{{Id: p.Id}}, true
			f.Add("q", p, d)
			return p.Id, d.Id
		}
		_, ofSlow := pair("slow")
		parent, ofQuick := pair("quick")
		f.AddSpecs(100, func(_ int, s *v1.TaskSpec) { s.Kind = "slow" })
		slow := f.StartUpdate(&matchingtest.TaskUpdate{Action: matchingtest.DoDrop, Filter: &v1.TaskFilter{Kinds: []string{"slow"}}, RateLimit: 5})
		time.Sleep(2 * time.Second)
		f.EndOf(f.StartUpdate(&matchingtest.TaskUpdate{Action: matchingtest.DoCancel, Ids: []string{parent}}))
		time.Sleep(time.Second)
		require.Equal(f, v1.TaskState_TASK_STATE_READY, f.Get("q", ofQuick).GetState())
		require.Equal(f, v1.TaskState_TASK_STATE_HELD, f.Get("q", ofSlow).GetState())
		f.Poll("q", 1, 0, time.Hour)
		require.Equal(f, "switchyard operation stop q "+slow, f.Explain(ofSlow, nil).GetReasons()[0].GetRemedies()[0].GetCommand())
		f.EndOf(slow)
		time.Sleep(time.Second)
		require.Equal(f, v1.TaskState_TASK_STATE_READY, f.Get("q", ofSlow).GetState())
		f.RequireSound("q")
	})
}

func TestExplainQueue_countsTheTasksThatAFullQueueDoesNotLetIn(t *testing.T) {
	matchingtest.WithUpdates(t, &v1.QueueConfig{Partitions: 1}, func(f *matchingtest.Fixture) {
		f.CreateWith("small", &v1.QueueConfig{Partitions: 1, MaxLength: 3})
		f.AddSpecs(20, nil)
		f.StartUpdate(&matchingtest.TaskUpdate{Action: matchingtest.DoMove, ToQueue: "small"})
		time.Sleep(time.Second)
		require.Equal(f, `17 tasks are waiting to enter another queue; an operation is moving tasks to queue "small"`, f.QueueExplanation("q").GetSummary())
		list, err := f.ListQueues(f.Ctx, &v1.ListQueuesRequest{Namespace: "default", PageSize: 10})
		require.NoError(f, err)
		outgoing := map[string]int64{}
		for _, e := range list.GetQueues() {
			outgoing[e.GetQueue().GetName()] = e.GetOutgoing()
		}
		require.Equal(f, []int64{17, 0}, []int64{outgoing["q"], outgoing["small"]})
	})
}

func TestExplain_saysThatWorkersWhichPromisedNothingMayHaveDied(t *testing.T) {
	matchingtest.ToExplain(t, nil, func(f *matchingtest.Fixture) {
		f.AddSome("q", 100)
		for range 30 {
			tasks := f.Poll("q", 2, time.Second, time.Hour)
			time.Sleep(time.Second)
			f.Complete("q", tasks...)
		}
		f.Poll("q", 2, time.Second, time.Hour)
		id := f.Add("q", matchingtest.Spec(""))[0].GetId()
		time.Sleep(87 * time.Second)
		e := f.Explain(id, nil)
		require.Regexp(f, `^2 tasks are running, but none has finished in 1m27s; 2 leased tasks have had no heartbeat for 1m27s$`, e.GetReasons()[0].GetText())
		require.True(f, e.GetStart().GetAtLeast())
		require.Zero(f, e.GetStart().GetWait().AsDuration())
	})
}
