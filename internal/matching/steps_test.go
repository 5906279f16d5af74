package matching

import (
	"cmp"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

type stepRecord = v1.RecordStepsRequest_Record

const (
	stepCompleted = v1.StepState_STEP_STATE_COMPLETED
	stepFailed    = v1.StepState_STEP_STATE_FAILED
	stepWaiting   = v1.StepState_STEP_STATE_WAITING
)

func (f *fixture) record(l *v1.LeasedTask, r *stepRecord) *v1.RecordStepsResponse_Result {
	f.Helper()
	r.LeaseToken = l.GetLeaseToken()
	r.Type = cmp.Or(r.Type, v1.StepType_STEP_TYPE_RUN)
	resp, err := f.RecordSteps(f.ctx, &v1.RecordStepsRequest{Namespace: "default", Queue: "q", Records: []*stepRecord{r}})
	require.NoError(f, err)
	return resp.GetResults()[0]
}

func aSleep() *stepRecord { return &stepRecord{Type: v1.StepType_STEP_TYPE_SLEEP} }
func aReceive() *stepRecord {
	return &stepRecord{Type: v1.StepType_STEP_TYPE_RECEIVE, Signals: []string{"go"}}
}

func aGather(queue string, children ...*v1.TaskSpec) *stepRecord {
	r := &stepRecord{Name: "s", Type: v1.StepType_STEP_TYPE_GATHER, Wait: durationpb.New(time.Hour)}
	for _, child := range children {
		r.Children = append(r.Children, &v1.RecordStepsRequest_Child{Queue: queue, Task: child})
	}
	return r
}

// waiting adds a task and suspends it for an hour.
func (f *fixture) waiting(s *v1.TaskSpec, wait *stepRecord) *v1.TaskSpec {
	f.Helper()
	f.add("q", s)
	f.suspendForAnHour(f.next(), wait)
	time.Sleep(time.Second)
	return s
}

func (f *fixture) signal(s *v1.TaskSpec, name, value string) (*v1.SignalTaskResponse, error) {
	return f.SignalTask(f.ctx, &v1.SignalTaskRequest{Namespace: "default", Queue: "q", Id: s.GetId(), Name: name, Value: &v1.Value{Payload: []byte(value)}})
}

func (f *fixture) wake(s *v1.TaskSpec) {
	f.Helper()
	resp, err := f.signal(s, "go", "")
	require.NoError(f, err)
	require.True(f, resp.GetReceived())
}

func (f *fixture) stepsOf(s *v1.TaskSpec) []*v1.Step {
	f.Helper()
	resp, err := f.ListSteps(f.ctx, &v1.ListStepsRequest{Namespace: "default", Queue: "q", Id: s.GetId()})
	require.NoError(f, err)
	return resp.GetSteps()
}

func firstStep(l *v1.LeasedTask) *v1.Step { return l.GetJournal().GetSteps()[0] }

func ofAnn(payload string) *v1.TaskSpec {
	s := spec(payload)
	s.Key = "ann"
	return s
}

func TestSteps_aWaitFreesTheSlotOfAKey(t *testing.T) {
	withEnds(t, &v1.QueueConfig{Partitions: 1, KeyConcurrency: new(int32(1))}, func(f *fixture) {
		first := f.waiting(ofAnn("first"), aReceive())
		f.add("q", ofAnn("second"))
		second := f.only("second")
		f.wake(first)
		f.requireNothingStarts()
		f.complete("q", second)
		f.only("first")
	})
}

func TestSteps_aWaitBlocksAnOrderedGroup(t *testing.T) {
	withEnds(t, &v1.QueueConfig{Partitions: 1, Ordered: true}, func(f *fixture) {
		first := f.waiting(ofAnn("first"), aReceive())
		f.add("q", ofAnn("second"))
		f.unloadAll("q", 1)
		f.requireNothingStarts()
		f.wake(first)
		f.complete("q", f.only("first"))
		require.Equal(f, reason.InvalidStep, f.record(f.only("second"), aGather("q", ofAnn("child"))).GetError().GetReason())
	})
}

func TestSteps_keepAUniqueTaskFromBeingSuperseded(t *testing.T) {
	for name, pause := range map[string]func(*fixture, *v1.LeasedTask){
		"wait": func(f *fixture, l *v1.LeasedTask) { f.suspendForAnHour(l, aSleep()) },
		"retry": func(f *fixture, l *v1.LeasedTask) {
			f.record(l, &stepRecord{Name: "a"})
			f.fail("q", &v1.FailTasksRequest_Failure{LeaseToken: l.GetLeaseToken(), RetryDelay: durationpb.New(time.Hour)})
		},
	} {
		t.Run(name, func(t *testing.T) {
			withEnds(t, &v1.QueueConfig{Partitions: 1}, func(f *fixture) {
				f.add("q", uniqueSpec("old", v1.Unique_MODE_REPLACE))
				pause(f, f.next())
				f.add("q", uniqueSpec("new", v1.Unique_MODE_REPLACE))
				f.requireNothingStarts()
				time.Sleep(time.Hour)
				f.complete("q", f.only("old"))
				require.Nil(f, f.only("new").GetJournal())
			})
		})
	}
}

func TestSteps_theTimeoutLimitsEachRunAndTheTimeToLiveOnlyTheFirst(t *testing.T) {
	withEnds(t, &v1.QueueConfig{Partitions: 1, Timeout: durationpb.New(time.Minute), MaxAttempts: 1}, func(f *fixture) {
		s := f.waiting(withTTL(spec("a"), time.Minute), aSleep())
		time.Sleep(time.Hour)
		require.EqualValues(f, 1, f.next().GetAttempt())
		time.Sleep(50 * time.Second)
		require.Equal(f, v1.TaskState_TASK_STATE_LEASED, f.state(s))
		time.Sleep(time.Minute)
		require.Equal(f, v1.TaskState_TASK_STATE_DEAD, f.state(s))
	})
}

func TestSteps_aRedriveReopensOnlyFailuresThatNoStepHasDealtWith(t *testing.T) {
	withEnds(t, &v1.QueueConfig{Partitions: 1}, func(f *fixture) {
		s := spec("a")
		f.add("q", s)
		l := f.next()
		f.record(l, &stepRecord{Name: "ship", Error: &v1.TaskError{}, NotRetryable: true})
		f.record(l, &stepRecord{Name: "refund", Error: &v1.TaskError{}, NotRetryable: true, AfterFailure: true})
		f.record(l, &stepRecord{Name: "beside them"})
		f.bury(l)
		f.redriveTasks(s)
		l = f.next()
		require.Equal(f, stepFailed, f.record(l, &stepRecord{Name: "ship"}).GetStep().GetState())
		f.record(l, &stepRecord{Name: "refund"})
		require.Equal(f, stepCompleted, f.stepsOf(s)[1].GetState())
	})
}

func TestSteps_keepATaskAndItsChildrenInTheirQueue(t *testing.T) {
	withEnds(t, &v1.QueueConfig{Partitions: 1}, func(f *fixture) {
		f.createWith("letters", nil)
		f.update("q", &v1.QueueConfig{DeadLetterQueue: "letters"}, "dead_letter_queue")
		child := spec("child")
		s := f.waiting(spec("caller"), aGather("q", child))
		require.EqualValues(f, 2, f.endOf(f.startUpdate(&taskUpdate{Action: v1.TaskAction_TASK_ACTION_MOVE, ToQueue: "letters"})).GetSkipped())
		f.bury(f.only("child"))
		f.bury(f.only("caller"))
		require.Empty(f, f.poll("letters", 1, time.Minute, 0))
		f.requireStates([]*v1.TaskSpec{s, child}, v1.TaskState_TASK_STATE_DEAD, "")
	})
}

func TestSteps_aSuspendedTaskIsNoBacklogAndIsNeverDropped(t *testing.T) {
	withEnds(t, &v1.QueueConfig{Partitions: 1, MaxLength: 2, DropOldest: true}, func(f *fixture) {
		s := f.waiting(spec("a"), aSleep())
		time.Sleep(30 * time.Minute)
		require.Zero(f, f.explainQueue("q").GetWorkers().GetWanted())
		for range 5 {
			f.add("q", spec("b"))
			time.Sleep(10 * time.Second)
		}
		require.Equal(f, v1.HoldReason_HOLD_REASON_SUSPENDED, f.get("q", s.GetId()).GetHeldBy())
		require.EqualValues(f, 2, f.describe("q").GetCounts().GetReady())
	})
}

func TestSteps_eachResumptionCountsTowardsTheRateLimit(t *testing.T) {
	withEnds(t, &v1.QueueConfig{Partitions: 1, RateLimit: new(1. / 30)}, func(f *fixture) {
		f.wake(f.waiting(spec("a"), aReceive()))
		f.requireNothingStarts()
		f.only("a")
	})
}

func TestSteps_aRescheduleMovesTheEndOfAWait(t *testing.T) {
	withEnds(t, &v1.QueueConfig{Partitions: 1}, func(f *fixture) {
		for _, wait := range []*stepRecord{aSleep(), aReceive()} {
			s := f.waiting(spec("a"), wait)
			require.EqualValues(f, 1, f.endOf(f.startUpdate(&taskUpdate{Action: v1.TaskAction_TASK_ACTION_RUN_NOW})).GetSkipped())
			require.NoError(f, f.reschedule(s, 2*time.Hour))
			time.Sleep(time.Hour)
			f.requireNothingStarts()
			require.NoError(f, f.reschedule(s, 0))
			l := f.next()
			require.Equal(f, []any{stepCompleted, ""}, []any{firstStep(l).GetState(), firstStep(l).GetSignal()})
			f.complete("q", l)
		}
	})
}

func TestSteps_areRefusedInAStickyQueue(t *testing.T) {
	withEnds(t, &v1.QueueConfig{Partitions: 1}, func(f *fixture) {
		_, err := f.PollTasks(f.ctx, stickyPoll("q", "w", time.Second))
		require.NoError(f, err)
		require.NoError(f, f.addSticky("q", "w", spec("a")))
		got, err := f.PollTasks(f.ctx, stickyPoll("q", "w", time.Second))
		require.NoError(f, err)
		require.Equal(f, reason.InvalidStep, f.record(got.GetTasks()[0], &stepRecord{Name: "a"}).GetError().GetReason())
	})
}

func TestSteps_beyondTheLimitsAreRefusedAndLoseNothing(t *testing.T) {
	for size, most := range map[int]int{0: 10_000, 1 << 20: 31} {
		withEnds(t, &v1.QueueConfig{Partitions: 1}, func(f *fixture) {
			s := spec("a")
			f.add("q", s)
			l := f.next()
			value := &v1.Value{Payload: make([]byte, size)}
			for i := range most {
				require.Nil(f, f.record(l, &stepRecord{Name: fmt.Sprint(i), Value: value}).GetError())
			}
			require.Equal(f, reason.InvalidStep, f.record(l, &stepRecord{Name: "more", Value: value}).GetError().GetReason())
			_, err := f.signal(s, "go", string(value.Payload))
			require.Error(f, err)
			require.Equal(f, stepCompleted, f.record(l, &stepRecord{Name: "0"}).GetStep().GetState())
			f.complete("q", l)
			time.Sleep(15 * time.Minute)
			f.requireNothingKept()
		})
	}
}

func TestSteps_stayForAsLongAsTheirTaskIsKept(t *testing.T) {
	withEnds(t, &v1.QueueConfig{Partitions: 1, KeepCompleted: durationpb.New(time.Hour)}, func(f *fixture) {
		s := f.waiting(spec("a"), aReceive())
		f.wake(s)
		f.complete("q", f.next())
		time.Sleep(50 * time.Minute)
		require.NotEmpty(f, f.stepsOf(s))
		time.Sleep(30 * time.Minute)
		f.requireNothingKept()
	})
}

func TestSignals_holdOneValueAndCanBeRepeatedAfterTheEnd(t *testing.T) {
	withEnds(t, &v1.QueueConfig{Partitions: 1}, func(f *fixture) {
		s := f.waiting(spec("a"), aReceive())
		f.wake(s)
		_, err := f.signal(s, "go", "other")
		require.Equal(f, reason.SignalExists, reason.Of(err))
		f.complete("q", f.next())
		resp, err := f.signal(s, "go", "")
		require.NoError(f, err)
		require.True(f, resp.GetAlreadySent())
		_, err = f.signal(s, "late", "")
		require.Equal(f, reason.TaskAlreadyCompleted, reason.Of(err))
	})
}

func (f *fixture) redriveFromWait(s *v1.TaskSpec) {
	f.Helper()
	_, err := f.RedriveFromStep(f.ctx, &v1.RedriveFromStepRequest{Namespace: "default", Queue: "q", Id: s.GetId(), Step: "s"})
	require.NoError(f, err)
	time.Sleep(time.Second)
}

func TestSignals_canBeCorrectedWhileTheTaskRetries(t *testing.T) {
	for _, c := range []*v1.QueueConfig{{}, {Ordered: true}, {KeyConcurrency: new(int32(1))}} {
		for _, backoff := range []time.Duration{time.Millisecond, time.Hour} {
			withEnds(t, c, func(f *fixture) {
				s := f.waiting(ofAnn("a"), aReceive())
				f.wake(s)
				f.fail("q", &v1.FailTasksRequest_Failure{LeaseToken: f.next().GetLeaseToken(), Error: "no bool", RetryDelay: durationpb.New(backoff)})
				time.Sleep(time.Second)
				f.redriveFromWait(s)
				f.requireSound("q")
				f.suspendForAnHour(f.only("a"), aReceive())
				_, err := f.signal(s, "go", "true")
				require.NoError(f, err)
				require.Equal(f, "true", string(firstStep(f.only("a")).GetValue().GetPayload()))
			})
		}
	}
}

func TestSignals_doNotPassToNewerContent(t *testing.T) {
	inEachMode(t, func(f *fixture, version func(string) *v1.TaskSpec) {
		old := version("old")
		f.add("q", old)
		_, err := f.signal(old, "go", "")
		require.NoError(f, err)
		f.add("q", version("newer"), version("newest"))
		f.complete("q", f.only("old"))
		require.Nil(f, f.only("newest").GetJournal())
	})
}

func TestSignals_sayThatTheyAreLate(t *testing.T) {
	withEnds(t, nil, func(f *fixture) {
		s := f.waiting(spec("a"), &stepRecord{Type: v1.StepType_STEP_TYPE_RECEIVE, Signals: []string{"s"}})
		time.Sleep(time.Hour)
		resp, err := f.signal(s, "s", "")
		require.NoError(f, err)
		require.True(f, resp.GetLate())
	})
}

func TestRepair_letsARunGoOnWhicheverRowOfItsJournalIsDamaged(t *testing.T) {
	for i, all := 0, 1; i < all; i++ {
		withEnds(t, &v1.QueueConfig{Partitions: 1}, func(f *fixture) {
			f.add("q", spec("a"))
			l := f.next()
			f.record(l, &stepRecord{Name: "first"})
			f.log(l, "", 0, "line")
			f.suspendForAnHour(l, aSleep())
			p := &repairFixture{fixture: f, id: routing.Root("default", "q"), rows: map[storage.Space][]rows.Change{}}
			p.hold(func() {
				all = len(p.rows[rows.SpaceJournals])
				p.put(rows.SpaceJournals, p.rows[rows.SpaceJournals][i].Key, []byte("junk"))
				p.damage()
			})
			require.NotEmpty(f, f.repair("q", true).GetFindings(), "row %d", i)
			time.Sleep(time.Hour)
			l = f.next()
			for _, name := range []string{"first", "last"} {
				require.Nil(f, f.record(l, &stepRecord{Name: name}).GetError(), "row %d", i)
			}
			f.complete("q", l)
			time.Sleep(15 * time.Minute)
			f.requireNothingKept()
		})
	}
}

func TestContinuation_clearsASuspicionAndLetsOthersGoFirst(t *testing.T) {
	withEnds(t, &v1.QueueConfig{Partitions: 1}, func(f *fixture) {
		next := func() *v1.LeasedTask {
			resp, err := f.PollTasks(f.ctx, &v1.PollTasksRequest{Namespace: "default", Queue: "q", MaxTasks: 1, Wait: durationpb.New(time.Minute),
				LeaseTime: durationpb.New(10 * time.Second), Isolates: true, JournalVersion: api.JournalParallel})
			require.NoError(f, err)
			require.Len(f, resp.Tasks, 1)
			return resp.Tasks[0]
		}
		f.add("q", spec("agent"))
		next()
		agent := next()
		require.True(f, agent.GetSuspect())
		time.Sleep(time.Second)
		f.add("q", spec("other"))
		time.Sleep(time.Second)
		require.Nil(f, f.record(agent, &stepRecord{Type: v1.StepType_STEP_TYPE_CONTINUE, JournalVersion: api.JournalParallel}).GetError())
		_, err := f.ReleaseTasks(f.ctx, &v1.ReleaseTasksRequest{Namespace: "default", Queue: "q", LeaseTokens: [][]byte{agent.LeaseToken}})
		require.NoError(f, err)
		require.NotEqual(f, agent.Id, next().Id)
		require.False(f, next().GetSuspect())
	})
}
