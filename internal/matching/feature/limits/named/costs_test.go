package named_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
)

func (r rig) lease() *v1.LeasedTask {
	r.Helper()
	tasks := r.Poll("q", 1, time.Minute, time.Hour)
	require.Len(r, tasks, 1)
	return tasks[0]
}

func (r rig) take(l *v1.LeasedTask, c cost) (*v1.TakeCostResponse, error) {
	return r.TakeCost(r.Ctx, &v1.TakeCostRequest{Namespace: "default", Queue: "q", LeaseToken: l.GetLeaseToken(), Cost: c, Wait: durationpb.New(5 * time.Second)})
}

func (r rig) taken(l *v1.LeasedTask, tokens float64) bool {
	r.Helper()
	resp, err := r.take(l, cost{"tokens": tokens})
	require.NoError(r, err)
	return resp.GetTaken()
}

func (r rig) requireUsed(requests, tokens float64) {
	r.Helper()
	time.Sleep(100 * time.Millisecond)
	rates := r.status().GetRates()
	require.Equal(r, [2]float64{requests, tokens}, [2]float64{rates[0].GetUsed(), rates[1].GetUsed()})
}

func TestAddTasks_refusesACostThatCanNeverFit(t *testing.T) {
	withLimit(t, quotas(100, 1000), []string{"q"}, func(r rig) {
		specs := matchingtest.Specs(3)
		specs[0].Cost, specs[1].Cost, specs[2].Cost = cost{"tokens": 1001}, cost{"token": 1}, cost{"tokens": 1000}
		results := r.Add("q", specs...)
		require.Contains(r, results[0].GetError().GetMessage(), "can never fit")
		require.Contains(r, results[1].GetError().GetMessage(), "has only requests, tokens")
		require.Equal(r, reason.InvalidCost, results[1].GetError().GetReason())
		require.Nil(r, results[2].GetError())
		require.Equal(r, specs[2].GetCost(), r.Get("q", specs[2].GetId()).GetCost())
		require.Contains(r, r.Add("plain", specs[0])[0].GetWarning(), "has no limit")

		_, err := r.PutSchedule(r.Ctx, &v1.PutScheduleRequest{Namespace: "default", Queue: "q", Name: "s", Spec: &v1.ScheduleSpec{
			Every: durationpb.New(time.Hour), Task: &v1.TaskSpec{Kind: "work", Cost: cost{"tokens": 1001}},
		}})
		require.Equal(r, reason.InvalidCost, reason.Of(err))

		// A task that no longer fits takes the whole rate.
		r.put(quotas(100, 500))
		time.Sleep(time.Minute)
		require.Len(r, append(r.Poll("q", 1, time.Minute, time.Hour), r.Poll("q", 1, time.Minute, time.Hour)...), 1)
		r.put(quotas(100, 2000))
		require.Nil(r, r.Add("q", specs[0])[0].GetError())
	})
}

func TestCorrectCost_replacesThatOfTheLastCall(t *testing.T) {
	withLimit(t, quotas(600, 600_000), []string{"q"}, func(r rig) {
		r.add("q", "", 1, 5000)
		l := r.lease()
		correct := func(tokens float64) {
			resp, err := r.CorrectCost(r.Ctx, &v1.CorrectCostRequest{Namespace: "default", Queue: "q", LeaseToken: l.GetLeaseToken(), Cost: cost{"tokens": tokens}})
			require.NoError(r, err)
			require.Empty(r, resp.GetWarning())
		}
		r.requireUsed(1, 5000)
		correct(1200)
		correct(1200)
		r.requireUsed(1, 1200)
		require.True(r, r.taken(l, 300))
		correct(9000)
		r.requireUsed(2, 10_200)

		_, err := r.take(l, cost{"tokens": 700_000})
		require.Equal(r, reason.InvalidCost, reason.Of(err))
		r.Complete("q", l)
		_, err = r.take(l, nil)
		require.Equal(r, reason.TaskAlreadyCompleted, reason.Of(err))
	})
}

func TestTakeCost_waitsInPlaceOrOnTheServer(t *testing.T) {
	withLimit(t, quotas(600, 60_000), []string{"q"}, func(r rig) {
		r.add("q", "", 1, 100)
		l := r.lease()
		began := time.Now()
		require.True(r, r.taken(l, 3000))
		require.InDelta(r, 2.2, time.Since(began).Seconds(), 0.3)

		began = time.Now()
		require.False(r, r.taken(l, 20_000))
		require.Less(r, time.Since(began), 100*time.Millisecond)
		_, err := r.ReleaseTasks(r.Ctx, &v1.ReleaseTasksRequest{Namespace: "default", Queue: "q", LeaseTokens: [][]byte{l.GetLeaseToken()}})
		require.NoError(r, err)

		l = r.lease()
		require.EqualValues(r, 1, l.GetAttempt())
		require.InDelta(r, 24.5, time.Since(began).Seconds(), 1)
		began = time.Now()
		require.True(r, r.taken(l, 3000))
		require.True(r, r.taken(l, 20_000))
		require.Zero(r, time.Since(began))
		r.requireUsed(5, 26_200)
	})
}

func TestTakeCost_failsCallsThatNoRunCanGetPast(t *testing.T) {
	for name, c := range map[string]struct{ own, calls float64 }{"several calls": {0, 3}, "its own cost and a call": {40_000, 1}} {
		t.Run(name, func(t *testing.T) {
			withLimit(t, quotas(600, 60_000), []string{"q"}, func(r rig) {
				r.add("q", "", 1, c.own)
				var err error
				runs := 0
				for ; err == nil && runs < 10; runs++ {
					l := r.Poll("q", 1, 3*time.Minute, time.Hour)[0]
					answer := &v1.TakeCostResponse{Taken: true}
					for call := 0.0; call < c.calls && answer.GetTaken(); call++ {
						answer, err = r.take(l, cost{"tokens": 40_000})
					}
					require.False(r, answer.GetTaken())
					_, _ = r.ReleaseTasks(r.Ctx, &v1.ReleaseTasksRequest{Namespace: "default", Queue: "q", LeaseTokens: [][]byte{l.GetLeaseToken()}})
				}
				require.Equal(r, reason.InvalidCost, reason.Of(err))
				require.LessOrEqual(r, runs, 4)
			})
		})
	}
}

func TestTakeCost_isNotHeldUpByStartsThatWaitForItsSlot(t *testing.T) {
	config := quotas(600, 60_000)
	config.Concurrency = new(int32(1))
	withLimit(t, config, []string{"q"}, func(r rig) {
		r.add("q", "", 1, 100)
		l := r.lease()
		r.add("q", "other", 10, 20_000, urgent)
		r.work(worker{queue: "q"})
		time.Sleep(time.Second)
		require.True(r, r.taken(l, 500))
	})
}

func TestTakeCost_goesOnAfterAChangeOfOwnerAndWithoutALimit(t *testing.T) {
	withLimit(t, quotas(600, 60_000), []string{"q"}, func(r rig) {
		r.add("q", "", 1, 100)
		l := r.lease()
		r.UnloadAll("q", 4)
		require.True(r, r.taken(l, 500))
		r.Update("q", &v1.QueueConfig{}, "limit")
		resp, err := r.take(l, cost{"anything": 1})
		require.NoError(r, err)
		require.True(r, resp.GetTaken())
		require.Contains(r, resp.GetWarning(), "has no limit")
		time.Sleep(15 * time.Second)
		require.Zero(r, r.status().GetRunning())
	})
}

func TestDeleteLimit_needsForceWhileAQueueUsesIt(t *testing.T) {
	withLimit(t, quotas(600, 60_000), []string{"q"}, func(r rig) {
		_, err := r.UpdateQueue(r.Ctx, &v1.UpdateQueueRequest{Namespace: "default", Queue: "q", Config: &v1.QueueConfig{Limit: new("providr")}})
		require.Equal(r, reason.LimitNotFound, reason.Of(err))
		require.False(r, r.put(quotas(600, 60_000)).GetChanged())
		req := &v1.DeleteLimitRequest{Namespace: "default", Name: "provider"}
		_, err = r.DeleteLimit(r.Ctx, req)
		require.Equal(r, reason.LimitInUse, reason.Of(err))

		req.Force = true
		_, err = r.DeleteLimit(r.Ctx, req)
		require.NoError(r, err)
		r.add("q", "", 1, 100)
		require.Empty(r, r.Poll("q", 1, time.Minute, time.Hour))
		require.True(r, r.put(quotas(600, 60_000)).GetCreated())
		r.lease()
	})
}

func TestErasure_takesItsKeyFromTheUsersOfALimit(t *testing.T) {
	withLimit(t, quotas(600, 60_000), []string{"q"}, func(r rig) {
		r.add("q", "ann", 1, 100)
		r.Complete("q", r.lease())
		time.Sleep(time.Second)
		require.Contains(r, r.status().String(), "ann")
		_, err := r.EraseTasks(r.Ctx, &v1.EraseTasksRequest{Namespace: "default", ErasureId: "e", Filter: &v1.TaskFilter{FairnessKey: "ann"}})
		require.NoError(r, err)
		time.Sleep(5 * time.Second)
		require.Empty(r, r.status().GetUsers())
	})
}
