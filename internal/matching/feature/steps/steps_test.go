package steps_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

const (
	stepCompleted = v1.StepState_STEP_STATE_COMPLETED
	stepFailed    = v1.StepState_STEP_STATE_FAILED
	stepWaiting   = v1.StepState_STEP_STATE_WAITING
)

func signal(f *matchingtest.Fixture, s *v1.TaskSpec, name, value string) (*v1.SignalTaskResponse, error) {
	return f.SignalTask(f.Ctx, &v1.SignalTaskRequest{Namespace: "default", Queue: "q", Id: s.GetId(), Name: name, Value: &v1.Value{Payload: []byte(value)}})
}

func wake(f *matchingtest.Fixture, s *v1.TaskSpec) {
	f.Helper()
	resp, err := signal(f, s, "go", "")
	require.NoError(f, err)
	require.True(f, resp.GetReceived())
}

func stepsOf(f *matchingtest.Fixture, s *v1.TaskSpec) []*v1.Step {
	f.Helper()
	resp, err := f.ListSteps(f.Ctx, &v1.ListStepsRequest{Namespace: "default", Queue: "q", Id: s.GetId()})
	require.NoError(f, err)
	return resp.GetSteps()
}

func firstStep(l *v1.LeasedTask) *v1.Step { return l.GetJournal().GetSteps()[0] }

func ofAnn(payload string) *v1.TaskSpec {
	s := matchingtest.Spec(payload)
	s.Key = "ann"
	return s
}

func TestSteps_aWaitFreesTheSlotOfAKey(t *testing.T) {
	matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: 1, KeyConcurrency: new(int32(1))}, func(f *matchingtest.Fixture) {
		first := f.Waiting(ofAnn("first"), matchingtest.ReceiveStep())
		f.Add("q", ofAnn("second"))
		second := f.Only("second")
		wake(f, first)
		f.RequireNothingStarts()
		f.Complete("q", second)
		f.Only("first")
	})
}

func TestSteps_aWaitBlocksAnOrderedGroup(t *testing.T) {
	matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: 1, Ordered: true}, func(f *matchingtest.Fixture) {
		first := f.Waiting(ofAnn("first"), matchingtest.ReceiveStep())
		f.Add("q", ofAnn("second"))
		f.UnloadAll("q", 1)
		f.RequireNothingStarts()
		wake(f, first)
		f.Complete("q", f.Only("first"))
		require.Equal(f, reason.InvalidStep, f.Record(f.Only("second"), matchingtest.GatherStep("q", ofAnn("child"))).GetError().GetReason())
	})
}

func TestSteps_keepAUniqueTaskFromBeingSuperseded(t *testing.T) {
	for name, pause := range map[string]func(*matchingtest.Fixture, *v1.LeasedTask){
		"wait": func(f *matchingtest.Fixture, l *v1.LeasedTask) { f.SuspendForAnHour(l, matchingtest.SleepStep()) },
		"retry": func(f *matchingtest.Fixture, l *v1.LeasedTask) {
			f.Record(l, &matchingtest.StepRecord{Name: "a"})
			f.FailTask("q", &v1.FailTasksRequest_Failure{LeaseToken: l.GetLeaseToken(), RetryDelay: durationpb.New(time.Hour)})
		},
	} {
		t.Run(name, func(t *testing.T) {
			matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: 1}, func(f *matchingtest.Fixture) {
				f.Add("q", matchingtest.UniqueSpec("old", v1.Unique_MODE_REPLACE))
				pause(f, f.Next())
				f.Add("q", matchingtest.UniqueSpec("new", v1.Unique_MODE_REPLACE))
				f.RequireNothingStarts()
				time.Sleep(time.Hour)
				f.Complete("q", f.Only("old"))
				require.Nil(f, f.Only("new").GetJournal())
			})
		})
	}
}

func TestSteps_theTimeoutLimitsEachRunAndTheTimeToLiveOnlyTheFirst(t *testing.T) {
	matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: 1, Timeout: durationpb.New(time.Minute), MaxAttempts: 1}, func(f *matchingtest.Fixture) {
		s := f.Waiting(matchingtest.WithTTL(matchingtest.Spec("a"), time.Minute), matchingtest.SleepStep())
		time.Sleep(time.Hour)
		require.EqualValues(f, 1, f.Next().GetAttempt())
		time.Sleep(50 * time.Second)
		require.Equal(f, v1.TaskState_TASK_STATE_LEASED, f.State(s))
		time.Sleep(time.Minute)
		require.Equal(f, v1.TaskState_TASK_STATE_DEAD, f.State(s))
	})
}

func TestSteps_aRedriveReopensOnlyFailuresThatNoStepHasDealtWith(t *testing.T) {
	matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: 1}, func(f *matchingtest.Fixture) {
		s := matchingtest.Spec("a")
		f.Add("q", s)
		l := f.Next()
		f.Record(l, &matchingtest.StepRecord{Name: "ship", Error: &v1.TaskError{}, NotRetryable: true})
		f.Record(l, &matchingtest.StepRecord{Name: "refund", Error: &v1.TaskError{}, NotRetryable: true, AfterFailure: true})
		f.Record(l, &matchingtest.StepRecord{Name: "beside them"})
		f.Bury(l)
		f.RedriveTasks(s)
		l = f.Next()
		require.Equal(f, stepFailed, f.Record(l, &matchingtest.StepRecord{Name: "ship"}).GetStep().GetState())
		f.Record(l, &matchingtest.StepRecord{Name: "refund"})
		require.Equal(f, stepCompleted, stepsOf(f, s)[1].GetState())
	})
}

func TestSteps_keepATaskAndItsChildrenInTheirQueue(t *testing.T) {
	matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: 1}, func(f *matchingtest.Fixture) {
		f.CreateWith("letters", nil)
		f.Update("q", &v1.QueueConfig{DeadLetterQueue: "letters"}, "dead_letter_queue")
		child := matchingtest.Spec("child")
		s := f.Waiting(matchingtest.Spec("caller"), matchingtest.GatherStep("q", child))
		require.EqualValues(f, 2, f.EndOf(f.StartUpdate(&matchingtest.TaskUpdate{Action: v1.TaskAction_TASK_ACTION_MOVE, ToQueue: "letters"})).GetSkipped())
		f.Bury(f.Only("child"))
		f.Bury(f.Only("caller"))
		require.Empty(f, f.Poll("letters", 1, time.Minute, 0))
		f.RequireStates([]*v1.TaskSpec{s, child}, v1.TaskState_TASK_STATE_DEAD, "")
	})
}

func TestSteps_aSuspendedTaskIsNoBacklogAndIsNeverDropped(t *testing.T) {
	matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: 1, MaxLength: 2, DropOldest: true}, func(f *matchingtest.Fixture) {
		s := f.Waiting(matchingtest.Spec("a"), matchingtest.SleepStep())
		time.Sleep(30 * time.Minute)
		require.Zero(f, f.QueueExplanation("q").GetWorkers().GetWanted())
		for range 5 {
			f.Add("q", matchingtest.Spec("b"))
			time.Sleep(10 * time.Second)
		}
		require.Equal(f, v1.HoldReason_HOLD_REASON_SUSPENDED, f.Get("q", s.GetId()).GetHeldBy())
		require.EqualValues(f, 2, f.Describe("q").GetCounts().GetReady())
	})
}

func TestSteps_eachResumptionCountsTowardsTheRateLimit(t *testing.T) {
	matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: 1, RateLimit: new(1. / 30)}, func(f *matchingtest.Fixture) {
		wake(f, f.Waiting(matchingtest.Spec("a"), matchingtest.ReceiveStep()))
		f.RequireNothingStarts()
		f.Only("a")
	})
}

func TestSteps_aRescheduleMovesTheEndOfAWait(t *testing.T) {
	matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: 1}, func(f *matchingtest.Fixture) {
		for _, wait := range []*matchingtest.StepRecord{matchingtest.SleepStep(), matchingtest.ReceiveStep()} {
			s := f.Waiting(matchingtest.Spec("a"), wait)
			require.EqualValues(f, 1, f.EndOf(f.StartUpdate(&matchingtest.TaskUpdate{Action: v1.TaskAction_TASK_ACTION_RUN_NOW})).GetSkipped())
			require.NoError(f, f.Reschedule(s, 2*time.Hour))
			time.Sleep(time.Hour)
			f.RequireNothingStarts()
			require.NoError(f, f.Reschedule(s, 0))
			l := f.Next()
			require.Equal(f, []any{stepCompleted, ""}, []any{firstStep(l).GetState(), firstStep(l).GetSignal()})
			f.Complete("q", l)
		}
	})
}

func TestSteps_areRefusedInAStickyQueue(t *testing.T) {
	matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: 1}, func(f *matchingtest.Fixture) {
		_, err := f.PollTasks(f.Ctx, matchingtest.StickyPoll("q", "w", time.Second))
		require.NoError(f, err)
		require.NoError(f, f.AddSticky("q", "w", matchingtest.Spec("a")))
		got, err := f.PollTasks(f.Ctx, matchingtest.StickyPoll("q", "w", time.Second))
		require.NoError(f, err)
		require.Equal(f, reason.InvalidStep, f.Record(got.GetTasks()[0], &matchingtest.StepRecord{Name: "a"}).GetError().GetReason())
	})
}

func TestSteps_beyondTheLimitsAreRefusedAndLoseNothing(t *testing.T) {
	for size, most := range map[int]int{0: 10_000, 1 << 20: 31} {
		matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: 1}, func(f *matchingtest.Fixture) {
			s := matchingtest.Spec("a")
			f.Add("q", s)
			l := f.Next()
			value := &v1.Value{Payload: make([]byte, size)}
			for i := range most {
				require.Nil(f, f.Record(l, &matchingtest.StepRecord{Name: fmt.Sprint(i), Value: value}).GetError())
			}
			require.Equal(f, reason.InvalidStep, f.Record(l, &matchingtest.StepRecord{Name: "more", Value: value}).GetError().GetReason())
			_, err := signal(f, s, "go", string(value.Payload))
			require.Error(f, err)
			require.Equal(f, stepCompleted, f.Record(l, &matchingtest.StepRecord{Name: "0"}).GetStep().GetState())
			f.Complete("q", l)
			time.Sleep(15 * time.Minute)
			f.RequireNothingKept()
		})
	}
}

func TestSteps_stayForAsLongAsTheirTaskIsKept(t *testing.T) {
	matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: 1, KeepCompleted: durationpb.New(time.Hour)}, func(f *matchingtest.Fixture) {
		s := f.Waiting(matchingtest.Spec("a"), matchingtest.ReceiveStep())
		wake(f, s)
		f.Complete("q", f.Next())
		time.Sleep(50 * time.Minute)
		require.NotEmpty(f, stepsOf(f, s))
		time.Sleep(30 * time.Minute)
		f.RequireNothingKept()
	})
}

func TestSignals_holdOneValueAndCanBeRepeatedAfterTheEnd(t *testing.T) {
	matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: 1}, func(f *matchingtest.Fixture) {
		s := f.Waiting(matchingtest.Spec("a"), matchingtest.ReceiveStep())
		wake(f, s)
		_, err := signal(f, s, "go", "other")
		require.Equal(f, reason.SignalExists, reason.Of(err))
		f.Complete("q", f.Next())
		resp, err := signal(f, s, "go", "")
		require.NoError(f, err)
		require.True(f, resp.GetAlreadySent())
		_, err = signal(f, s, "late", "")
		require.Equal(f, reason.TaskAlreadyCompleted, reason.Of(err))
	})
}

func redriveFromWait(f *matchingtest.Fixture, s *v1.TaskSpec) {
	f.Helper()
	_, err := f.RedriveFromStep(f.Ctx, &v1.RedriveFromStepRequest{Namespace: "default", Queue: "q", Id: s.GetId(), Step: "s"})
	require.NoError(f, err)
	time.Sleep(time.Second)
}

func TestSignals_canBeCorrectedWhileTheTaskRetries(t *testing.T) {
	for _, c := range []*v1.QueueConfig{{}, {Ordered: true}, {KeyConcurrency: new(int32(1))}} {
		for _, backoff := range []time.Duration{time.Millisecond, time.Hour} {
			matchingtest.WithEnds(t, c, func(f *matchingtest.Fixture) {
				s := f.Waiting(ofAnn("a"), matchingtest.ReceiveStep())
				wake(f, s)
				f.FailTask("q", &v1.FailTasksRequest_Failure{LeaseToken: f.Next().GetLeaseToken(), Error: "no bool", RetryDelay: durationpb.New(backoff)})
				time.Sleep(time.Second)
				redriveFromWait(f, s)
				f.RequireSound("q")
				f.SuspendForAnHour(f.Only("a"), matchingtest.ReceiveStep())
				_, err := signal(f, s, "go", "true")
				require.NoError(f, err)
				require.Equal(f, "true", string(firstStep(f.Only("a")).GetValue().GetPayload()))
			})
		}
	}
}

func TestSignals_doNotPassToNewerContent(t *testing.T) {
	matchingtest.InEachMode(t, func(f *matchingtest.Fixture, version func(string) *v1.TaskSpec) {
		old := version("old")
		f.Add("q", old)
		_, err := signal(f, old, "go", "")
		require.NoError(f, err)
		f.Add("q", version("newer"), version("newest"))
		f.Complete("q", f.Only("old"))
		require.Nil(f, f.Only("newest").GetJournal())
	})
}

func TestSignals_sayThatTheyAreLate(t *testing.T) {
	matchingtest.WithEnds(t, nil, func(f *matchingtest.Fixture) {
		s := f.Waiting(matchingtest.Spec("a"), &matchingtest.StepRecord{Type: v1.StepType_STEP_TYPE_RECEIVE, Signals: []string{"s"}})
		time.Sleep(time.Hour)
		resp, err := signal(f, s, "s", "")
		require.NoError(f, err)
		require.True(f, resp.GetLate())
	})
}

func TestRepair_letsARunGoOnWhicheverRowOfItsJournalIsDamaged(t *testing.T) {
	for i, all := 0, 1; i < all; i++ {
		matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: 1}, func(f *matchingtest.Fixture) {
			f.Add("q", matchingtest.Spec("a"))
			l := f.Next()
			f.Record(l, &matchingtest.StepRecord{Name: "first"})
			f.WriteLog(l, "", 0, "line")
			f.WriteStream(l, "answer", "token")
			f.SuspendForAnHour(l, matchingtest.SleepStep())
			p := &matchingtest.RepairFixture{Fixture: f, ID: routing.Root("default", "q"), Rows: map[storage.Space][]rows.Change{}}
			p.Hold(func() {
				all = len(p.Rows[rows.SpaceJournals])
				p.Put(rows.SpaceJournals, p.Rows[rows.SpaceJournals][i].Key, []byte("junk"))
				p.Damage()
			})
			require.NotEmpty(f, f.Repair("q", true).GetFindings(), "row %d", i)
			time.Sleep(time.Hour)
			l = f.Next()
			for _, name := range []string{"first", "last"} {
				require.Nil(f, f.Record(l, &matchingtest.StepRecord{Name: name}).GetError(), "row %d", i)
			}
			f.Complete("q", l)
			time.Sleep(15 * time.Minute)
			f.RequireNothingKept()
		})
	}
}

func TestContinuation_clearsASuspicionAndLetsOthersGoFirst(t *testing.T) {
	matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: 1}, func(f *matchingtest.Fixture) {
		next := func() *v1.LeasedTask {
			resp, err := f.PollTasks(f.Ctx, &v1.PollTasksRequest{Namespace: "default", Queue: "q", MaxTasks: 1, Wait: durationpb.New(time.Minute),
				LeaseTime: durationpb.New(10 * time.Second), Isolates: true, JournalVersion: api.JournalParallel})
			require.NoError(f, err)
			require.Len(f, resp.Tasks, 1)
			return resp.Tasks[0]
		}
		f.Add("q", matchingtest.Spec("agent"))
		next()
		agent := next()
		require.True(f, agent.GetSuspect())
		time.Sleep(time.Second)
		f.Add("q", matchingtest.Spec("other"))
		time.Sleep(time.Second)
		require.Nil(f, f.Record(agent, &matchingtest.StepRecord{Type: v1.StepType_STEP_TYPE_CONTINUE, JournalVersion: api.JournalParallel}).GetError())
		_, err := f.ReleaseTasks(f.Ctx, &v1.ReleaseTasksRequest{Namespace: "default", Queue: "q", LeaseTokens: [][]byte{agent.LeaseToken}})
		require.NoError(f, err)
		require.NotEqual(f, agent.Id, next().Id)
		require.False(f, next().GetSuspect())
	})
}
