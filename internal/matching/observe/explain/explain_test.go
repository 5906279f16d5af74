package explain_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

// workFor lets a worker take n tasks, complete them after some time, and take n more.
func workFor(f *matchingtest.Fixture, n int, d time.Duration) []*v1.LeasedTask {
	f.Helper()
	for range n {
		f.Add("q", &v1.TaskSpec{Id: matchingtest.Spec("").Id, Kind: "k", Priority: 1}, &v1.TaskSpec{Id: matchingtest.Spec("").Id, Kind: "k", Priority: 1})
	}
	take := func() (tasks []*v1.LeasedTask) {
		for len(tasks) < n {
			tasks = append(tasks, f.Poll("q", n-len(tasks), 0, time.Hour)...)
		}
		return tasks
	}
	first := take()
	time.Sleep(d)
	f.Complete("q", first...)
	return take()
}

func TestExplain_extrapolatesALongBacklog(t *testing.T) {
	tasks := 40_000
	if tier.Long() {
		tasks = 2_000_000
	}
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	f.Ctx = t.Context()
	// One tenant has three quarters of the tasks. Until the other one has none left, they take turns.
	var big, small []string
	for i := 0; i < tasks; i += 1000 {
		batch := make([]*v1.TaskSpec, 1000)
		for j := range batch {
			if batch[j] = matchingtest.Spec(""); j%4 == 0 {
				batch[j].FairnessKey, small = "small", append(small, batch[j].Id)
			} else {
				batch[j].FairnessKey, big = "big", append(big, batch[j].Id)
			}
		}
		f.Add("q", batch...)
	}
	front := f.Explain(small[100], nil)
	require.EqualValues(t, 201, front.GetTasksAhead())
	require.False(t, front.GetTasksAheadEstimated())
	require.Equal(t, v1.WaitCause_WAIT_CAUSE_NO_WORKER, front.GetStart().GetNeverBecause())

	for id, ahead := range map[string]int{small[len(small)-1]: 2 * len(small), big[len(big)*2/3]: len(big)*2/3 + len(small), big[len(big)-1]: tasks} {
		began := time.Now()
		e := f.Explain(id, &v1.WhatIf{Workers: new(int32(100)), RateLimit: new(50.0)})
		t.Logf("%d tasks ahead, estimated as %d in %v", ahead, e.GetTasksAhead(), time.Since(began))
		require.True(t, e.GetTasksAheadEstimated())
		require.InEpsilon(t, ahead, e.GetTasksAhead(), 0.05)
		require.InEpsilon(t, float64(ahead)/50, e.GetWhatIfStart().GetWait().AsDuration().Seconds(), 0.1)
	}
}

func TestExplain_manyPartitionsAndFairnessKeys(t *testing.T) {
	matchingtest.ToExplain(t, &v1.QueueConfig{Partitions: 20}, func(f *matchingtest.Fixture) {
		var tasks []*v1.TaskSpec
		for i := range 4000 {
			tasks = append(tasks, matchingtest.Spec(""))
			tasks[i].FairnessKey = fmt.Sprint(i)
		}
		for batch := range slices.Chunk(tasks, 1000) {
			f.Add("q", batch...)
		}
		workFor(f, 10, 2*time.Second)
		// The last task of a partition waits for about all, since the partitions differ by chance.
		e := f.Explain(tasks[3999].Id, &v1.WhatIf{MoreWorkers: 1})
		require.InEpsilon(t, 800, e.GetStart().GetWait().AsDuration().Seconds(), 0.35)
		require.InEpsilon(t, e.GetStart().GetWait().AsDuration()/2, e.GetWhatIfStart().GetWait().AsDuration(), 0.05)

		resp, err := f.ExplainQueue(f.Ctx, &v1.ExplainQueueRequest{Namespace: "default", Queue: "q", WhatIf: &v1.WhatIf{MoreWorkers: 3}})
		require.NoError(t, err)
		whole := resp.GetForecast()
		require.InEpsilon(t, 800, whole.GetPresent().GetCaughtUp().GetWait().AsDuration().Seconds(), 0.05)
		require.InEpsilon(t, 200, whole.GetChanged().GetCaughtUp().GetWait().AsDuration().Seconds(), 0.05)
		require.Equal(t, v1.WaitCause_WAIT_CAUSE_WORKERS_BUSY, whole.GetChanged().GetLimitedBy())
	})
}

func TestExplain_followsATaskThroughItsStates(t *testing.T) {
	matchingtest.ToExplain(t, &v1.QueueConfig{Ordered: true}, func(f *matchingtest.Fixture) {
		head, next, dependent := matchingtest.Spec(""), matchingtest.Spec(""), matchingtest.Spec("")
		head.Key, next.Key, dependent.After = "customer", "customer", []*v1.TaskRef{{Id: next.Id}}
		f.Complete("q", workFor(f, 1, 10*time.Second)...)
		f.Add("q", head, next, dependent)
		leased := f.Poll("q", 1, 0, time.Hour)[0]
		wait := func(id string) float64 { return f.Explain(id, nil).GetStart().GetWait().AsDuration().Seconds() }
		require.Equal(t, v1.TaskState_TASK_STATE_LEASED, f.Explain(head.Id, nil).GetState())
		require.Nil(t, f.Explain(head.Id, nil).GetStart())
		require.Equal(t, head.Id, f.Explain(next.Id, nil).GetReasons()[0].GetTaskId())
		require.Equal(t, next.Id, f.Explain(dependent.Id, nil).GetReasons()[0].GetTaskId())
		// Attempts have taken 10 s and no time at all.
		require.InDelta(t, 5, wait(next.Id), 1)
		require.InDelta(t, 10, wait(dependent.Id), 2)

		f.FailTask("q", &v1.FailTasksRequest_Failure{LeaseToken: leased.GetLeaseToken(), RetryDelay: durationpb.New(time.Minute)})
		require.Equal(t, "attempt 2 is due in 1m0s", f.Explain(head.Id, nil).GetReasons()[0].GetText())
		require.InDelta(t, 63, wait(next.Id), 2)
		remedy := f.Explain(next.Id, nil).GetReasons()[0].GetRemedies()[0]
		require.Equal(t, "switchyard task reschedule q "+head.Id, remedy.GetCommand())
		require.Less(t, remedy.GetStart().GetWait().AsDuration(), 10*time.Second)

		time.Sleep(time.Minute)
		f.FailTask("q", &v1.FailTasksRequest_Failure{LeaseToken: f.Poll("q", 1, time.Second, 0)[0].GetLeaseToken(), NotRetryable: true})
		for id, cause := range map[string]v1.WaitCause{
			head.Id: v1.WaitCause_WAIT_CAUSE_DEAD, next.Id: v1.WaitCause_WAIT_CAUSE_GROUP, dependent.Id: v1.WaitCause_WAIT_CAUSE_DEPENDENCY,
		} {
			require.Equal(t, cause, f.Explain(id, nil).GetStart().GetNeverBecause())
			require.Equal(t, cause, f.Explain(id, nil).GetReasons()[0].GetCause())
		}

		_, err := f.CancelTask(f.Ctx, &v1.CancelTaskRequest{Namespace: "default", Queue: "q", Id: head.Id})
		require.NoError(t, err)
		require.Equal(t, v1.TaskState_TASK_STATE_CANCELLED, f.Explain(head.Id, nil).GetState())
		require.Empty(t, f.Explain(head.Id, nil).GetReasons())
		_, err = f.ExplainTask(f.Ctx, &v1.ExplainTaskRequest{Namespace: "default", Queue: "q", Id: matchingtest.Spec("").Id})
		require.Equal(t, reason.TaskNotFound, reason.Of(err))
	})
}

func TestExplain_aTaskThatCameDueKeepsItsPlaceByTime(t *testing.T) {
	matchingtest.ToExplain(t, nil, func(f *matchingtest.Fixture) {
		delayed := func(d time.Duration) *v1.TaskSpec { s := matchingtest.Spec(""); s.Delay = durationpb.New(d); return s }
		task := delayed(5 * time.Second)
		f.Add("q", matchingtest.Spec(""), task, delayed(time.Second), delayed(8*time.Second), matchingtest.Spec(""))
		time.Sleep(10 * time.Second)
		last := matchingtest.Spec("")
		f.Add("q", last)
		require.EqualValues(t, 3, f.Explain(task.Id, nil).GetTasksAhead())
		require.EqualValues(t, 5, f.Explain(last.Id, nil).GetTasksAhead())
		require.Equal(t, task.Id, f.Poll("q", 4, 0, 0)[3].GetId())
	})
}

func TestExplain_followsEveryKeyOfAShortBacklog(t *testing.T) {
	for name, config := range map[string]*v1.QueueConfig{"groups": {Ordered: true}, "limited keys": {KeyConcurrency: new(int32(1))}} {
		matchingtest.ToExplain(t, config, func(f *matchingtest.Fixture) {
			running := workFor(f, 1, 10*time.Second)
			r := rand.New(rand.NewPCG(1, 2))
			tasks := make([]*v1.TaskSpec, 30)
			for i := range tasks {
				tasks[i] = matchingtest.Spec("")
				tasks[i].Key, tasks[i].FairnessKey, tasks[i].Priority = fmt.Sprint(r.IntN(4)), fmt.Sprint(r.IntN(3)), int32(1+r.IntN(3))
			}
			f.Add("q", tasks...)
			time.Sleep(time.Millisecond)
			predicted := map[string]float64{}
			for _, task := range tasks {
				predicted[task.Id] = f.Explain(task.Id, nil).GetStart().GetWait().AsDuration().Seconds()
			}
			for i := range tasks {
				f.Complete("q", running...)
				time.Sleep(time.Millisecond) // The next task of the key gets its slot.
				running = f.Poll("q", 1, time.Second, time.Hour)
				require.InDelta(f, 10*(i+1), predicted[running[0].GetId()], 1, name)
			}
		})
	}
}

func TestExplain_anOpenBatchHasOnlyALowerBound(t *testing.T) {
	matchingtest.ToExplain(t, nil, func(f *matchingtest.Fixture) {
		final := matchingtest.Spec("")
		final.BatchSize = -1
		f.Add("q", final)
		f.Poll("q", 1, 0, 0)
		e := f.Explain(final.Id, nil)
		require.True(t, e.GetStart().GetAtLeast())
		require.Equal(t, "its batch is still open", e.GetReasons()[0].GetText())
	})
}

func TestExplain_saysNeverIfAParentInAnotherQueueIsDead(t *testing.T) {
	matchingtest.ToExplain(t, nil, func(f *matchingtest.Fixture) {
		child := matchingtest.Spec("")
		for range 5 {
			child.After = append(child.After, &v1.TaskRef{Queue: "other", Id: f.Add("other", matchingtest.Spec(""))[0].GetId()})
		}
		f.Add("q", child)
		f.Poll("q", 1, 0, 0)
		require.Contains(f, f.Explain(child.Id, nil).GetReasons()[0].GetText(), `in queue "other", which is held up because no workers are polling queue "other"`)

		// Each of the five has its turn, since not all are surveyed.
		for _, parent := range f.Poll("other", 5, 0, time.Hour) {
			f.FailTask("other", &v1.FailTasksRequest_Failure{LeaseToken: parent.GetLeaseToken(), NotRetryable: true})
			// The child dies with its parent. Once it is redriven, it waits for that again.
			time.Sleep(time.Second)
			_, err := f.RedriveDeadTasks(f.Ctx, &v1.RedriveDeadTasksRequest{Namespace: "default", Queue: "q", Ids: []string{child.Id}})
			require.NoError(f, err)
			time.Sleep(time.Second)
			f.Poll("q", 1, 0, 0)
			e := f.Explain(child.Id, nil)
			require.Equal(f, v1.WaitCause_WAIT_CAUSE_DEPENDENCY, e.GetStart().GetNeverBecause())
			require.Equal(f, "it depends on task "+parent.GetId()+` in queue "other", which is dead`, e.GetReasons()[0].GetText())
			require.Equal(f, "switchyard queue redrive other "+parent.GetId(), e.GetReasons()[0].GetRemedies()[0].GetCommand())

			outsider := access.WithViewer(f.Ctx, &access.Identity{})
			e, err = f.ExplainTask(outsider, &v1.ExplainTaskRequest{Namespace: "default", Queue: "q", Id: child.Id})
			require.NoError(f, err)
			require.True(f, e.GetStart().GetAtLeast())
			require.NotContains(f, e.String(), parent.GetId(), "the caller may not read the other queue")

			_, err = f.RedriveDeadTasks(f.Ctx, &v1.RedriveDeadTasksRequest{Namespace: "default", Queue: "other", Ids: []string{parent.GetId()}})
			require.NoError(f, err)
			require.Len(f, f.Poll("other", 1, time.Second, time.Hour), 1)
			f.Poll("q", 1, 0, 0)
			e = f.Explain(child.Id, nil)
			require.NotNil(f, e.GetStart().GetWait(), "%v", e)
		}
	})
}

func TestPoll_kindsAreShownAndDoNotSteer(t *testing.T) {
	matchingtest.ToExplain(t, &v1.QueueConfig{Partitions: 3}, func(f *matchingtest.Fixture) {
		poll := func(identity string, kinds ...string) []*v1.LeasedTask {
			resp, err := f.PollTasks(f.Ctx, &v1.PollTasksRequest{Namespace: "default", Queue: "q", Identity: identity, Kinds: kinds, MaxTasks: 1, LeaseTime: durationpb.New(time.Hour)})
			require.NoError(t, err)
			return resp.GetTasks()
		}
		later := matchingtest.Spec("")
		later.Delay = durationpb.New(time.Hour)
		f.Add("q", matchingtest.Spec(""), later)
		require.Len(t, poll("a", "mail", "sms"), 1)
		time.Sleep(time.Minute)
		poll("a")
		require.Equal(t, []string{"mail", "sms"}, f.Describe("q").GetPollers()[0].GetKinds())
		require.Equal(t, v1.WaitCause_WAIT_CAUSE_NO_WORKER_OF_KIND, f.Explain(later.Id, nil).GetStart().GetNeverBecause())

		poll("b")
		require.NotNil(t, f.Explain(later.Id, nil).GetStart().GetWait(), "a worker that names no kinds may handle any")
		time.Sleep(90 * time.Second)
		poll("a")
		require.Empty(t, f.Describe("q").GetPollers()[0].GetKinds())
	})
}

func TestExplain_namesACancelledTaskThatIsStillStopping(t *testing.T) {
	for cause, config := range map[v1.WaitCause]*v1.QueueConfig{
		v1.WaitCause_WAIT_CAUSE_KEY_CONCURRENCY: {KeyConcurrency: new(int32(1))},
		v1.WaitCause_WAIT_CAUSE_GROUP:           {Ordered: true},
		v1.WaitCause_WAIT_CAUSE_RUN_AGAIN:       {},
	} {
		matchingtest.ToExplain(t, config, func(f *matchingtest.Fixture) {
			running, next := matchingtest.Spec(""), matchingtest.Spec("")
			for _, s := range []*v1.TaskSpec{running, next} {
				if cause == v1.WaitCause_WAIT_CAUSE_RUN_AGAIN {
					s.Unique = &v1.Unique{Value: "v", Mode: v1.Unique_MODE_RUN_AGAIN}
				} else {
					s.Key = "k"
				}
			}
			f.Add("q", running)
			require.Len(t, f.Poll("q", 5, 0, time.Hour), 1)
			_, err := f.CancelTask(f.Ctx, &v1.CancelTaskRequest{Namespace: "default", Queue: "q", Id: running.Id})
			require.NoError(t, err)
			f.Add("q", next)
			e := f.Explain(next.Id, nil)
			i := slices.IndexFunc(e.GetReasons(), func(r *v1.WaitReason) bool { return r.GetCause() == cause })
			require.GreaterOrEqual(t, i, 0, "%v", e)
			r := e.GetReasons()[i]
			require.Contains(t, r.GetText(), "cancelled task "+running.Id+" is still stopping")
			require.NotRegexp(t, "ahead|behind", r.GetText())
			require.Equal(t, running.Id, r.GetTaskId())
			require.Empty(t, r.GetRemedies())
		})
	}
}

func TestExplain_namesTheKindOfAGroupsHeadThatNoWorkerTakes(t *testing.T) {
	matchingtest.ToExplain(t, &v1.QueueConfig{Partitions: 1, Ordered: true}, func(f *matchingtest.Fixture) {
		head, behind := matchingtest.Spec(""), matchingtest.Spec("")
		head.Kind, head.Key, behind.Key = "new", "a", "a"
		f.Add("q", head, behind)
		resp, err := f.PollTasks(f.Ctx, &v1.PollTasksRequest{Namespace: "default", Queue: "q", Identity: "old", Kinds: []string{"k"}, OnlyKinds: true, MaxTasks: 1})
		require.NoError(t, err)
		require.Empty(t, resp.GetTasks())
		e := f.Explain(behind.Id, nil)
		require.Equal(t, v1.WaitCause_WAIT_CAUSE_NO_WORKER_OF_KIND, e.GetStart().GetNeverBecause(), e)
		require.Equal(t, head.Id, e.GetReasons()[0].GetTaskId())
		require.Contains(t, e.GetReasons()[0].GetText(), "new")
	})
}
