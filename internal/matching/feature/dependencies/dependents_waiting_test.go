package dependencies_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
)

func TestTimeToLive_ofTheQueueStartsAfterTheWait_andThatOfTheTaskDoesNot(t *testing.T) {
	matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: 4, TimeToLive: durationpb.New(time.Minute)}, func(f *matchingtest.Fixture) {
		final, own := matchingtest.FinalSpec(1), matchingtest.WithTTL(matchingtest.FinalSpec(1), time.Minute)
		f.Add("q", final, own)
		f.Add("q", matchingtest.MemberOf(final, matchingtest.Spec("member")))
		l := f.Only("member")
		time.Sleep(5 * time.Minute)
		require.Equal(f, v1.TaskState_TASK_STATE_EXPIRED, f.State(own))
		f.Complete("q", l)
		time.Sleep(50 * time.Second)
		require.Equal(f, v1.TaskState_TASK_STATE_READY, f.State(final))
		time.Sleep(20 * time.Second)
		require.Equal(f, v1.TaskState_TASK_STATE_EXPIRED, f.State(final))
	})
}

func TestDropOldest_takesNoDependent_whileItWaitsOrWhenItIsReleased(t *testing.T) {
	matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: 1, MaxLength: 2, DropOldest: true}, func(f *matchingtest.Fixture) {
		final, first := matchingtest.FinalSpec(1), matchingtest.Spec("first")
		f.Add("q", final, matchingtest.MemberOf(final, matchingtest.Spec("member")))
		l := f.Only("member")
		f.Add("q", first, matchingtest.Spec(""), matchingtest.Spec(""))
		require.Equal(f, v1.TaskState_TASK_STATE_CANCELLED, f.State(first))
		f.Complete("q", l)
		time.Sleep(time.Second)
		f.Add("q", matchingtest.Spec(""))
		require.Equal(f, v1.TaskState_TASK_STATE_READY, f.State(final))
		require.EqualValues(f, 3, f.Describe("q").GetCounts().GetReady())
	})
}

func TestMaxLength_neitherCountsNorDropsContentThatWaitsForItsTurn(t *testing.T) {
	for _, drop := range []bool{false, true} {
		matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: 1, MaxLength: 1, MaxDependents: 5, DropOldest: drop}, func(f *matchingtest.Fixture) {
			final := matchingtest.FinalSpec(1)
			f.Add("q", final, matchingtest.After(matchingtest.UniqueSpec("old", v1.Unique_MODE_REPLACE), final), matchingtest.UniqueSpec("new", v1.Unique_MODE_REPLACE))
			require.Nil(f, f.Add("q", matchingtest.MemberOf(final, matchingtest.Spec("member")))[0].GetError())
			f.Complete("q", f.Only("member"))
			f.Complete("q", f.Only(""))
			f.Only("new")
		})
	}
}

func TestMaxDependents_leavesRoomForMembers(t *testing.T) {
	matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: 1, MaxLength: 2}, func(f *matchingtest.Fixture) {
		final, member := matchingtest.FinalSpec(2), matchingtest.Spec("member")
		got := f.Add("q", final, matchingtest.FinalSpec(1), matchingtest.FinalSpec(1))
		require.Equal(f, reason.QueueFull, got[2].GetError().GetReason())
		require.Contains(f, got[2].GetError().GetMessage(), "max_dependents")
		require.Nil(f, f.Add("q", matchingtest.MemberOf(final, member))[0].GetError())
		require.Nil(f, f.Add("q", matchingtest.MemberOf(final, matchingtest.After(matchingtest.Spec("second"), member)))[0].GetError())
	})
}

func TestMaxLength_leavesRoomForAMember_whenAGroupIsHeldBehindItsFinalTask(t *testing.T) {
	for _, partitions := range []int32{1, 4} {
		matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: partitions, MaxLength: 2, Ordered: true}, func(f *matchingtest.Fixture) {
			group := matchingtest.TasksOfKeys("k", "k", "k")
			group[0].BatchSize = 1
			f.Add("q", group...)
			time.Sleep(time.Second)
			require.Equal(f, reason.QueueFull, f.Add("q", matchingtest.Spec(""))[0].GetError().GetReason())
			require.Nil(f, f.Add("q", matchingtest.MemberOf(group[0], matchingtest.Spec("member")))[0].GetError())
		})
	}
}

func TestTimeToLive_ofTheQueueAllowsADependentAnyStartTime(t *testing.T) {
	matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: 1, TimeToLive: durationpb.New(time.Minute)}, func(f *matchingtest.Fixture) {
		parent := matchingtest.Spec("parent")
		early, late := matchingtest.After(matchingtest.Spec(""), parent), matchingtest.After(matchingtest.Spec(""), parent)
		early.Delay, late.Delay = durationpb.New(time.Hour), durationpb.New(time.Hour)
		f.Add("q", parent, early)
		f.Complete("q", f.Only("parent"))
		f.Add("q", late)
		time.Sleep(time.Hour + time.Second)
		require.Len(f, f.Poll("q", 2, time.Second, 0), 2)
	})
}

func TestMaxDependents_countsThoseStoredBelowTheFeatureLevel(t *testing.T) {
	matchingtest.InBubble(t, func(t *testing.T) {
		gate := &feature.Gate{}
		f := matchingtest.TimelessFixture(t, matching.Options{Router: matchingtest.NewStore(t, ""), Level: gate})
		f.CreateWith("q", &v1.QueueConfig{Partitions: 1, MaxLength: 2})
		f.Add("q", matchingtest.FinalSpec(1), matchingtest.FinalSpec(1))
		f.UnloadAll("q", 1)
		gate.Raise(feature.Newest)
		got := f.Add("q", matchingtest.FinalSpec(1), matchingtest.Spec(""))
		require.Equal(t, reason.QueueFull, got[0].GetError().GetReason())
		require.Nil(t, got[1].GetError())
		require.Empty(t, f.Repair("q", false).GetFindings())
	})
}

func TestRedrive_revivesWhatDiedOfTheTask_withItsTimes(t *testing.T) {
	matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: 4}, func(f *matchingtest.Fixture) {
		final := matchingtest.FinalSpec(1)
		final.Payload = []byte("final")
		member := matchingtest.MemberOf(final, matchingtest.Spec("member"))
		next, late, delayed := matchingtest.After(matchingtest.Spec("next"), final), matchingtest.WithTTL(matchingtest.After(matchingtest.Spec(""), member), time.Minute), matchingtest.After(matchingtest.Spec(""), member)
		delayed.Delay = durationpb.New(24 * time.Hour)
		f.Add("q", final, member, next, late, delayed)
		f.Bury(f.Only("member"))
		time.Sleep(2 * time.Minute)
		require.EqualValues(f, 5, f.Describe("q").GetCounts().GetDead())

		f.RedriveTasks(member)
		f.RedriveTasks(next, final) // as scripts have done
		for _, payload := range []string{"member", "final", "next"} {
			f.Complete("q", f.Only(payload))
		}
		time.Sleep(time.Second) // The member's dependents in other partitions hear of it in any order.
		require.Equal(f, v1.TaskState_TASK_STATE_DEAD, f.State(late))
		require.Equal(f, v1.TaskState_TASK_STATE_DELAYED, f.State(delayed))
	})
}

func TestRedrive_revivesNoTaskThatHasLostAnotherParent(t *testing.T) {
	matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: 4}, func(f *matchingtest.Fixture) {
		dying, cancelled := matchingtest.Spec("dying"), matchingtest.FinalSpec(1)
		child := matchingtest.After(matchingtest.Spec(""), dying, cancelled)
		f.Add("q", dying, cancelled, child)
		f.Bury(f.Only("dying"))
		time.Sleep(time.Second)
		f.Cancel(cancelled)
		time.Sleep(time.Second)
		f.RedriveTasks(dying)
		f.Complete("q", f.Only("dying"))
		f.RequireNothingStarts()
		require.Equal(f, cancelled.GetId(), f.Get("q", child.GetId()).GetDeath().GetDependency().GetId())
	})
}

func TestRedrive_rightAfterTheRemovalOfItsParents_runsTheTaskWithoutThem(t *testing.T) {
	removals := map[string]func(f *matchingtest.Fixture, ids []string){
		"cancelled": func(f *matchingtest.Fixture, ids []string) {
			for _, id := range ids {
				f.Cancel(&v1.TaskSpec{Id: id})
			}
		},
		"removed by an operation": func(f *matchingtest.Fixture, ids []string) {
			for op := f.StartUpdate(&matchingtest.TaskUpdate{Action: matchingtest.DoCancel, Ids: ids}); f.Operation(op).GetEndedAt() == nil; {
				time.Sleep(time.Microsecond)
			}
		},
	}
	redrives := map[string]func(f *matchingtest.Fixture, id string) error{
		"by its id": func(f *matchingtest.Fixture, id string) error {
			_, err := f.Redrive(&v1.RedriveDeadTasksRequest{Ids: []string{id}})
			return err
		},
		"with all others": func(f *matchingtest.Fixture, _ string) error {
			_, err := f.Redrive(&v1.RedriveDeadTasksRequest{All: true})
			return err
		},
		"by an operation": func(f *matchingtest.Fixture, _ string) error {
			_, err := f.TryUpdate(&matchingtest.TaskUpdate{Action: matchingtest.DoRedrive})
			return err
		},
	}
	for how, remove := range removals {
		for which, redrive := range redrives {
			t.Run(how+", "+which, func(t *testing.T) {
				matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: 4}, func(f *matchingtest.Fixture) {
					for range 5 {
						dying, member := matchingtest.Spec("dying"), matchingtest.Spec("")
						child := matchingtest.After(matchingtest.FinalSpec(1), dying)
						child.Payload = []byte("child")
						member.Delay = durationpb.New(time.Hour)
						f.Add("q", dying, child, matchingtest.MemberOf(child, member))
						f.Bury(f.Only("dying"))
						time.Sleep(time.Second)
						remove(f, []string{dying.GetId(), member.GetId()})
						require.NoError(f, redrive(f, child.GetId()))
						time.Sleep(time.Second)
						f.Complete("q", f.Only("child"))
					}
				})
			})
		}
	}
}

func TestRedrive_rightBeforeTheRemovalOfAParent_letsTheTaskDieOfIt(t *testing.T) {
	matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: 4}, func(f *matchingtest.Fixture) {
		parent := matchingtest.Spec("parent")
		child := matchingtest.After(matchingtest.Spec(""), parent)
		f.Add("q", parent, child)
		f.Bury(f.Only("parent"))
		time.Sleep(time.Second)
		_, err := f.Redrive(&v1.RedriveDeadTasksRequest{Ids: []string{child.GetId()}})
		require.NoError(f, err)
		f.Cancel(parent)
		f.RequireNothingStarts()
		require.Equal(f, v1.TaskState_TASK_STATE_DEAD, f.State(child))
	})
}

func TestAfter_aDeadTaskDoesNotDieAgainWhenItLosesAnotherParent(t *testing.T) {
	matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: 4}, func(f *matchingtest.Fixture) {
		dying := matchingtest.Spec("dying")
		cancelled := matchingtest.FinalSpec(1)
		child := matchingtest.After(matchingtest.Spec(""), dying, cancelled)
		child.OnFailure = &v1.FailureHandler{Kind: "mourn", Queue: "q"}
		grandchild := matchingtest.After(matchingtest.Spec(""), child)
		f.Add("q", dying, cancelled, child, grandchild)
		f.Bury(f.Only("dying"))
		time.Sleep(time.Second)
		require.Len(f, f.Poll("q", 10, time.Second, time.Hour), 1, "the failure handler")
		f.RedriveTasks(grandchild)
		f.Cancel(cancelled)
		time.Sleep(time.Second)
		f.RequireNothingStarts()
		require.Equal(f, v1.TaskState_TASK_STATE_HELD, f.Get("q", grandchild.GetId()).GetState())
	})
}
