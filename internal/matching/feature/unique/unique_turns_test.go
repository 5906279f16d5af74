package unique_test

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
	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
)

func TestMerge_takesTheDeadlineOfTheNewerAdd(t *testing.T) {
	matchingtest.InEachMode(t, func(f *matchingtest.Fixture, version func(string) *v1.TaskSpec) {
		f.Add("q", matchingtest.WithTTL(version("old"), 5*time.Second), version("new"))
		time.Sleep(time.Minute)
		f.Complete("q", f.Only("new"))

		first := version("old")
		f.Add("q", first, matchingtest.WithTTL(version("new"), 5*time.Second))
		time.Sleep(time.Minute)
		require.Equal(f, v1.TaskState_TASK_STATE_EXPIRED, f.State(first))
	})
}

func TestMerge_warnsAndKeepsTheDeadlineIfTheTaskStartsAfterTheNewOne(t *testing.T) {
	for _, mode := range []v1.Unique_Mode{v1.Unique_MODE_RUN_AGAIN, v1.Unique_MODE_DEBOUNCE} {
		matchingtest.WithEnds(t, nil, func(f *matchingtest.Fixture) {
			version := func(payload string, ttl time.Duration) *v1.TaskSpec {
				s := matchingtest.WithTTL(matchingtest.UniqueSpec(payload, mode), ttl)
				if mode == v1.Unique_MODE_DEBOUNCE {
					s.Unique.Debounce = durationpb.New(time.Second)
				}
				return s
			}
			first := version("old", time.Hour)
			first.Delay = durationpb.New(5 * time.Minute)
			got := f.Add("q", first, version("newer", 10*time.Minute), version("newest", time.Minute))
			require.Nil(f, got[1].Warning)
			require.True(f, got[2].GetMerged())
			require.Contains(f, got[2].GetWarning(), "the time to live was ignored")

			time.Sleep(4 * time.Minute)
			require.Equal(f, v1.TaskState_TASK_STATE_DELAYED, f.State(first))
			time.Sleep(2 * time.Minute)
			require.Equal(f, v1.TaskState_TASK_STATE_READY, f.State(first))
			require.Equal(f, "newest", string(f.Get("q", first.GetId()).GetPayload()))
			time.Sleep(6 * time.Minute)
			require.Equal(f, v1.TaskState_TASK_STATE_EXPIRED, f.State(first))
		})
	}
}

func TestReplace_takesTheStartTimeAndTheMoreUrgentPriority(t *testing.T) {
	matchingtest.WithEnds(t, nil, func(f *matchingtest.Fixture) {
		tomorrow := func() *v1.TaskSpec {
			s := matchingtest.UniqueSpec("tomorrow", v1.Unique_MODE_REPLACE)
			s.Delay = durationpb.New(24 * time.Hour)
			return s
		}
		urgent := matchingtest.UniqueSpec("urgent", v1.Unique_MODE_REPLACE)
		urgent.Priority, urgent.MaxAttempts = 1, 7
		f.Add("q", tomorrow(), urgent, matchingtest.UniqueSpec("now", v1.Unique_MODE_REPLACE))
		l := f.Only("now")
		require.Equal(f, []int32{1, 7}, []int32{l.GetPriority(), l.GetMaxAttempts()})
		f.Complete("q", l)

		f.Add("q", matchingtest.UniqueSpec("now", v1.Unique_MODE_REPLACE), tomorrow())
		f.RequireNothingStarts()
	})
}

func TestUnique_aRetryTakesItsTurnAfterNewerContentIsCancelled(t *testing.T) {
	matchingtest.InEachMode(t, func(f *matchingtest.Fixture, version func(string) *v1.TaskSpec) {
		f.Add("q", version("old"))
		old := f.Only("old")
		beside := matchingtest.UniqueSpec("beside", v1.Unique_MODE_KEEP_FIRST)
		beside.Unique.UntilStarted = true
		f.Add("q", beside)
		attempt := f.Only("beside")
		newest := version("newest")
		f.Add("q", newest)
		f.Cancel(newest)

		f.FailTask("q", &v1.FailTasksRequest_Failure{LeaseToken: attempt.GetLeaseToken(), RetryDelay: durationpb.New(time.Second)})
		f.RequireNothingStarts()
		f.Complete("q", old)
		f.Only("beside")
	})
}

func TestUnique_newerContentWaitsForTheParentsOfAllItsAdds(t *testing.T) {
	matchingtest.InEachMode(t, func(f *matchingtest.Fixture, version func(string) *v1.TaskSpec) {
		var parents []*v1.LeasedTask
		f.Add("q", version("old"))
		// More than a round reads of one value.
		for i := range 70 {
			p := matchingtest.Spec("parent")
			f.Add("parents", p)
			s := version(fmt.Sprint(i))
			s.After = matchingtest.SpecAfter("parents", p).After
			require.False(f, f.Add("q", s)[0].GetMerged())
			parents = append(parents, f.Poll("parents", 1, time.Second, time.Hour)...)
		}
		f.Complete("parents", parents[1:]...)
		f.RequireNothingStarts()
		f.Complete("parents", parents[0])
		f.Only("69")
	})
}

func TestUnique_aChainOfOneValueRunsInOrder(t *testing.T) {
	matchingtest.WithEnds(t, nil, func(f *matchingtest.Fixture) {
		chain := []*v1.TaskSpec{matchingtest.UniqueSpec("0", v1.Unique_MODE_REPLACE)}
		f.Add("q", chain[0])
		for i := 1; i < 70; i++ {
			chain = append(chain, matchingtest.After(matchingtest.UniqueSpec(fmt.Sprint(i), v1.Unique_MODE_REPLACE), chain[i-1]))
			f.Add("q", chain[i])
		}
		for i := range chain {
			f.Complete("q", f.Only(fmt.Sprint(i)))
		}
	})
}

func TestUnique_dependentsAreNotPassedToATaskThatWaitsForThem(t *testing.T) {
	matchingtest.InEachMode(t, func(f *matchingtest.Fixture, version func(string) *v1.TaskSpec) {
		first := version("first")
		f.Add("q", first, matchingtest.After(version("second"), first), version("third"))
		f.Complete("q", f.Only("first"))
		f.Complete("q", f.Only("third"))

		first = version("first")
		f.Add("q", first, matchingtest.After(version("second"), first))
		f.Bury(f.Only("first"))
		time.Sleep(time.Second)
		third := version("third")
		f.Add("q", third)
		f.Bury(f.Only("third"))
		f.RedriveTasks(first, third)
		f.Complete("q", f.Only("third"))
		f.RequireNothingStarts()
	})
}

func TestUnique_aRetryIsSuperseded_andPassesOnItsDependents(t *testing.T) {
	matchingtest.InEachMode(t, func(f *matchingtest.Fixture, version func(string) *v1.TaskSpec) {
		old, newer := version("old"), version("new")
		f.Add("q", old)
		l := f.Only("old")
		dependents := make([]*v1.TaskSpec, background.PageRows+10)
		for i := range dependents {
			dependents[i] = matchingtest.After(matchingtest.Spec("dependent"), old)
		}
		f.Add("q", dependents...)
		f.Add("q", newer)
		f.RequireNothingStarts()
		f.UnloadAll("q", 4)
		f.FailTask("q", &v1.FailTasksRequest_Failure{LeaseToken: l.GetLeaseToken(), RetryDelay: durationpb.New(0)})

		l = f.Only("new")
		require.Equal(f, newer.GetId(), f.Get("q", old.GetId()).GetSupersededBy())
		f.Add("q", matchingtest.After(matchingtest.Spec("late"), old))
		f.RequireNothingStarts()
		f.Complete("q", l)
		time.Sleep(time.Second)
		require.EqualValues(f, len(dependents)+1, f.Describe("q").GetCounts().GetReady())
	})
}

func TestFail_saysThatTheTaskIsSuperseded(t *testing.T) {
	matchingtest.InEachMode(t, func(f *matchingtest.Fixture, version func(string) *v1.TaskSpec) {
		f.Add("q", version("old"))
		l := f.Only("old")
		f.Add("q", version("new"))
		require.Equal(f, v1.TaskState_TASK_STATE_SUPERSEDED, f.FailTask("q", &v1.FailTasksRequest_Failure{LeaseToken: l.GetLeaseToken()}).GetState())
		require.Equal(f, []string{reason.TaskSuperseded}, f.Complete("q", l))
	})
}

func TestUnique_theTimeToLiveOfTheQueueStartsAfterTheRunningAttempt(t *testing.T) {
	matchingtest.WithEnds(t, &v1.QueueConfig{TimeToLive: durationpb.New(time.Minute)}, func(f *matchingtest.Fixture) {
		newer := matchingtest.UniqueSpec("new", v1.Unique_MODE_REPLACE)
		f.Add("q", matchingtest.UniqueSpec("old", v1.Unique_MODE_REPLACE))
		l := f.Only("old")
		f.Add("q", newer, matchingtest.UniqueSpec("newest", v1.Unique_MODE_REPLACE))
		time.Sleep(5 * time.Minute)
		f.Complete("q", l)
		time.Sleep(50 * time.Second)
		require.Equal(f, "newest", string(f.Get("q", newer.GetId()).GetPayload()))
		time.Sleep(20 * time.Second)
		require.Equal(f, v1.TaskState_TASK_STATE_EXPIRED, f.State(newer))
	})
}

func TestUnique_aRetryGoesOnIfTheNewerTaskWasCancelled(t *testing.T) {
	matchingtest.InEachMode(t, func(f *matchingtest.Fixture, version func(string) *v1.TaskSpec) {
		newer := version("new")
		f.Add("q", version("old"))
		l := f.Only("old")
		f.Add("q", newer)
		f.Cancel(newer)
		f.FailTask("q", &v1.FailTasksRequest_Failure{LeaseToken: l.GetLeaseToken()})
		require.EqualValues(f, 2, f.Only("old").GetAttempt())
	})
}

func TestRedrive_runsOnlyTheNewestTaskOfAValue(t *testing.T) {
	matchingtest.InEachMode(t, func(f *matchingtest.Fixture, version func(string) *v1.TaskSpec) {
		for i := range 70 {
			f.Add("q", version(fmt.Sprint(i)))
			f.Bury(f.Only(fmt.Sprint(i)))
		}
		_, err := f.Redrive(&v1.RedriveDeadTasksRequest{All: true})
		require.NoError(f, err)
		f.Bury(f.Only("69"))

		f.Add("q", version("running"))
		l := f.Only("running")
		_, err = f.Redrive(&v1.RedriveDeadTasksRequest{All: true})
		require.NoError(f, err)
		f.Complete("q", l)
		f.RequireNothingStarts()
	})
}

func TestUnique_completedContentSupersedesOlderDeadTasks_andTheirDependentsRun(t *testing.T) {
	matchingtest.InEachMode(t, func(f *matchingtest.Fixture, version func(string) *v1.TaskSpec) {
		for i := range 40 {
			s := version(fmt.Sprint(i))
			if f.Add("q", s); i == 0 {
				f.Add("q", matchingtest.After(matchingtest.Spec("dependent"), s))
			}
			f.Bury(f.Only(fmt.Sprint(i)))
		}
		f.Add("q", version("new"))
		f.Complete("q", f.Only("new"))
		f.Only("dependent")
		time.Sleep(time.Second)
		require.Zero(f, f.Describe("q").GetCounts().GetDead())
	})
}

func TestDebounce_neverStartsBeforeTheTimeOfAnyAdd(t *testing.T) {
	matchingtest.WithEnds(t, nil, func(f *matchingtest.Fixture) {
		for _, delay := range []time.Duration{0, time.Hour, 0} {
			s := matchingtest.UniqueSpec("x", v1.Unique_MODE_DEBOUNCE)
			s.Unique.Debounce, s.Unique.MaxDelay, s.Delay = durationpb.New(time.Second), durationpb.New(2*time.Second), durationpb.New(delay)
			f.Add("q", s)
		}
		f.RequireNothingStarts()
		time.Sleep(time.Hour)
		f.Only("x")
	})
}

func TestUnique_newerContentDoesNotDieOfAnOlderParent(t *testing.T) {
	matchingtest.InEachMode(t, func(f *matchingtest.Fixture, version func(string) *v1.TaskSpec) {
		parent := matchingtest.FinalSpec(1)
		f.Add("q", parent, matchingtest.After(version("old"), parent), version("new"))
		f.RequireNothingStarts()
		f.Cancel(parent)
		f.Only("new")
	})
}

func TestMaxLength_admitsAnAddThatSupersedes_andDropsByTheAgeOfContent(t *testing.T) {
	matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: 1, MaxLength: 1}, func(f *matchingtest.Fixture) {
		f.Add("q", matchingtest.UniqueSpec("old", v1.Unique_MODE_REPLACE))
		f.FailTask("q", &v1.FailTasksRequest_Failure{LeaseToken: f.Only("old").GetLeaseToken(), RetryDelay: durationpb.New(time.Hour)})
		f.Add("q", matchingtest.UniqueSpec("new", v1.Unique_MODE_REPLACE))
		f.Only("new")
	})
	matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: 1, MaxLength: 2, DropOldest: true}, func(f *matchingtest.Fixture) {
		other := matchingtest.Spec("other")
		for _, s := range []*v1.TaskSpec{matchingtest.UniqueSpec("old", v1.Unique_MODE_REPLACE), other, matchingtest.UniqueSpec("new", v1.Unique_MODE_REPLACE), matchingtest.Spec("third")} {
			f.Add("q", s)
		}
		require.Equal(f, v1.TaskState_TASK_STATE_CANCELLED, f.State(other))
	})
}

func TestMerge_withAnotherFairnessKeySupersedes(t *testing.T) {
	matchingtest.InEachMode(t, func(f *matchingtest.Fixture, version func(string) *v1.TaskSpec) {
		newer := version("new")
		newer.FairnessKey = "b"
		f.Add("q", version("old"), newer)
		require.Equal(f, "b", f.Only("new").GetFairnessKey())
	})
}

func TestRedrive_toAnotherQueueKeepsTheUniqueValue(t *testing.T) {
	matchingtest.InEachMode(t, func(f *matchingtest.Fixture, version func(string) *v1.TaskSpec) {
		old := version("old")
		f.Add("other", old)
		f.FailTask("other", &v1.FailTasksRequest_Failure{LeaseToken: f.Poll("other", 1, time.Minute, 0)[0].GetLeaseToken(), NotRetryable: true})
		f.Add("q", version("new"))
		f.Only("new")
		_, err := f.RedriveDeadTasks(f.Ctx, &v1.RedriveDeadTasksRequest{Namespace: "default", Queue: "other", All: true, ToQueue: "q"})
		require.NoError(f, err)
		f.RequireNothingStarts()
		require.Equal(f, v1.TaskState_TASK_STATE_SUPERSEDED, f.State(old))
	})
}

func TestRedrive_toAnotherQueueSupersedesOlderContentThere(t *testing.T) {
	matchingtest.InEachMode(t, func(f *matchingtest.Fixture, version func(string) *v1.TaskSpec) {
		f.Add("q", version("old"))
		time.Sleep(time.Second)
		f.Add("other", version("new"))
		f.FailTask("other", &v1.FailTasksRequest_Failure{LeaseToken: f.Poll("other", 1, time.Minute, 0)[0].GetLeaseToken(), NotRetryable: true})
		_, err := f.RedriveDeadTasks(f.Ctx, &v1.RedriveDeadTasksRequest{Namespace: "default", Queue: "other", All: true, ToQueue: "q"})
		require.NoError(f, err)
		time.Sleep(time.Second)
		f.Complete("q", f.Only("new"))
		f.RequireNothingStarts()
	})
}

func TestDeadLetters_thatAreSentBackFollowTheRulesOfTheirValue(t *testing.T) {
	matchingtest.InEachMode(t, func(f *matchingtest.Fixture, version func(string) *v1.TaskSpec) {
		f.CreateWith("letters", &v1.QueueConfig{Partitions: 4})
		_, err := f.UpdateQueue(f.Ctx, &v1.UpdateQueueRequest{Namespace: "default", Queue: "q", Config: &v1.QueueConfig{DeadLetterQueue: "letters"},
			UpdateMask: &fieldmaskpb.FieldMask{Paths: []string{"dead_letter_queue"}}})
		require.NoError(f, err)
		sendBack := func() {
			time.Sleep(time.Second)
			_, err := f.RedriveDeadTasks(f.Ctx, &v1.RedriveDeadTasksRequest{Namespace: "default", Queue: "letters", All: true, ToQueue: "q"})
			require.NoError(f, err)
			time.Sleep(time.Second)
		}
		for i := range 10 {
			f.Add("q", version(fmt.Sprint(i)))
			f.Bury(f.Only(fmt.Sprint(i)))
			time.Sleep(time.Second)
		}
		sendBack()
		f.Bury(f.Only("9"))

		f.Add("q", version("running"))
		l := f.Only("running")
		sendBack()
		f.Complete("q", l)
		f.RequireNothingStarts()
	})
}

func TestUnique_belowTheFeatureLevel_newerContentRunsAfterTheRetries(t *testing.T) {
	matchingtest.InBubble(t, func(t *testing.T) {
		f := matchingtest.TimelessFixture(t, matching.Options{Router: matchingtest.NewStore(t, ""), Level: &feature.Gate{}, Partitions: 1})
		f.Add("q", matchingtest.UniqueSpec("old", v1.Unique_MODE_REPLACE))
		f.FailTask("q", &v1.FailTasksRequest_Failure{LeaseToken: f.Only("old").GetLeaseToken()})
		f.Add("q", matchingtest.UniqueSpec("new", v1.Unique_MODE_REPLACE))
		f.Complete("q", f.Only("old"))
		f.Only("new")
	})
}

func TestSchedule_withADebounceBeyondTheTimeToLiveOfItsQueueStillFires(t *testing.T) {
	matchingtest.WithEnds(t, &v1.QueueConfig{TimeToLive: durationpb.New(5 * time.Second)}, func(f *matchingtest.Fixture) {
		task := &v1.TaskSpec{Kind: "k", Payload: []byte("fired"), Unique: &v1.Unique{Value: "v", Mode: v1.Unique_MODE_DEBOUNCE, Debounce: durationpb.New(10 * time.Second)}}
		_, err := f.PutSchedule(f.Ctx, &v1.PutScheduleRequest{Namespace: "default", Queue: "q", Name: "s", Spec: &v1.ScheduleSpec{Every: durationpb.New(time.Minute), Task: task}})
		require.NoError(f, err)
		time.Sleep(time.Minute)
		f.Only("fired")
	})
}
