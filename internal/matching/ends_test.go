package matching

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/queuelength"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/runner"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

// withEnds runs a test in virtual time, with the queue "q". Its rows must be sound afterwards.
func withEnds(t *testing.T, c *v1.QueueConfig, test func(f *fixture)) {
	inBubble(t, func(t *testing.T) {
		f := timelessFixture(t, Options{Router: newStore(t, "")})
		f.createWith("q", c)
		test(f)
		require.Empty(t, f.repair("q", false).GetFindings())
	})
}

// inEachLayout runs a test with one partition, with several, and with all tasks in one of several.
func inEachLayout(t *testing.T, test func(t *testing.T, partitions int32, tasks []*v1.TaskSpec)) {
	for _, l := range []struct {
		partitions int32
		key        string
	}{{1, ""}, {4, ""}, {4, "k"}} {
		tasks := make([]*v1.TaskSpec, 12)
		for i := range tasks {
			tasks[i] = spec("p")
			tasks[i].Key = l.key
		}
		t.Run(fmt.Sprint(l), func(t *testing.T) { test(t, l.partitions, tasks) })
	}
}

func (f *fixture) requireCancelled(tasks []*v1.TaskSpec, first int) {
	f.Helper()
	for i, s := range tasks {
		require.Equal(f, i < first, f.get("q", s.GetId()).GetState() == v1.TaskState_TASK_STATE_CANCELLED, "task %d", i)
	}
}

func (f *fixture) failNext(forGood bool) *v1.FailTasksResponse_Result {
	return f.fail("q", &v1.FailTasksRequest_Failure{LeaseToken: f.poll("q", 1, time.Minute, 0)[0].GetLeaseToken(), NotRetryable: forGood})
}

func TestMaxLength_refusesByTheWholeQueue(t *testing.T) {
	inEachLayout(t, func(t *testing.T, partitions int32, tasks []*v1.TaskSpec) {
		withEnds(t, &v1.QueueConfig{Partitions: partitions, MaxLength: 9}, func(f *fixture) {
			for _, r := range f.add("q", tasks[:9]...) {
				require.Nil(f, r.GetError())
			}
			time.Sleep(queuelength.CensusLife)
			for i, r := range f.add("q", tasks...) {
				require.Equal(f, i < 9, r.GetAlreadyAdded())
				require.Equal(f, i >= 9, r.GetError().GetReason() == reason.QueueFull)
			}
			f.poll("q", 1, time.Minute, 0)
			time.Sleep(queuelength.CensusLife)
			require.Nil(f, f.add("q", tasks[9])[0].GetError())
		})
	})
}

func TestMaxLength_dropsTheOldestInAnyState(t *testing.T) {
	inEachLayout(t, func(t *testing.T, partitions int32, tasks []*v1.TaskSpec) {
		withEnds(t, &v1.QueueConfig{Partitions: partitions, MaxLength: 5, DropOldest: true, Ordered: tasks[0].GetKey() != ""}, func(f *fixture) {
			for i, s := range tasks {
				if s.Priority = int32(5 - i%5); i%3 == 1 {
					s.Delay = durationpb.New(time.Hour)
				}
				time.Sleep(time.Millisecond)
				require.Nil(f, f.add("q", s)[0].GetError())
			}
			if partitions > 1 {
				time.Sleep(time.Second)
			}
			f.requireCancelled(tasks, 7)
		})
	})
}

func TestMaxLength_deadLettersWaitForRoom(t *testing.T) {
	withEnds(t, &v1.QueueConfig{DeadLetterQueue: "dlq", DeadMaxCount: 1}, func(f *fixture) {
		f.createWith("dlq", &v1.QueueConfig{MaxLength: 1})
		for range 4 {
			f.add("q", spec("p"))
			f.failNext(true)
		}
		time.Sleep(3 * runner.JobPause)
		usage, err := f.Usage(f.ctx, "default")
		require.NoError(f, err)
		require.EqualValues(f, 4, usage.Tasks, "those on their way count towards the quotas")
		for range 4 {
			time.Sleep(3 * runner.JobPause)
			require.Equal(f, []string{""}, f.complete("dlq", f.poll("dlq", 9, time.Minute, 0)...))
		}
	})
}

func TestRetention_removesTheLongestDeadWithNobodyPolling(t *testing.T) {
	inEachLayout(t, func(t *testing.T, partitions int32, tasks []*v1.TaskSpec) {
		withEnds(t, &v1.QueueConfig{Partitions: partitions, DeadMaxCount: 5, DeadMaxAge: durationpb.New(30 * time.Second)}, func(f *fixture) {
			for _, s := range tasks {
				f.add("q", s)
				f.failNext(true)
				time.Sleep(time.Second)
			}
			f.requireCancelled(tasks, 7)
			f.unloadAll("q", partitions)
			time.Sleep(40 * time.Second)
			for n := range partitions {
				m, _, err := f.StoredMeta(f.ctx, routing.Root("default", "q").Sibling(n))
				require.NoError(f, err)
				require.Zero(f, m.Counts.Dead)
			}
		})
	})
}

func TestRetries_canBeUnlimitedAndImmediate(t *testing.T) {
	withEnds(t, &v1.QueueConfig{MaxAttempts: -1, Retry: &v1.RetryPolicy{NoBackoff: true}}, func(f *fixture) {
		f.add("q", spec("p"))
		for range 30 {
			require.WithinDuration(f, time.Now(), f.failNext(false).GetRetryAt().AsTime(), time.Millisecond)
		}
		f.update("q", &v1.QueueConfig{MaxAttempts: 2}, "max_attempts")
		require.EqualValues(f, 1, f.describe("q").GetCounts().GetDead())

		s, second := spec("p"), durationpb.New(time.Second)
		s.MaxAttempts, s.Retry = -1, &v1.RetryPolicy{InitialBackoff: second, MaxBackoff: second, Multiplier: 1e300, Jitter: new(0.0)}
		f.add("q", s)
		for range 4 {
			at := f.failNext(false).GetRetryAt().AsTime()
			require.WithinDuration(f, time.Now().Add(time.Second), at, time.Millisecond)
		}
	})
}

func TestRetries_aLoweredLimitAppliesWhenTheTaskIsDue(t *testing.T) {
	withEnds(t, &v1.QueueConfig{}, func(f *fixture) {
		s := spec("p")
		f.add("q", s)
		f.failNext(false)
		f.update("q", &v1.QueueConfig{MaxAttempts: 1}, "max_attempts")
		require.Zero(f, f.describe("q").GetCounts().GetDead())
		require.NoError(f, f.reschedule(s, 0))
		require.Empty(f, f.poll("q", 1, time.Minute, time.Millisecond))
		require.EqualValues(f, 1, f.describe("q").GetCounts().GetDead())
	})
}

func TestAcceptExpired_takesOnlyTheTokenOfTheLastLease(t *testing.T) {
	withEnds(t, &v1.QueueConfig{Ordered: true, MaxAttempts: 2}, func(f *fixture) {
		late := func(token []byte) string {
			resp, err := f.CompleteTasks(f.ctx, &v1.CompleteTasksRequest{Namespace: "default", Queue: "q", LeaseTokens: [][]byte{token}, AcceptExpired: true})
			require.NoError(f, err)
			return resp.GetResults()[0].GetError().GetReason()
		}
		expire := func() *v1.LeasedTask {
			defer time.Sleep(2 * time.Second)
			return f.poll("q", 1, time.Minute, time.Second)[0]
		}
		a, b := spec("a"), spec("b")
		a.Key, b.Key = "k", "k"
		f.add("q", a, b)
		l := expire()
		require.Equal(f, []string{reason.LeaseLost}, f.complete("q", l))
		guess, _ := routing.ParseToken(l.GetLeaseToken())
		guess.Nonce++
		require.Equal(f, reason.LeaseLost, late(guess.Append(nil)))
		f.unloadAll("q", 1)
		require.Empty(f, late(l.GetLeaseToken()))
		require.Equal(f, reason.TaskAlreadyCompleted, late(l.GetLeaseToken()))

		l = expire()
		again := f.poll("q", 1, time.Minute, 0)[0].GetLeaseToken()
		_, err := f.ReleaseTasks(f.ctx, &v1.ReleaseTasksRequest{Namespace: "default", Queue: "q", LeaseTokens: [][]byte{again}, Delay: durationpb.New(time.Second)})
		require.NoError(f, err)
		require.NotNil(f, f.get("q", b.GetId()).GetRunAt(), "it is snoozed")
		require.Equal(f, []string{reason.LeaseLost, reason.LeaseLost}, []string{late(l.GetLeaseToken()), late(again)})
		require.Empty(f, late(expire().GetLeaseToken()), "although the expiry has made it dead")
	})
}

func (f *fixture) reschedule(s *v1.TaskSpec, delay time.Duration) error {
	_, err := f.RescheduleTask(f.ctx, &v1.RescheduleTaskRequest{Namespace: "default", Queue: "q", Id: s.GetId(), Delay: durationpb.New(delay)})
	return err
}

func TestReschedule_refusesTasksThatCouldNotStart(t *testing.T) {
	withEnds(t, &v1.QueueConfig{Partitions: 2, TimeToLive: durationpb.New(time.Minute)}, func(f *fixture) {
		s := spec("p")
		require.Equal(f, reason.TaskNotFound, reason.Of(f.reschedule(s, 0)))
		f.add("q", s)
		require.Equal(f, reason.InvalidTime, reason.Of(f.reschedule(s, time.Hour)))
		f.failNext(false)
		require.NoError(f, f.reschedule(s, time.Hour))
		require.Nil(f, f.get("q", s.GetId()).GetExpiresAt())
		require.NoError(f, f.reschedule(s, 0))
		l := f.poll("q", 1, time.Minute, 0)[0]
		require.Equal(f, reason.TaskLeased, reason.Of(f.reschedule(s, 0)))
		f.fail("q", &v1.FailTasksRequest_Failure{LeaseToken: l.GetLeaseToken(), NotRetryable: true})
		require.Equal(f, reason.TaskDead, reason.Of(f.reschedule(s, 0)))
	})
}

func TestDependents_surviveAFullQueueAndRescheduling(t *testing.T) {
	withEnds(t, &v1.QueueConfig{Partitions: 4, MaxLength: 6}, func(f *fixture) {
		parent, children := spec("parent"), make([]*v1.TaskSpec, 7)
		f.add("q", parent)
		for i := range children {
			c := spec("child")
			c.Key, c.After, c.Delay = "k", []*v1.TaskRef{{Id: parent.GetId()}}, durationpb.New(time.Hour)
			children[i] = c
		}
		for i, r := range f.add("q", children...) {
			require.Equal(f, i == 6, r.GetError().GetReason() == reason.QueueFull)
		}
		require.NoError(f, f.reschedule(children[4], 0))
		require.Equal(f, v1.HoldReason_HOLD_REASON_DEPENDENCY, f.get("q", children[4].GetId()).GetHeldBy())
		f.complete("q", f.poll("q", 1, time.Minute, 0)...)
		require.Equal(f, children[4].GetId(), f.poll("q", 1, time.Minute, 0)[0].GetId())
	})
}
