package dependencies_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/queuelength"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/runner"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

func requireCancelled(f *matchingtest.Fixture, tasks []*v1.TaskSpec, first int) {
	f.Helper()
	for i, s := range tasks {
		require.Equal(f, i < first, f.Get("q", s.GetId()).GetState() == v1.TaskState_TASK_STATE_CANCELLED, "task %d", i)
	}
}

func TestMaxLength_refusesByTheWholeQueue(t *testing.T) {
	matchingtest.InEachLayout(t, func(t *testing.T, partitions int32, tasks []*v1.TaskSpec) {
		matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: partitions, MaxLength: 9}, func(f *matchingtest.Fixture) {
			for _, r := range f.Add("q", tasks[:9]...) {
				require.Nil(f, r.GetError())
			}
			time.Sleep(queuelength.CensusLife)
			for i, r := range f.Add("q", tasks...) {
				require.Equal(f, i < 9, r.GetAlreadyAdded())
				require.Equal(f, i >= 9, r.GetError().GetReason() == reason.QueueFull)
			}
			f.Poll("q", 1, time.Minute, 0)
			time.Sleep(queuelength.CensusLife)
			require.Nil(f, f.Add("q", tasks[9])[0].GetError())
		})
	})
}

func TestMaxLength_dropsTheOldestInAnyState(t *testing.T) {
	matchingtest.InEachLayout(t, func(t *testing.T, partitions int32, tasks []*v1.TaskSpec) {
		matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: partitions, MaxLength: 5, DropOldest: true, Ordered: tasks[0].GetKey() != ""}, func(f *matchingtest.Fixture) {
			for i, s := range tasks {
				if s.Priority = int32(5 - i%5); i%3 == 1 {
					s.Delay = durationpb.New(time.Hour)
				}
				time.Sleep(time.Millisecond)
				require.Nil(f, f.Add("q", s)[0].GetError())
			}
			if partitions > 1 {
				time.Sleep(time.Second)
			}
			requireCancelled(f, tasks, 7)
		})
	})
}

func TestMaxLength_deadLettersWaitForRoom(t *testing.T) {
	matchingtest.WithEnds(t, &v1.QueueConfig{DeadLetterQueue: "dlq", DeadMaxCount: 1}, func(f *matchingtest.Fixture) {
		f.CreateWith("dlq", &v1.QueueConfig{MaxLength: 1})
		for range 4 {
			f.Add("q", matchingtest.Spec("p"))
			f.FailNext(true)
		}
		time.Sleep(3 * runner.JobPause)
		usage, err := f.Usage(f.Ctx, "default")
		require.NoError(f, err)
		require.EqualValues(f, 4, usage.Tasks, "those on their way count towards the quotas")
		for range 4 {
			time.Sleep(3 * runner.JobPause)
			require.Equal(f, []string{""}, f.Complete("dlq", f.Poll("dlq", 9, time.Minute, 0)...))
		}
	})
}

func TestRetention_removesTheLongestDeadWithNobodyPolling(t *testing.T) {
	matchingtest.InEachLayout(t, func(t *testing.T, partitions int32, tasks []*v1.TaskSpec) {
		matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: partitions, DeadMaxCount: 5, DeadMaxAge: durationpb.New(30 * time.Second)}, func(f *matchingtest.Fixture) {
			for _, s := range tasks {
				f.Add("q", s)
				f.FailNext(true)
				time.Sleep(time.Second)
			}
			requireCancelled(f, tasks, 7)
			f.UnloadAll("q", partitions)
			time.Sleep(40 * time.Second)
			for n := range partitions {
				m, _, err := f.StoredMeta(f.Ctx, routing.Root("default", "q").Sibling(n))
				require.NoError(f, err)
				require.Zero(f, m.Counts.Dead)
			}
		})
	})
}

func TestRetries_canBeUnlimitedAndImmediate(t *testing.T) {
	matchingtest.WithEnds(t, &v1.QueueConfig{MaxAttempts: -1, Retry: &v1.RetryPolicy{NoBackoff: true}}, func(f *matchingtest.Fixture) {
		f.Add("q", matchingtest.Spec("p"))
		for range 30 {
			require.WithinDuration(f, time.Now(), f.FailNext(false).GetRetryAt().AsTime(), time.Millisecond)
		}
		f.Update("q", &v1.QueueConfig{MaxAttempts: 2}, "max_attempts")
		require.EqualValues(f, 1, f.Describe("q").GetCounts().GetDead())

		s, second := matchingtest.Spec("p"), durationpb.New(time.Second)
		s.MaxAttempts, s.Retry = -1, &v1.RetryPolicy{InitialBackoff: second, MaxBackoff: second, Multiplier: 1e300, Jitter: new(0.0)}
		f.Add("q", s)
		for range 4 {
			at := f.FailNext(false).GetRetryAt().AsTime()
			require.WithinDuration(f, time.Now().Add(time.Second), at, time.Millisecond)
		}
	})
}

func TestRetries_aLoweredLimitAppliesWhenTheTaskIsDue(t *testing.T) {
	matchingtest.WithEnds(t, &v1.QueueConfig{}, func(f *matchingtest.Fixture) {
		s := matchingtest.Spec("p")
		f.Add("q", s)
		f.FailNext(false)
		f.Update("q", &v1.QueueConfig{MaxAttempts: 1}, "max_attempts")
		require.Zero(f, f.Describe("q").GetCounts().GetDead())
		require.NoError(f, f.Reschedule(s, 0))
		require.Empty(f, f.Poll("q", 1, time.Minute, time.Millisecond))
		require.EqualValues(f, 1, f.Describe("q").GetCounts().GetDead())
	})
}

func TestAcceptExpired_takesOnlyTheTokenOfTheLastLease(t *testing.T) {
	matchingtest.WithEnds(t, &v1.QueueConfig{Ordered: true, MaxAttempts: 2}, func(f *matchingtest.Fixture) {
		late := func(token []byte) string {
			resp, err := f.CompleteTasks(f.Ctx, &v1.CompleteTasksRequest{Namespace: "default", Queue: "q", LeaseTokens: [][]byte{token}, AcceptExpired: true})
			require.NoError(f, err)
			return resp.GetResults()[0].GetError().GetReason()
		}
		expire := func() *v1.LeasedTask {
			defer time.Sleep(2 * time.Second)
			return f.Poll("q", 1, time.Minute, time.Second)[0]
		}
		a, b := matchingtest.Spec("a"), matchingtest.Spec("b")
		a.Key, b.Key = "k", "k"
		f.Add("q", a, b)
		l := expire()
		require.Equal(f, []string{reason.LeaseLost}, f.Complete("q", l))
		guess, _ := routing.ParseToken(l.GetLeaseToken())
		guess.Nonce++
		require.Equal(f, reason.LeaseLost, late(guess.Append(nil)))
		f.UnloadAll("q", 1)
		require.Empty(f, late(l.GetLeaseToken()))
		require.Equal(f, reason.TaskAlreadyCompleted, late(l.GetLeaseToken()))

		l = expire()
		again := f.Poll("q", 1, time.Minute, 0)[0].GetLeaseToken()
		_, err := f.ReleaseTasks(f.Ctx, &v1.ReleaseTasksRequest{Namespace: "default", Queue: "q", LeaseTokens: [][]byte{again}, Delay: durationpb.New(time.Second)})
		require.NoError(f, err)
		require.NotNil(f, f.Get("q", b.GetId()).GetRunAt(), "it is snoozed")
		require.Equal(f, []string{reason.LeaseLost, reason.LeaseLost}, []string{late(l.GetLeaseToken()), late(again)})
		require.Empty(f, late(expire().GetLeaseToken()), "although the expiry has made it dead")
	})
}

func TestReschedule_refusesTasksThatCouldNotStart(t *testing.T) {
	matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: 2, TimeToLive: durationpb.New(time.Minute)}, func(f *matchingtest.Fixture) {
		s := matchingtest.Spec("p")
		require.Equal(f, reason.TaskNotFound, reason.Of(f.Reschedule(s, 0)))
		f.Add("q", s)
		require.Equal(f, reason.InvalidTime, reason.Of(f.Reschedule(s, time.Hour)))
		f.FailNext(false)
		require.NoError(f, f.Reschedule(s, time.Hour))
		require.Nil(f, f.Get("q", s.GetId()).GetExpiresAt())
		require.NoError(f, f.Reschedule(s, 0))
		l := f.Poll("q", 1, time.Minute, 0)[0]
		require.Equal(f, reason.TaskLeased, reason.Of(f.Reschedule(s, 0)))
		f.FailTask("q", &v1.FailTasksRequest_Failure{LeaseToken: l.GetLeaseToken(), NotRetryable: true})
		require.Equal(f, reason.TaskDead, reason.Of(f.Reschedule(s, 0)))
	})
}

func TestDependents_surviveAFullQueueAndRescheduling(t *testing.T) {
	matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: 4, MaxLength: 6}, func(f *matchingtest.Fixture) {
		parent, children := matchingtest.Spec("parent"), make([]*v1.TaskSpec, 7)
		f.Add("q", parent)
		for i := range children {
			c := matchingtest.Spec("child")
			c.Key, c.After, c.Delay = "k", []*v1.TaskRef{{Id: parent.GetId()}}, durationpb.New(time.Hour)
			children[i] = c
		}
		for i, r := range f.Add("q", children...) {
			require.Equal(f, i == 6, r.GetError().GetReason() == reason.QueueFull)
		}
		require.NoError(f, f.Reschedule(children[4], 0))
		require.Equal(f, v1.HoldReason_HOLD_REASON_DEPENDENCY, f.Get("q", children[4].GetId()).GetHeldBy())
		f.Complete("q", f.Poll("q", 1, time.Minute, 0)...)
		require.Equal(f, children[4].GetId(), f.Poll("q", 1, time.Minute, 0)[0].GetId())
	})
}
