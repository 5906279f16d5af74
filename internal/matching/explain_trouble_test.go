package matching

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// handle starts workers with one place each, until stop is called. They pass each task to end after some time.
func (f *fixture) handle(workers int, run time.Duration, end func(*v1.LeasedTask)) (stop func()) {
	var over atomic.Bool
	var all sync.WaitGroup
	for i := range workers {
		all.Go(func() {
			for !over.Load() {
				req := pollRequest("q", 1, 5*time.Second)
				req.Identity = string(rune('a' + i))
				resp, _ := f.PollTasks(f.ctx, req)
				for _, task := range resp.GetTasks() {
					time.Sleep(run)
					end(task)
				}
			}
		})
	}
	return func() { over.Store(true); all.Wait() }
}

func (f *fixture) withTenMoreWorkers() (*v1.QueueExplanation, *v1.QueueForecast_Outcome) {
	resp, err := f.ExplainQueue(f.ctx, &v1.ExplainQueueRequest{Namespace: "default", Queue: "q", WhatIf: &v1.WhatIf{MoreWorkers: 10}})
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
			inBubble(t, func(t *testing.T) {
				reg := prometheus.NewRegistry()
				f := timelessFixture(t, Options{Router: newStore(t, ""), Partitions: 1, Registerer: reg})
				f.makeQueue("q", 1)
				var down atomic.Bool
				var attempts atomic.Int64
				defer f.handle(2, 700*time.Millisecond, func(task *v1.LeasedTask) {
					switch n := attempts.Add(1); {
					case !down.Load(), c.passing > 0 && n%c.passing == 0:
						f.complete("q", task)
					case c.snooze < 0:
						f.fail("q", &v1.FailTasksRequest_Failure{LeaseToken: task.GetLeaseToken()})
					default:
						_, _ = f.ReleaseTasks(f.ctx, &v1.ReleaseTasksRequest{Namespace: "default", Queue: "q", LeaseTokens: [][]byte{task.GetLeaseToken()}, Delay: durationpb.New(c.snooze)})
					}
				})()
				for second := range 250 {
					down.Store(second >= 70)
					f.addSome("q", 2)
					if time.Sleep(time.Second); second > 130 && second%10 == 0 {
						e := f.explainQueue("q")
						require.Regexp(t, c.summary, e.GetSummary(), second)
						require.LessOrEqual(t, max(float64(e.GetWorkers().GetWanted()), values(t, reg)["workers_wanted q"]), 2.0, second)
					}
				}
				_, more := f.withTenMoreWorkers()
				require.Equal(t, v1.WaitCause_WAIT_CAUSE_FAILURES, more.GetLimitedBy())
				require.True(t, more.GetCaughtUp().GetAtLeast())

				e := f.explain(f.add("q", spec(""))[0].GetId(), nil)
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
		inBubble(t, func(t *testing.T) {
			reg := prometheus.NewRegistry()
			f := timelessFixture(t, Options{Router: newStore(t, ""), Partitions: 1, Registerer: reg})
			f.makeQueue("q", 1)
			defer f.handle(2, 500*time.Millisecond, func(task *v1.LeasedTask) { f.complete("q", task) })()
			time.Sleep(59 * time.Second)
			for range 3 {
				f.addSome("q", 1000)
				time.Sleep(gap / 2)
			}
			var wanted float64
			for second := range 40 {
				time.Sleep(2 * time.Second)
				wanted = float64(f.explainQueue("q").GetWorkers().GetWanted())
				// The completions count as a rate for as long as the adds are recent.
				require.LessOrEqual(t, max(wanted, values(t, reg)["workers_wanted q"]), 9.0, "after %d s, with a gap of %v", 2*second, gap)
			}
			require.GreaterOrEqual(t, wanted, 4.0)
		})
	}
}

func TestExplainQueue_isBehindIfAKeyGetsMoreThanItCompletes(t *testing.T) {
	toExplain(t, &v1.QueueConfig{KeyConcurrency: new(int32(1))}, func(f *fixture) {
		defer f.handle(3, 900*time.Millisecond, func(task *v1.LeasedTask) { f.complete("q", task) })()
		for second := range 130 {
			f.addSpecs(4, func(_ int, s *v1.TaskSpec) { s.Key = "k" })
			if time.Sleep(time.Second); second == 60 {
				require.False(f, f.explainQueue("q").GetBehind(), "no task has waited for a minute")
			}
		}
		time.Sleep(50 * time.Millisecond)
		e, more := f.withTenMoreWorkers()
		require.True(f, e.GetBehind(), "%v", e)
		require.Equal(f, v1.WaitCause_WAIT_CAUSE_BACKLOG, more.GetCaughtUp().GetNeverBecause())
		require.Equal(f, v1.WaitCause_WAIT_CAUSE_KEY_CONCURRENCY, more.GetLimitedBy())
	})
}

func TestExplain_knowsWhatTheEarlierTasksOfAGroupWaitFor(t *testing.T) {
	toExplain(t, &v1.QueueConfig{Ordered: true}, func(f *fixture) {
		f.complete("q", f.workFor(1, time.Second)...)
		add := func(key string, delay time.Duration, after ...*v1.TaskRef) string {
			s := spec("")
			s.Key, s.Delay, s.After = key, durationpb.New(delay), after
			return f.add("q", s)[0].GetId()
		}
		commands := func(e *v1.ExplainTaskResponse) (all []string) {
			for _, m := range e.GetReasons()[0].GetRemedies() {
				all = append(all, m.GetCommand())
			}
			return all
		}
		add("a", 3*time.Second)
		late := add("a", time.Hour)
		e := f.explain(add("a", 0), nil)
		require.InDelta(f, 3601, e.GetStart().GetWait().AsDuration().Seconds(), 2)
		require.Contains(f, commands(e), "switchyard task reschedule q "+late)

		parent := add("", time.Hour)
		add("b", 0, &v1.TaskRef{Id: parent})
		e = f.explain(add("b", 0), nil)
		require.InDelta(f, 3602, e.GetStart().GetWait().AsDuration().Seconds(), 2)
		require.False(f, e.GetStart().GetAtLeast())
		require.Contains(f, commands(e), "switchyard task reschedule q "+parent)

		add("c", time.Second)
		add("c", 0, &v1.TaskRef{Id: parent})
		require.True(f, f.explain(add("c", 0), nil).GetStart().GetAtLeast())

		paused := f.add("other", spec(""))[0].GetId()
		_, err := f.PauseQueue(f.ctx, &v1.PauseQueueRequest{Namespace: "default", Queue: "other"})
		require.NoError(f, err)
		add("d", 0, &v1.TaskRef{Queue: "other", Id: paused})
		e = f.explain(add("d", 0), nil)
		require.Equal(f, v1.WaitCause_WAIT_CAUSE_DEPENDENCY, e.GetStart().GetNeverBecause())
		require.Contains(f, commands(e), "switchyard queue resume other")
	})
}

func TestExplain_aDependentWaitsOnlyForTheOperationThatRemovedItsParent(t *testing.T) {
	withUpdates(t, &v1.QueueConfig{Partitions: 1}, func(f *fixture) {
		pair := func(kind string) (parent, dependent string) {
			p, d := spec(""), spec("")
			p.Kind, d.After, d.IgnoreFailedDependencies = kind, []*v1.TaskRef{{Id: p.Id}}, true
			f.add("q", p, d)
			return p.Id, d.Id
		}
		_, ofSlow := pair("slow")
		parent, ofQuick := pair("quick")
		f.addSpecs(100, func(_ int, s *v1.TaskSpec) { s.Kind = "slow" })
		slow := f.startUpdate(&taskUpdate{Action: doDrop, Filter: &v1.TaskFilter{Kinds: []string{"slow"}}, RateLimit: 5})
		time.Sleep(2 * time.Second)
		f.endOf(f.startUpdate(&taskUpdate{Action: doCancel, Ids: []string{parent}}))
		time.Sleep(time.Second)
		require.Equal(f, v1.TaskState_TASK_STATE_READY, f.get("q", ofQuick).GetState())
		require.Equal(f, v1.TaskState_TASK_STATE_HELD, f.get("q", ofSlow).GetState())
		f.poll("q", 1, 0, time.Hour)
		require.Equal(f, "switchyard operation stop q "+slow, f.explain(ofSlow, nil).GetReasons()[0].GetRemedies()[0].GetCommand())
		f.endOf(slow)
		time.Sleep(time.Second)
		require.Equal(f, v1.TaskState_TASK_STATE_READY, f.get("q", ofSlow).GetState())
		f.requireSound("q")
	})
}

func TestExplainQueue_countsTheTasksThatAFullQueueDoesNotLetIn(t *testing.T) {
	withUpdates(t, &v1.QueueConfig{Partitions: 1}, func(f *fixture) {
		f.createWith("small", &v1.QueueConfig{Partitions: 1, MaxLength: 3})
		f.addSpecs(20, nil)
		f.startUpdate(&taskUpdate{Action: doMove, ToQueue: "small"})
		time.Sleep(time.Second)
		require.Equal(f, `17 tasks are waiting to enter another queue; an operation is moving tasks to queue "small"`, f.explainQueue("q").GetSummary())
		list, err := f.ListQueues(f.ctx, &v1.ListQueuesRequest{Namespace: "default", PageSize: 10})
		require.NoError(f, err)
		outgoing := map[string]int64{}
		for _, e := range list.GetQueues() {
			outgoing[e.GetQueue().GetName()] = e.GetOutgoing()
		}
		require.Equal(f, []int64{17, 0}, []int64{outgoing["q"], outgoing["small"]})
	})
}

func TestExplain_saysThatWorkersWhichPromisedNothingMayHaveDied(t *testing.T) {
	toExplain(t, nil, func(f *fixture) {
		f.addSome("q", 100)
		for range 30 {
			tasks := f.poll("q", 2, time.Second, time.Hour)
			time.Sleep(time.Second)
			f.complete("q", tasks...)
		}
		f.poll("q", 2, time.Second, time.Hour)
		id := f.add("q", spec(""))[0].GetId()
		time.Sleep(87 * time.Second)
		e := f.explain(id, nil)
		require.Regexp(f, `^2 tasks are running, but none has finished in 1m27s; 2 leased tasks have had no heartbeat for 1m27s$`, e.GetReasons()[0].GetText())
		require.True(f, e.GetStart().GetAtLeast())
		require.Zero(f, e.GetStart().GetWait().AsDuration())
	})
}
