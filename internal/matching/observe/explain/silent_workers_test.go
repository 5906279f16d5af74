package explain_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
)

// A worker completes a task in a second, and three are added in two seconds. So two workers are enough.
func TestWorkersWanted_leaveOutKilledWorkersWhoseLeasesAreLong(t *testing.T) {
	for _, heartbeat := range []int32{15, 0} {
		t.Run(fmt.Sprint("heartbeat ", heartbeat), func(t *testing.T) {
			matchingtest.InBubble(t, func(t *testing.T) {
				reg := prometheus.NewRegistry()
				f := matchingtest.TimelessFixture(t, matching.Options{Router: matchingtest.NewStore(t, ""), Registerer: reg})
				f.MakeQueue("q", 2)
				f.AddSome("q", 3)
				for _, name := range []string{"x", "y", "z"} {
					f.TakeFor(name, 1, heartbeat)
				}
				defer f.Handle(2, time.Second, func(task *v1.LeasedTask) { f.Complete("q", task) })()
				for second := 0; second < 200; second += 2 {
					f.AddSome("q", 3)
					if time.Sleep(2 * time.Second); second >= 130 && second%10 == 0 {
						require.EqualValues(t, 2, f.QueueExplanation("q").GetWorkers().GetWanted(), second)
						require.EqualValues(t, 2, matchingtest.MetricValues(t, reg)["workers_wanted q"], second)
					}
				}
				e, more := withTenMoreWorkers(f)
				require.EqualValues(t, 2, e.GetWorkers().GetPresent())
				require.InDelta(t, 1, e.GetWorkers().GetRatePerWorker(), 0.15)
				require.EqualValues(t, 12, more.GetWorkers())
				require.Contains(t, e.GetSummary(), "; 3 silent workers hold 3 tasks for up to 56m")
				require.Equal(t, "switchyard task update q --release --silent", e.GetSilent().GetReleaseCommand())
				require.EqualValues(t, 3, matchingtest.MetricValues(t, reg)["silent_tasks q"])
				f.EndOf(f.StartUpdate(&matchingtest.TaskUpdate{Action: matchingtest.DoRelease, Filter: &v1.TaskFilter{Silent: true}}))
				time.Sleep(time.Minute)
				require.NotContains(t, matchingtest.MetricValues(t, reg), "silent_tasks q")
			})
		})
	}
}

func TestWorkersWanted_doNotGrowWhileTasksKillTheirWorkers(t *testing.T) {
	matchingtest.ToExplain(t, nil, func(f *matchingtest.Fixture) {
		stop := f.Handle(2, time.Second, func(task *v1.LeasedTask) { f.Complete("q", task) })
		for range 75 {
			f.AddSome("q", 3)
			time.Sleep(2 * time.Second)
		}
		stop()
		// Each replacement takes one task and dies, while the backlog grows. No lease expires.
		for round := range 8 {
			f.AddSome("q", 200)
			f.TakeFor(fmt.Sprint("first-", round), 1, 15)
			f.TakeFor(fmt.Sprint("second-", round), 1, 15)
			for range 3 {
				time.Sleep(15 * time.Second)
				e := f.QueueExplanation("q")
				require.Equal(f, int32(2), e.GetWorkers().GetWanted(), "round %d: %v", round, e)
			}
		}
	})
}

func TestExplainQueue_aWorkerIsSilentOnlyWhileItMissesItsHeartbeats(t *testing.T) {
	matchingtest.ToExplain(t, nil, func(f *matchingtest.Fixture) {
		f.AddSome("q", 2)
		task := f.TakeFor("w", 1, 15)[0]
		f.TakeFor("plain", 1, 0)
		for range 10 {
			time.Sleep(29 * time.Second)
			require.Nil(f, f.QueueExplanation("q").GetSilent())
			require.Empty(f, f.ShowLife(task))
		}
		time.Sleep(31 * time.Second)
		e := f.QueueExplanation("q")
		require.Equal(f, []string{"w"}, e.GetSilent().GetWorkers(), "nothing shows that the other task should have ended")
		require.Equal(f, []int64{2, 1}, []int64{e.GetLeased(), int64(e.GetWorkers().GetPresent())})
		require.WithinDuration(f, time.Now().Add(time.Hour-31*time.Second), e.GetSilent().GetUntil().AsTime(), time.Second)
		require.Equal(f, "switchyard task update q "+task.GetId()+" --release", f.Explain(task.GetId(), nil).GetReasons()[0].GetRemedies()[0].GetCommand())
		require.Empty(f, f.Poll("q", 1, 0, 0), "the lease is still valid")

		require.Empty(f, f.ShowLife(task))
		require.Nil(f, f.QueueExplanation("q").GetSilent())
		require.Empty(f, f.Explain(task.GetId(), nil).GetReasons())
	})
}

func TestExplainQueue_aNewProcessWithTheSameNameDoesNotHideTheTasksOfTheOldOne(t *testing.T) {
	matchingtest.ToExplain(t, nil, func(f *matchingtest.Fixture) {
		f.AddSome("q", 2)
		old := f.TakeFor("w", 1, 15)[0]
		time.Sleep(40 * time.Second)
		e := f.QueueExplanation("q")
		require.Equal(f, []int32{0, 1}, []int32{e.GetWorkers().GetPresent(), e.GetWorkers().GetWanted()})
		young := f.TakeFor("w", 1, 15)[0]
		d, err := f.DescribeQueue(f.Ctx, &v1.DescribeQueueRequest{Namespace: "default", Queue: "q", IncludeWorkers: true})
		require.NoError(f, err)
		require.Equal(f, []int32{2, 1}, []int32{d.GetPollers()[0].GetLoad().GetHeld(), d.GetPollers()[0].GetLoad().GetSilent()})

		f.EndOf(f.StartUpdate(&matchingtest.TaskUpdate{Action: matchingtest.DoRelease, Filter: &v1.TaskFilter{Workers: []string{"w"}, SilentFor: f.QueueExplanation("q").GetSilent().GetSilentFor()}}))
		require.Equal(f, []string{reason.LeaseLost, ""}, f.Complete("q", old, young))
	})
}

func TestExplain_saysThatSilentWorkersHoldUpAKeyOrALimit(t *testing.T) {
	for name, config := range map[string]*v1.QueueConfig{
		"group": {Ordered: true}, "key": {KeyConcurrency: new(int32(1))}, "limit": {Concurrency: new(int32(1))},
	} {
		t.Run(name, func(t *testing.T) {
			matchingtest.ToExplain(t, config, func(f *matchingtest.Fixture) {
				specs := f.AddSpecs(3, func(_ int, s *v1.TaskSpec) { s.Key = "k" })
				first := f.TakeFor("w", 1, 15)
				time.Sleep(time.Second)
				f.Complete("q", first...)
				f.TakeFor("w", 1, 15)
				defer f.Handle(1, time.Second, func(task *v1.LeasedTask) { f.Complete("q", task) })()
				time.Sleep(time.Minute)
				e := f.Explain(specs[2].Id, nil)
				require.InDelta(f, 3540, e.GetStart().GetWait().AsDuration().Seconds(), 5)
				r := e.GetReasons()[0]
				require.Equal(f, v1.WaitCause_WAIT_CAUSE_SILENT_WORKERS, r.GetCause(), "%v", e)
				require.Less(f, r.GetRemedies()[0].GetStart().GetWait().AsDuration(), 5*time.Second)
				require.Equal(f, r.GetRemedies()[0].GetCommand(), f.QueueExplanation("q").GetNextStep())

				f.EndOf(f.StartUpdate(&matchingtest.TaskUpdate{Action: matchingtest.DoRelease, Filter: &v1.TaskFilter{Workers: []string{"w"}}}))
				time.Sleep(5 * time.Second)
				require.Equal(f, v1.TaskState_TASK_STATE_COMPLETED, f.Get("q", specs[2].Id).GetState())
				f.RequireSound("q")
			})
		})
	}
}

func TestUpdateTasks_releasesTheTasksOfOneWorkerIntoTheirPlaces(t *testing.T) {
	matchingtest.WithUpdates(t, &v1.QueueConfig{Partitions: 1, MaxAttempts: 1}, func(f *matchingtest.Fixture) {
		f.AddSome("q", 50)
		dead, alive := f.TakeFor("dead", 3, 0), f.TakeFor("alive", 2, 0)
		filter := &v1.TaskFilter{Workers: []string{"dead", "unknown"}}
		listed, _, _ := f.ListAll(&v1.ListTasksRequest{PageSize: 100, Filter: filter})
		require.Len(f, listed, 3)

		op := f.EndOf(f.StartUpdate(&matchingtest.TaskUpdate{Action: matchingtest.DoRelease, Filter: filter}))
		require.Equal(f, []int64{3, 5}, []int64{op.GetChanged(), op.GetExamined()}, "it reads only the leases")
		require.Equal(f, reason.LeaseLost, f.ShowLife(dead[0]))
		require.Equal(f, []string{reason.LeaseLost}, f.Complete("q", dead[0]))
		require.Zero(f, f.QueueExplanation("q").GetReleaseRate(), "no worker has put tasks back")
		again := f.TakeFor("next", 3, 0)
		for i, task := range again {
			require.Equal(f, dead[i].GetId(), task.GetId())
			require.EqualValues(f, 1, task.GetAttempt())
		}
		require.Equal(f, []string{reason.LeaseLost, "", ""}, f.Complete("q", dead[1], again[2], alive[0]))
		f.RequireSound("q")
	})
}

func TestUpdateTasks_aReleaseKeepsTheOrderOfAGroupAndSparesNewerLeases(t *testing.T) {
	matchingtest.WithUpdates(t, &v1.QueueConfig{Partitions: 1, Ordered: true}, func(f *matchingtest.Fixture) {
		specs := f.AddSpecs(6, func(_ int, s *v1.TaskSpec) { s.Key = "k" })
		req := matchingtest.PollRequest("q", 4, time.Second)
		req.MaxTasksPerKey, req.LeaseTime = 4, durationpb.New(time.Hour)
		run, err := f.PollTasks(f.Ctx, req)
		require.NoError(f, err)
		require.Len(f, run.GetTasks(), 4)
		var done []string
		stop := f.Handle(1, 300*time.Millisecond, func(task *v1.LeasedTask) {
			done = append(done, task.GetId()+f.Complete("q", task)[0])
		})
		require.EqualValues(f, 4, f.EndOf(f.StartUpdate(&matchingtest.TaskUpdate{Action: matchingtest.DoRelease, RateLimit: 1})).GetChanged())
		time.Sleep(10 * time.Second)
		stop()
		require.Len(f, done, len(specs))
		for i, s := range specs {
			require.Equal(f, s.Id, done[i])
		}
		f.RequireSound("q")
	})
}

func TestExplain_offersToTakeBackLeasesFromBeforeAReload(t *testing.T) {
	for _, heartbeat := range []int32{15, 0} {
		matchingtest.ToExplain(t, &v1.QueueConfig{Concurrency: new(int32(2))}, func(f *matchingtest.Fixture) {
			specs := f.AddSpecs(3, func(int, *v1.TaskSpec) {})
			f.TakeFor("w", 1, heartbeat)
			f.ShowLife(f.TakeFor("w", 1, heartbeat)[0])
			f.UnloadAll("q", 1)
			defer f.Handle(1, time.Second, func(task *v1.LeasedTask) { f.Complete("q", task) })()
			time.Sleep(20 * time.Second)
			require.Nil(f, f.QueueExplanation("q").GetSilent())
			time.Sleep(time.Minute)
			if heartbeat > 0 {
				require.EqualValues(f, 2, f.QueueExplanation("q").GetSilent().GetTasks())
			}
			e := f.Explain(specs[2].Id, nil)
			require.Contains(f, e.GetReasons()[0].GetRemedies()[0].GetCommand(), "--release --silent", "%v", e)
		})
	}
}

func TestExplain_offersToCancelTheHeadOfAGroupOnlyIfNoReleaseWouldDo(t *testing.T) {
	matchingtest.ToExplain(t, &v1.QueueConfig{Ordered: true}, func(f *matchingtest.Fixture) {
		specs := f.AddSpecs(2, func(_ int, s *v1.TaskSpec) { s.Key = "k" })
		f.TakeFor("w", 1, 15)
		require.Contains(f, f.Explain(specs[1].Id, nil).String(), "ends the task permanently")
		time.Sleep(time.Minute)
		e := f.Explain(specs[1].Id, nil).String()
		require.Contains(f, e, "--release")
		require.NotContains(f, e, "task cancel")
		require.Contains(f, f.Explain(specs[0].Id, nil).String(), specs[0].Id+" --release")
	})
}

func TestDescribeQueue_tellsAWorkerThatFailsFromOneThatCompletes(t *testing.T) {
	matchingtest.ToExplain(t, nil, func(f *matchingtest.Fixture) {
		f.AddSome("q", 2)
		f.Complete("q", f.TakeFor("good", 1, 0)...)
		f.FailTask("q", &v1.FailTasksRequest_Failure{LeaseToken: f.TakeFor("bad", 1, 0)[0].GetLeaseToken(), Error: "no"})
		d, err := f.DescribeQueue(f.Ctx, &v1.DescribeQueueRequest{Namespace: "default", Queue: "q", IncludeWorkers: true})
		require.NoError(f, err)
		shares := map[string]float64{}
		for _, p := range d.GetPollers() {
			shares[p.GetIdentity()] = p.GetLoad().GetFailRate() / p.GetLoad().GetFinishRate()
		}
		require.Equal(f, map[string]float64{"good": 0, "bad": 1}, shares)
	})
}

func TestExplainQueue_pointsToTheErrorsOfHeadsThatHoldTheirGroups(t *testing.T) {
	matchingtest.ToExplain(t, &v1.QueueConfig{Ordered: true, Retry: &v1.RetryPolicy{InitialBackoff: durationpb.New(time.Hour)}}, func(f *matchingtest.Fixture) {
		f.AddSpecs(3, func(_ int, s *v1.TaskSpec) { s.Key = "k" })
		f.FailTask("q", &v1.FailTasksRequest_Failure{LeaseToken: f.TakeFor("w", 1, 0)[0].GetLeaseToken(), Error: "no"})
		time.Sleep(10 * time.Minute)
		e := f.QueueExplanation("q")
		require.Equal(f, v1.QueueExplanation_CAUSE_HELD, e.GetCause())
		require.Equal(f, "switchyard queue errors q", e.GetNextStep())
	})
}

func TestGetTask_saysWhenALeaseWasGrantedAndExtended(t *testing.T) {
	matchingtest.ToExplain(t, nil, func(f *matchingtest.Fixture) {
		f.AddSome("q", 1)
		task, granted := f.TakeFor("w", 1, 15)[0], time.Now()
		time.Sleep(time.Minute)
		f.ShowLife(task)
		time.Sleep(time.Minute)
		got := f.Get("q", task.GetId())
		require.WithinDuration(f, granted, got.GetLeasedAt().AsTime(), time.Second)
		require.WithinDuration(f, granted.Add(time.Minute), got.GetLeaseRenewedAt().AsTime(), time.Second)
	})
}
