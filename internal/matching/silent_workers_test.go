package matching

import (
	"fmt"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

const doRelease = v1.TaskAction_TASK_ACTION_RELEASE

// takeFor leases tasks of "q" for an hour.
func (f *fixture) takeFor(worker string, n int, heartbeat int32) []*v1.LeasedTask {
	f.Helper()
	req := pollRequest("q", n, time.Second)
	req.Identity, req.LeaseTime, req.HeartbeatSeconds = worker, durationpb.New(time.Hour), heartbeat
	resp, err := f.PollTasks(f.ctx, req)
	require.NoError(f, err)
	require.NotEmpty(f, resp.GetTasks())
	return resp.GetTasks()
}

func (f *fixture) showLife(task *v1.LeasedTask) string {
	f.Helper()
	resp, err := f.ExtendLeases(f.ctx, &v1.ExtendLeasesRequest{Namespace: "default", Queue: "q", Extensions: []*v1.ExtendLeasesRequest_Extension{{LeaseToken: task.GetLeaseToken()}}})
	require.NoError(f, err)
	return resp.GetResults()[0].GetError().GetReason()
}

// A worker completes a task in a second, and three are added in two seconds. So two workers are enough.
func TestWorkersWanted_leaveOutKilledWorkersWhoseLeasesAreLong(t *testing.T) {
	for _, heartbeat := range []int32{15, 0} {
		t.Run(fmt.Sprint("heartbeat ", heartbeat), func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				reg := prometheus.NewRegistry()
				f := timelessFixture(t, Options{Router: newStore(t, ""), Registerer: reg})
				f.makeQueue("q", 2)
				f.addSome("q", 3)
				for _, name := range []string{"x", "y", "z"} {
					f.takeFor(name, 1, heartbeat)
				}
				defer f.handle(2, time.Second, func(task *v1.LeasedTask) { f.complete("q", task) })()
				for second := 0; second < 200; second += 2 {
					f.addSome("q", 3)
					if time.Sleep(2 * time.Second); second >= 130 && second%10 == 0 {
						require.EqualValues(t, 2, f.explainQueue("q").GetWorkers().GetWanted(), second)
						require.EqualValues(t, 2, values(t, reg)["workers_wanted q"], second)
					}
				}
				e, more := f.withTenMoreWorkers()
				require.EqualValues(t, 2, e.GetWorkers().GetPresent())
				require.InDelta(t, 1, e.GetWorkers().GetRatePerWorker(), 0.15)
				require.EqualValues(t, 12, more.GetWorkers())
				require.Contains(t, e.GetSummary(), "; 3 silent workers hold 3 tasks for up to 56m")
				require.Equal(t, "switchyard task update q --release --silent", e.GetSilent().GetReleaseCommand())
				require.EqualValues(t, 3, values(t, reg)["silent_tasks q"])
				f.endOf(f.startUpdate(&taskUpdate{Action: doRelease, Filter: &v1.TaskFilter{Silent: true}}))
				time.Sleep(time.Minute)
				require.NotContains(t, values(t, reg), "silent_tasks q")
			})
		})
	}
}

func TestWorkersWanted_doNotGrowWhileTasksKillTheirWorkers(t *testing.T) {
	toExplain(t, nil, func(f *fixture) {
		stop := f.handle(2, time.Second, func(task *v1.LeasedTask) { f.complete("q", task) })
		for range 75 {
			f.addSome("q", 3)
			time.Sleep(2 * time.Second)
		}
		stop()
		// Each replacement takes one task and dies, while the backlog grows. No lease expires.
		for round := range 8 {
			f.addSome("q", 200)
			f.takeFor(fmt.Sprint("first-", round), 1, 15)
			f.takeFor(fmt.Sprint("second-", round), 1, 15)
			for range 3 {
				time.Sleep(15 * time.Second)
				e := f.explainQueue("q")
				require.Equal(f, int32(2), e.GetWorkers().GetWanted(), "round %d: %v", round, e)
			}
		}
	})
}

func TestExplainQueue_aWorkerIsSilentOnlyWhileItMissesItsHeartbeats(t *testing.T) {
	toExplain(t, nil, func(f *fixture) {
		f.addSome("q", 2)
		task := f.takeFor("w", 1, 15)[0]
		f.takeFor("plain", 1, 0)
		for range 10 {
			time.Sleep(29 * time.Second)
			require.Nil(f, f.explainQueue("q").GetSilent())
			require.Empty(f, f.showLife(task))
		}
		time.Sleep(31 * time.Second)
		e := f.explainQueue("q")
		require.Equal(f, []string{"w"}, e.GetSilent().GetWorkers(), "nothing shows that the other task should have ended")
		require.Equal(f, []int64{2, 1}, []int64{e.GetLeased(), int64(e.GetWorkers().GetPresent())})
		require.WithinDuration(f, time.Now().Add(time.Hour-31*time.Second), e.GetSilent().GetUntil().AsTime(), time.Second)
		require.Equal(f, "switchyard task update q "+task.GetId()+" --release", f.explain(task.GetId(), nil).GetReasons()[0].GetRemedies()[0].GetCommand())
		require.Empty(f, f.poll("q", 1, 0, 0), "the lease is still valid")

		require.Empty(f, f.showLife(task))
		require.Nil(f, f.explainQueue("q").GetSilent())
		require.Empty(f, f.explain(task.GetId(), nil).GetReasons())
	})
}

func TestExplainQueue_aNewProcessWithTheSameNameDoesNotHideTheTasksOfTheOldOne(t *testing.T) {
	toExplain(t, nil, func(f *fixture) {
		f.addSome("q", 2)
		old := f.takeFor("w", 1, 15)[0]
		time.Sleep(40 * time.Second)
		e := f.explainQueue("q")
		require.Equal(f, []int32{0, 1}, []int32{e.GetWorkers().GetPresent(), e.GetWorkers().GetWanted()})
		young := f.takeFor("w", 1, 15)[0]
		d, err := f.DescribeQueue(f.ctx, &v1.DescribeQueueRequest{Namespace: "default", Queue: "q", IncludeWorkers: true})
		require.NoError(f, err)
		require.Equal(f, []int32{2, 1}, []int32{d.GetPollers()[0].GetLoad().GetHeld(), d.GetPollers()[0].GetLoad().GetSilent()})

		f.endOf(f.startUpdate(&taskUpdate{Action: doRelease, Filter: &v1.TaskFilter{Workers: []string{"w"}, SilentFor: f.explainQueue("q").GetSilent().GetSilentFor()}}))
		require.Equal(f, []string{reason.LeaseLost, ""}, f.complete("q", old, young))
	})
}

func TestExplain_saysThatSilentWorkersHoldUpAKeyOrALimit(t *testing.T) {
	for name, config := range map[string]*v1.QueueConfig{
		"group": {Ordered: true}, "key": {KeyConcurrency: new(int32(1))}, "limit": {Concurrency: new(int32(1))},
	} {
		t.Run(name, func(t *testing.T) {
			toExplain(t, config, func(f *fixture) {
				specs := f.addSpecs(3, func(_ int, s *v1.TaskSpec) { s.Key = "k" })
				first := f.takeFor("w", 1, 15)
				time.Sleep(time.Second)
				f.complete("q", first...)
				f.takeFor("w", 1, 15)
				defer f.handle(1, time.Second, func(task *v1.LeasedTask) { f.complete("q", task) })()
				time.Sleep(time.Minute)
				e := f.explain(specs[2].Id, nil)
				require.InDelta(f, 3540, e.GetStart().GetWait().AsDuration().Seconds(), 5)
				r := e.GetReasons()[0]
				require.Equal(f, v1.WaitCause_WAIT_CAUSE_SILENT_WORKERS, r.GetCause(), "%v", e)
				require.Less(f, r.GetRemedies()[0].GetStart().GetWait().AsDuration(), 5*time.Second)
				require.Equal(f, r.GetRemedies()[0].GetCommand(), f.explainQueue("q").GetNextStep())

				f.endOf(f.startUpdate(&taskUpdate{Action: doRelease, Filter: &v1.TaskFilter{Workers: []string{"w"}}}))
				time.Sleep(5 * time.Second)
				require.Equal(f, v1.TaskState_TASK_STATE_COMPLETED, f.get("q", specs[2].Id).GetState())
				f.requireSound("q")
			})
		})
	}
}

func TestUpdateTasks_releasesTheTasksOfOneWorkerIntoTheirPlaces(t *testing.T) {
	withUpdates(t, &v1.QueueConfig{Partitions: 1, MaxAttempts: 1}, func(f *fixture) {
		f.addSome("q", 50)
		dead, alive := f.takeFor("dead", 3, 0), f.takeFor("alive", 2, 0)
		filter := &v1.TaskFilter{Workers: []string{"dead", "unknown"}}
		listed, _, _ := f.listAll(&v1.ListTasksRequest{PageSize: 100, Filter: filter})
		require.Len(f, listed, 3)

		op := f.endOf(f.startUpdate(&taskUpdate{Action: doRelease, Filter: filter}))
		require.Equal(f, []int64{3, 5}, []int64{op.GetChanged(), op.GetExamined()}, "it reads only the leases")
		require.Equal(f, reason.LeaseLost, f.showLife(dead[0]))
		require.Equal(f, []string{reason.LeaseLost}, f.complete("q", dead[0]))
		require.Zero(f, f.explainQueue("q").GetReleaseRate(), "no worker has put tasks back")
		again := f.takeFor("next", 3, 0)
		for i, task := range again {
			require.Equal(f, dead[i].GetId(), task.GetId())
			require.EqualValues(f, 1, task.GetAttempt())
		}
		require.Equal(f, []string{reason.LeaseLost, "", ""}, f.complete("q", dead[1], again[2], alive[0]))
		f.requireSound("q")
	})
}

func TestUpdateTasks_aReleaseKeepsTheOrderOfAGroupAndSparesNewerLeases(t *testing.T) {
	withUpdates(t, &v1.QueueConfig{Partitions: 1, Ordered: true}, func(f *fixture) {
		specs := f.addSpecs(6, func(_ int, s *v1.TaskSpec) { s.Key = "k" })
		req := pollRequest("q", 4, time.Second)
		req.MaxTasksPerKey, req.LeaseTime = 4, durationpb.New(time.Hour)
		run, err := f.PollTasks(f.ctx, req)
		require.NoError(f, err)
		require.Len(f, run.GetTasks(), 4)
		var done []string
		stop := f.handle(1, 300*time.Millisecond, func(task *v1.LeasedTask) {
			done = append(done, task.GetId()+f.complete("q", task)[0])
		})
		require.EqualValues(f, 4, f.endOf(f.startUpdate(&taskUpdate{Action: doRelease, RateLimit: 1})).GetChanged())
		time.Sleep(10 * time.Second)
		stop()
		require.Len(f, done, len(specs))
		for i, s := range specs {
			require.Equal(f, s.Id, done[i])
		}
		f.requireSound("q")
	})
}

func TestExplain_offersToTakeBackLeasesFromBeforeAReload(t *testing.T) {
	for _, heartbeat := range []int32{15, 0} {
		toExplain(t, &v1.QueueConfig{Concurrency: new(int32(2))}, func(f *fixture) {
			specs := f.addSpecs(3, func(int, *v1.TaskSpec) {})
			f.takeFor("w", 1, heartbeat)
			f.showLife(f.takeFor("w", 1, heartbeat)[0])
			f.unloadAll("q", 1)
			defer f.handle(1, time.Second, func(task *v1.LeasedTask) { f.complete("q", task) })()
			time.Sleep(20 * time.Second)
			require.Nil(f, f.explainQueue("q").GetSilent())
			time.Sleep(time.Minute)
			if heartbeat > 0 {
				require.EqualValues(f, 2, f.explainQueue("q").GetSilent().GetTasks())
			}
			e := f.explain(specs[2].Id, nil)
			require.Contains(f, e.GetReasons()[0].GetRemedies()[0].GetCommand(), "--release --silent", "%v", e)
		})
	}
}

func TestExplain_offersToCancelTheHeadOfAGroupOnlyIfNoReleaseWouldDo(t *testing.T) {
	toExplain(t, &v1.QueueConfig{Ordered: true}, func(f *fixture) {
		specs := f.addSpecs(2, func(_ int, s *v1.TaskSpec) { s.Key = "k" })
		f.takeFor("w", 1, 15)
		require.Contains(f, f.explain(specs[1].Id, nil).String(), "ends the task permanently")
		time.Sleep(time.Minute)
		e := f.explain(specs[1].Id, nil).String()
		require.Contains(f, e, "--release")
		require.NotContains(f, e, "task cancel")
		require.Contains(f, f.explain(specs[0].Id, nil).String(), specs[0].Id+" --release")
	})
}

func TestDescribeQueue_tellsAWorkerThatFailsFromOneThatCompletes(t *testing.T) {
	toExplain(t, nil, func(f *fixture) {
		f.addSome("q", 2)
		f.complete("q", f.takeFor("good", 1, 0)...)
		f.fail("q", &v1.FailTasksRequest_Failure{LeaseToken: f.takeFor("bad", 1, 0)[0].GetLeaseToken(), Error: "no"})
		d, err := f.DescribeQueue(f.ctx, &v1.DescribeQueueRequest{Namespace: "default", Queue: "q", IncludeWorkers: true})
		require.NoError(f, err)
		shares := map[string]float64{}
		for _, p := range d.GetPollers() {
			shares[p.GetIdentity()] = p.GetLoad().GetFailRate() / p.GetLoad().GetFinishRate()
		}
		require.Equal(f, map[string]float64{"good": 0, "bad": 1}, shares)
	})
}

func TestExplainQueue_pointsToTheErrorsOfHeadsThatHoldTheirGroups(t *testing.T) {
	toExplain(t, &v1.QueueConfig{Ordered: true, Retry: &v1.RetryPolicy{InitialBackoff: durationpb.New(time.Hour)}}, func(f *fixture) {
		f.addSpecs(3, func(_ int, s *v1.TaskSpec) { s.Key = "k" })
		f.fail("q", &v1.FailTasksRequest_Failure{LeaseToken: f.takeFor("w", 1, 0)[0].GetLeaseToken(), Error: "no"})
		time.Sleep(10 * time.Minute)
		e := f.explainQueue("q")
		require.Equal(f, v1.QueueExplanation_CAUSE_HELD, e.GetCause())
		require.Equal(f, "switchyard queue errors q", e.GetNextStep())
	})
}

func TestGetTask_saysWhenALeaseWasGrantedAndExtended(t *testing.T) {
	toExplain(t, nil, func(f *fixture) {
		f.addSome("q", 1)
		task, granted := f.takeFor("w", 1, 15)[0], time.Now()
		time.Sleep(time.Minute)
		f.showLife(task)
		time.Sleep(time.Minute)
		got := f.get("q", task.GetId())
		require.WithinDuration(f, granted, got.GetLeasedAt().AsTime(), time.Second)
		require.WithinDuration(f, granted.Add(time.Minute), got.GetLeaseRenewedAt().AsTime(), time.Second)
	})
}
