package matching

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/fieldmaskpb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
)

// inEachMode runs a test for the modes in which the newest content wins.
func inEachMode(t *testing.T, test func(f *fixture, version func(payload string) *v1.TaskSpec)) {
	for _, mode := range []v1.Unique_Mode{v1.Unique_MODE_REPLACE, v1.Unique_MODE_DEBOUNCE, v1.Unique_MODE_RUN_AGAIN} {
		t.Run(mode.String(), func(t *testing.T) {
			withEnds(t, &v1.QueueConfig{Partitions: 4}, func(f *fixture) {
				test(f, func(payload string) *v1.TaskSpec {
					s := uniqueSpec(payload, mode)
					if mode == v1.Unique_MODE_DEBOUNCE {
						s.Unique.Debounce = durationpb.New(time.Second)
					}
					return s
				})
			})
		})
	}
}

// only returns the one task that a poll gets, which must have this payload.
func (f *fixture) only(payload string) *v1.LeasedTask {
	f.Helper()
	got := f.poll("q", 10, 30*time.Second, time.Hour)
	require.Len(f, got, 1)
	require.Equal(f, payload, string(got[0].GetPayload()))
	return got[0]
}

func (f *fixture) requireNothingStarts() {
	f.Helper()
	require.Empty(f, f.poll("q", 10, 10*time.Second, time.Hour))
}

func (f *fixture) state(s *v1.TaskSpec) v1.TaskState { return f.get("q", s.GetId()).GetState() }

func (f *fixture) bury(l *v1.LeasedTask) {
	f.fail("q", &v1.FailTasksRequest_Failure{LeaseToken: l.GetLeaseToken(), NotRetryable: true})
}

func after(s *v1.TaskSpec, parents ...*v1.TaskSpec) *v1.TaskSpec {
	s.After = specAfter("", parents...).After
	return s
}

func withTTL(s *v1.TaskSpec, ttl time.Duration) *v1.TaskSpec {
	s.TimeToLive = durationpb.New(ttl)
	return s
}

func TestMerge_takesTheDeadlineOfTheNewerAdd(t *testing.T) {
	inEachMode(t, func(f *fixture, version func(string) *v1.TaskSpec) {
		f.add("q", withTTL(version("old"), 5*time.Second), version("new"))
		time.Sleep(time.Minute)
		f.complete("q", f.only("new"))

		first := version("old")
		f.add("q", first, withTTL(version("new"), 5*time.Second))
		time.Sleep(time.Minute)
		require.Equal(f, v1.TaskState_TASK_STATE_EXPIRED, f.state(first))
	})
}

func TestMerge_warnsAndKeepsTheDeadlineIfTheTaskStartsAfterTheNewOne(t *testing.T) {
	for _, mode := range []v1.Unique_Mode{v1.Unique_MODE_RUN_AGAIN, v1.Unique_MODE_DEBOUNCE} {
		withEnds(t, nil, func(f *fixture) {
			version := func(payload string, ttl time.Duration) *v1.TaskSpec {
				s := withTTL(uniqueSpec(payload, mode), ttl)
				if mode == v1.Unique_MODE_DEBOUNCE {
					s.Unique.Debounce = durationpb.New(time.Second)
				}
				return s
			}
			first := version("old", time.Hour)
			first.Delay = durationpb.New(5 * time.Minute)
			got := f.add("q", first, version("newer", 10*time.Minute), version("newest", time.Minute))
			require.Nil(f, got[1].Warning)
			require.True(f, got[2].GetMerged())
			require.Equal(f, deadlineIgnored, got[2].GetWarning())

			time.Sleep(4 * time.Minute)
			require.Equal(f, v1.TaskState_TASK_STATE_DELAYED, f.state(first))
			time.Sleep(2 * time.Minute)
			require.Equal(f, v1.TaskState_TASK_STATE_READY, f.state(first))
			require.Equal(f, "newest", string(f.get("q", first.GetId()).GetPayload()))
			time.Sleep(6 * time.Minute)
			require.Equal(f, v1.TaskState_TASK_STATE_EXPIRED, f.state(first))
		})
	}
}

func TestReplace_takesTheStartTimeAndTheMoreUrgentPriority(t *testing.T) {
	withEnds(t, nil, func(f *fixture) {
		tomorrow := func() *v1.TaskSpec {
			s := uniqueSpec("tomorrow", v1.Unique_MODE_REPLACE)
			s.Delay = durationpb.New(24 * time.Hour)
			return s
		}
		urgent := uniqueSpec("urgent", v1.Unique_MODE_REPLACE)
		urgent.Priority, urgent.MaxAttempts = 1, 7
		f.add("q", tomorrow(), urgent, uniqueSpec("now", v1.Unique_MODE_REPLACE))
		l := f.only("now")
		require.Equal(f, []int32{1, 7}, []int32{l.GetPriority(), l.GetMaxAttempts()})
		f.complete("q", l)

		f.add("q", uniqueSpec("now", v1.Unique_MODE_REPLACE), tomorrow())
		f.requireNothingStarts()
	})
}

func TestUnique_aRetryTakesItsTurnAfterNewerContentIsCancelled(t *testing.T) {
	inEachMode(t, func(f *fixture, version func(string) *v1.TaskSpec) {
		f.add("q", version("old"))
		old := f.only("old")
		beside := uniqueSpec("beside", v1.Unique_MODE_KEEP_FIRST)
		beside.Unique.UntilStarted = true
		f.add("q", beside)
		attempt := f.only("beside")
		newest := version("newest")
		f.add("q", newest)
		f.cancelTask(newest)

		f.fail("q", &v1.FailTasksRequest_Failure{LeaseToken: attempt.GetLeaseToken(), RetryDelay: durationpb.New(time.Second)})
		f.requireNothingStarts()
		f.complete("q", old)
		f.only("beside")
	})
}

func TestUnique_newerContentWaitsForTheParentsOfAllItsAdds(t *testing.T) {
	inEachMode(t, func(f *fixture, version func(string) *v1.TaskSpec) {
		var parents []*v1.LeasedTask
		f.add("q", version("old"))
		// More than a round reads of one value.
		for i := range 70 {
			p := spec("parent")
			f.add("parents", p)
			s := version(fmt.Sprint(i))
			s.After = specAfter("parents", p).After
			require.False(f, f.add("q", s)[0].GetMerged())
			parents = append(parents, f.poll("parents", 1, time.Second, time.Hour)...)
		}
		f.complete("parents", parents[1:]...)
		f.requireNothingStarts()
		f.complete("parents", parents[0])
		f.only("69")
	})
}

func TestUnique_aChainOfOneValueRunsInOrder(t *testing.T) {
	withEnds(t, nil, func(f *fixture) {
		chain := []*v1.TaskSpec{uniqueSpec("0", v1.Unique_MODE_REPLACE)}
		f.add("q", chain[0])
		for i := 1; i < 70; i++ {
			chain = append(chain, after(uniqueSpec(fmt.Sprint(i), v1.Unique_MODE_REPLACE), chain[i-1]))
			f.add("q", chain[i])
		}
		for i := range chain {
			f.complete("q", f.only(fmt.Sprint(i)))
		}
	})
}

func TestUnique_dependentsAreNotPassedToATaskThatWaitsForThem(t *testing.T) {
	inEachMode(t, func(f *fixture, version func(string) *v1.TaskSpec) {
		first := version("first")
		f.add("q", first, after(version("second"), first), version("third"))
		f.complete("q", f.only("first"))
		f.complete("q", f.only("third"))

		first = version("first")
		f.add("q", first, after(version("second"), first))
		f.bury(f.only("first"))
		time.Sleep(time.Second)
		third := version("third")
		f.add("q", third)
		f.bury(f.only("third"))
		f.redriveTasks(first, third)
		f.complete("q", f.only("third"))
		f.requireNothingStarts()
	})
}

func TestUnique_aRetryIsSuperseded_andPassesOnItsDependents(t *testing.T) {
	inEachMode(t, func(f *fixture, version func(string) *v1.TaskSpec) {
		old, newer := version("old"), version("new")
		f.add("q", old)
		l := f.only("old")
		dependents := make([]*v1.TaskSpec, background.PageRows+10)
		for i := range dependents {
			dependents[i] = after(spec("dependent"), old)
		}
		f.add("q", dependents...)
		f.add("q", newer)
		f.requireNothingStarts()
		f.unloadAll("q", 4)
		f.fail("q", &v1.FailTasksRequest_Failure{LeaseToken: l.GetLeaseToken(), RetryDelay: durationpb.New(0)})

		l = f.only("new")
		require.Equal(f, newer.GetId(), f.get("q", old.GetId()).GetSupersededBy())
		f.add("q", after(spec("late"), old))
		f.requireNothingStarts()
		f.complete("q", l)
		time.Sleep(time.Second)
		require.EqualValues(f, len(dependents)+1, f.describe("q").GetCounts().GetReady())
	})
}

func TestFail_saysThatTheTaskIsSuperseded(t *testing.T) {
	inEachMode(t, func(f *fixture, version func(string) *v1.TaskSpec) {
		f.add("q", version("old"))
		l := f.only("old")
		f.add("q", version("new"))
		require.Equal(f, v1.TaskState_TASK_STATE_SUPERSEDED, f.fail("q", &v1.FailTasksRequest_Failure{LeaseToken: l.GetLeaseToken()}).GetState())
		require.Equal(f, []string{reason.TaskSuperseded}, f.complete("q", l))
	})
}

func TestUnique_theTimeToLiveOfTheQueueStartsAfterTheRunningAttempt(t *testing.T) {
	withEnds(t, &v1.QueueConfig{TimeToLive: durationpb.New(time.Minute)}, func(f *fixture) {
		newer := uniqueSpec("new", v1.Unique_MODE_REPLACE)
		f.add("q", uniqueSpec("old", v1.Unique_MODE_REPLACE))
		l := f.only("old")
		f.add("q", newer, uniqueSpec("newest", v1.Unique_MODE_REPLACE))
		time.Sleep(5 * time.Minute)
		f.complete("q", l)
		time.Sleep(50 * time.Second)
		require.Equal(f, "newest", string(f.get("q", newer.GetId()).GetPayload()))
		time.Sleep(20 * time.Second)
		require.Equal(f, v1.TaskState_TASK_STATE_EXPIRED, f.state(newer))
	})
}

func TestUnique_aRetryGoesOnIfTheNewerTaskWasCancelled(t *testing.T) {
	inEachMode(t, func(f *fixture, version func(string) *v1.TaskSpec) {
		newer := version("new")
		f.add("q", version("old"))
		l := f.only("old")
		f.add("q", newer)
		f.cancelTask(newer)
		f.fail("q", &v1.FailTasksRequest_Failure{LeaseToken: l.GetLeaseToken()})
		require.EqualValues(f, 2, f.only("old").GetAttempt())
	})
}

func TestRedrive_runsOnlyTheNewestTaskOfAValue(t *testing.T) {
	inEachMode(t, func(f *fixture, version func(string) *v1.TaskSpec) {
		for i := range 70 {
			f.add("q", version(fmt.Sprint(i)))
			f.bury(f.only(fmt.Sprint(i)))
		}
		_, err := f.redrive(&v1.RedriveDeadTasksRequest{All: true})
		require.NoError(f, err)
		f.bury(f.only("69"))

		f.add("q", version("running"))
		l := f.only("running")
		_, err = f.redrive(&v1.RedriveDeadTasksRequest{All: true})
		require.NoError(f, err)
		f.complete("q", l)
		f.requireNothingStarts()
	})
}

func TestUnique_completedContentSupersedesOlderDeadTasks_andTheirDependentsRun(t *testing.T) {
	inEachMode(t, func(f *fixture, version func(string) *v1.TaskSpec) {
		for i := range 40 {
			s := version(fmt.Sprint(i))
			if f.add("q", s); i == 0 {
				f.add("q", after(spec("dependent"), s))
			}
			f.bury(f.only(fmt.Sprint(i)))
		}
		f.add("q", version("new"))
		f.complete("q", f.only("new"))
		f.only("dependent")
		time.Sleep(time.Second)
		require.Zero(f, f.describe("q").GetCounts().GetDead())
	})
}

func TestDebounce_neverStartsBeforeTheTimeOfAnyAdd(t *testing.T) {
	withEnds(t, nil, func(f *fixture) {
		for _, delay := range []time.Duration{0, time.Hour, 0} {
			s := uniqueSpec("x", v1.Unique_MODE_DEBOUNCE)
			s.Unique.Debounce, s.Unique.MaxDelay, s.Delay = durationpb.New(time.Second), durationpb.New(2*time.Second), durationpb.New(delay)
			f.add("q", s)
		}
		f.requireNothingStarts()
		time.Sleep(time.Hour)
		f.only("x")
	})
}

func TestUnique_newerContentDoesNotDieOfAnOlderParent(t *testing.T) {
	inEachMode(t, func(f *fixture, version func(string) *v1.TaskSpec) {
		parent := finalSpec(1)
		f.add("q", parent, after(version("old"), parent), version("new"))
		f.requireNothingStarts()
		f.cancelTask(parent)
		f.only("new")
	})
}

func TestMaxLength_admitsAnAddThatSupersedes_andDropsByTheAgeOfContent(t *testing.T) {
	withEnds(t, &v1.QueueConfig{Partitions: 1, MaxLength: 1}, func(f *fixture) {
		f.add("q", uniqueSpec("old", v1.Unique_MODE_REPLACE))
		f.fail("q", &v1.FailTasksRequest_Failure{LeaseToken: f.only("old").GetLeaseToken(), RetryDelay: durationpb.New(time.Hour)})
		f.add("q", uniqueSpec("new", v1.Unique_MODE_REPLACE))
		f.only("new")
	})
	withEnds(t, &v1.QueueConfig{Partitions: 1, MaxLength: 2, DropOldest: true}, func(f *fixture) {
		other := spec("other")
		for _, s := range []*v1.TaskSpec{uniqueSpec("old", v1.Unique_MODE_REPLACE), other, uniqueSpec("new", v1.Unique_MODE_REPLACE), spec("third")} {
			f.add("q", s)
		}
		require.Equal(f, v1.TaskState_TASK_STATE_CANCELLED, f.state(other))
	})
}

func TestMerge_withAnotherFairnessKeySupersedes(t *testing.T) {
	inEachMode(t, func(f *fixture, version func(string) *v1.TaskSpec) {
		newer := version("new")
		newer.FairnessKey = "b"
		f.add("q", version("old"), newer)
		require.Equal(f, "b", f.only("new").GetFairnessKey())
	})
}

func TestRedrive_toAnotherQueueKeepsTheUniqueValue(t *testing.T) {
	inEachMode(t, func(f *fixture, version func(string) *v1.TaskSpec) {
		old := version("old")
		f.add("other", old)
		f.fail("other", &v1.FailTasksRequest_Failure{LeaseToken: f.poll("other", 1, time.Minute, 0)[0].GetLeaseToken(), NotRetryable: true})
		f.add("q", version("new"))
		f.only("new")
		_, err := f.RedriveDeadTasks(f.ctx, &v1.RedriveDeadTasksRequest{Namespace: "default", Queue: "other", All: true, ToQueue: "q"})
		require.NoError(f, err)
		f.requireNothingStarts()
		require.Equal(f, v1.TaskState_TASK_STATE_SUPERSEDED, f.state(old))
	})
}

func TestRedrive_toAnotherQueueSupersedesOlderContentThere(t *testing.T) {
	inEachMode(t, func(f *fixture, version func(string) *v1.TaskSpec) {
		f.add("q", version("old"))
		time.Sleep(time.Second)
		f.add("other", version("new"))
		f.fail("other", &v1.FailTasksRequest_Failure{LeaseToken: f.poll("other", 1, time.Minute, 0)[0].GetLeaseToken(), NotRetryable: true})
		_, err := f.RedriveDeadTasks(f.ctx, &v1.RedriveDeadTasksRequest{Namespace: "default", Queue: "other", All: true, ToQueue: "q"})
		require.NoError(f, err)
		time.Sleep(time.Second)
		f.complete("q", f.only("new"))
		f.requireNothingStarts()
	})
}

func TestDeadLetters_thatAreSentBackFollowTheRulesOfTheirValue(t *testing.T) {
	inEachMode(t, func(f *fixture, version func(string) *v1.TaskSpec) {
		f.createWith("letters", &v1.QueueConfig{Partitions: 4})
		_, err := f.UpdateQueue(f.ctx, &v1.UpdateQueueRequest{Namespace: "default", Queue: "q", Config: &v1.QueueConfig{DeadLetterQueue: "letters"},
			UpdateMask: &fieldmaskpb.FieldMask{Paths: []string{"dead_letter_queue"}}})
		require.NoError(f, err)
		sendBack := func() {
			time.Sleep(time.Second)
			_, err := f.RedriveDeadTasks(f.ctx, &v1.RedriveDeadTasksRequest{Namespace: "default", Queue: "letters", All: true, ToQueue: "q"})
			require.NoError(f, err)
			time.Sleep(time.Second)
		}
		for i := range 10 {
			f.add("q", version(fmt.Sprint(i)))
			f.bury(f.only(fmt.Sprint(i)))
			time.Sleep(time.Second)
		}
		sendBack()
		f.bury(f.only("9"))

		f.add("q", version("running"))
		l := f.only("running")
		sendBack()
		f.complete("q", l)
		f.requireNothingStarts()
	})
}

func TestUnique_belowTheFeatureLevel_newerContentRunsAfterTheRetries(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		f := timelessFixture(t, Options{Router: newStore(t, ""), Level: &feature.Gate{}, Partitions: 1})
		f.add("q", uniqueSpec("old", v1.Unique_MODE_REPLACE))
		f.fail("q", &v1.FailTasksRequest_Failure{LeaseToken: f.only("old").GetLeaseToken()})
		f.add("q", uniqueSpec("new", v1.Unique_MODE_REPLACE))
		f.complete("q", f.only("old"))
		f.only("new")
	})
}

func TestSchedule_withADebounceBeyondTheTimeToLiveOfItsQueueStillFires(t *testing.T) {
	withEnds(t, &v1.QueueConfig{TimeToLive: durationpb.New(5 * time.Second)}, func(f *fixture) {
		task := &v1.TaskSpec{Kind: "k", Payload: []byte("fired"), Unique: &v1.Unique{Value: "v", Mode: v1.Unique_MODE_DEBOUNCE, Debounce: durationpb.New(10 * time.Second)}}
		_, err := f.PutSchedule(f.ctx, &v1.PutScheduleRequest{Namespace: "default", Queue: "q", Name: "s", Spec: &v1.ScheduleSpec{Every: durationpb.New(time.Minute), Task: task}})
		require.NoError(f, err)
		time.Sleep(time.Minute)
		f.only("fired")
	})
}
