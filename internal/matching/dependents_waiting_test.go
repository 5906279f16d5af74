package matching

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
)

func (f *fixture) cancelTask(s *v1.TaskSpec) {
	f.Helper()
	_, err := f.CancelTask(f.ctx, &v1.CancelTaskRequest{Namespace: "default", Queue: "q", Id: s.GetId()})
	require.NoError(f, err)
}

func (f *fixture) redriveTasks(tasks ...*v1.TaskSpec) {
	f.Helper()
	req := &v1.RedriveDeadTasksRequest{}
	for _, s := range tasks {
		req.Ids = append(req.Ids, s.GetId())
	}
	n, err := f.redrive(req)
	require.NoError(f, err)
	require.EqualValues(f, len(tasks), n)
	time.Sleep(time.Second)
}

func TestTimeToLive_ofTheQueueStartsAfterTheWait_andThatOfTheTaskDoesNot(t *testing.T) {
	withEnds(t, &v1.QueueConfig{Partitions: 4, TimeToLive: durationpb.New(time.Minute)}, func(f *fixture) {
		final, own := finalSpec(1), withTTL(finalSpec(1), time.Minute)
		f.add("q", final, own)
		f.add("q", memberOf(final, spec("member")))
		l := f.only("member")
		time.Sleep(5 * time.Minute)
		require.Equal(f, v1.TaskState_TASK_STATE_EXPIRED, f.state(own))
		f.complete("q", l)
		time.Sleep(50 * time.Second)
		require.Equal(f, v1.TaskState_TASK_STATE_READY, f.state(final))
		time.Sleep(20 * time.Second)
		require.Equal(f, v1.TaskState_TASK_STATE_EXPIRED, f.state(final))
	})
}

func TestDropOldest_takesNoDependent_whileItWaitsOrWhenItIsReleased(t *testing.T) {
	withEnds(t, &v1.QueueConfig{Partitions: 1, MaxLength: 2, DropOldest: true}, func(f *fixture) {
		final, first := finalSpec(1), spec("first")
		f.add("q", final, memberOf(final, spec("member")))
		l := f.only("member")
		f.add("q", first, spec(""), spec(""))
		require.Equal(f, v1.TaskState_TASK_STATE_CANCELLED, f.state(first))
		f.complete("q", l)
		time.Sleep(time.Second)
		f.add("q", spec(""))
		require.Equal(f, v1.TaskState_TASK_STATE_READY, f.state(final))
		require.EqualValues(f, 3, f.describe("q").GetCounts().GetReady())
	})
}

func TestMaxLength_neitherCountsNorDropsContentThatWaitsForItsTurn(t *testing.T) {
	for _, drop := range []bool{false, true} {
		withEnds(t, &v1.QueueConfig{Partitions: 1, MaxLength: 1, MaxDependents: 5, DropOldest: drop}, func(f *fixture) {
			final := finalSpec(1)
			f.add("q", final, after(uniqueSpec("old", v1.Unique_MODE_REPLACE), final), uniqueSpec("new", v1.Unique_MODE_REPLACE))
			require.Nil(f, f.add("q", memberOf(final, spec("member")))[0].GetError())
			f.complete("q", f.only("member"))
			f.complete("q", f.only(""))
			f.only("new")
		})
	}
}

func TestMaxDependents_leavesRoomForMembers(t *testing.T) {
	withEnds(t, &v1.QueueConfig{Partitions: 1, MaxLength: 2}, func(f *fixture) {
		final, member := finalSpec(2), spec("member")
		got := f.add("q", final, finalSpec(1), finalSpec(1))
		require.Equal(f, reason.QueueFull, got[2].GetError().GetReason())
		require.Contains(f, got[2].GetError().GetMessage(), "max_dependents")
		require.Nil(f, f.add("q", memberOf(final, member))[0].GetError())
		require.Nil(f, f.add("q", memberOf(final, after(spec("second"), member)))[0].GetError())
	})
}

func TestMaxLength_leavesRoomForAMember_whenAGroupIsHeldBehindItsFinalTask(t *testing.T) {
	for _, partitions := range []int32{1, 4} {
		withEnds(t, &v1.QueueConfig{Partitions: partitions, MaxLength: 2, Ordered: true}, func(f *fixture) {
			group := tasksOfKeys("k", "k", "k")
			group[0].BatchSize = 1
			f.add("q", group...)
			time.Sleep(time.Second)
			require.Equal(f, reason.QueueFull, f.add("q", spec(""))[0].GetError().GetReason())
			require.Nil(f, f.add("q", memberOf(group[0], spec("member")))[0].GetError())
		})
	}
}

func TestTimeToLive_ofTheQueueAllowsADependentAnyStartTime(t *testing.T) {
	withEnds(t, &v1.QueueConfig{Partitions: 1, TimeToLive: durationpb.New(time.Minute)}, func(f *fixture) {
		parent := spec("parent")
		early, late := after(spec(""), parent), after(spec(""), parent)
		early.Delay, late.Delay = durationpb.New(time.Hour), durationpb.New(time.Hour)
		f.add("q", parent, early)
		f.complete("q", f.only("parent"))
		f.add("q", late)
		time.Sleep(time.Hour + time.Second)
		require.Len(f, f.poll("q", 2, time.Second, 0), 2)
	})
}

func TestMaxDependents_countsThoseStoredBelowTheFeatureLevel(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		gate := &feature.Gate{}
		f := timelessFixture(t, Options{Router: newStore(t, ""), Level: gate})
		f.createWith("q", &v1.QueueConfig{Partitions: 1, MaxLength: 2})
		f.add("q", finalSpec(1), finalSpec(1))
		f.unloadAll("q", 1)
		gate.Raise(feature.Newest)
		got := f.add("q", finalSpec(1), spec(""))
		require.Equal(t, reason.QueueFull, got[0].GetError().GetReason())
		require.Nil(t, got[1].GetError())
		require.Empty(t, f.repair("q", false).GetFindings())
	})
}

func TestRedrive_revivesWhatDiedOfTheTask_withItsTimes(t *testing.T) {
	withEnds(t, &v1.QueueConfig{Partitions: 4}, func(f *fixture) {
		final := finalSpec(1)
		final.Payload = []byte("final")
		member := memberOf(final, spec("member"))
		next, late, delayed := after(spec("next"), final), withTTL(after(spec(""), member), time.Minute), after(spec(""), member)
		delayed.Delay = durationpb.New(24 * time.Hour)
		f.add("q", final, member, next, late, delayed)
		f.bury(f.only("member"))
		time.Sleep(2 * time.Minute)
		require.EqualValues(f, 5, f.describe("q").GetCounts().GetDead())

		f.redriveTasks(member)
		f.redriveTasks(next, final) // as scripts have done
		for _, payload := range []string{"member", "final", "next"} {
			f.complete("q", f.only(payload))
		}
		time.Sleep(time.Second) // The member's dependents in other partitions hear of it in any order.
		require.Equal(f, v1.TaskState_TASK_STATE_DEAD, f.state(late))
		require.Equal(f, v1.TaskState_TASK_STATE_DELAYED, f.state(delayed))
	})
}

func TestRedrive_revivesNoTaskThatHasLostAnotherParent(t *testing.T) {
	withEnds(t, &v1.QueueConfig{Partitions: 4}, func(f *fixture) {
		dying, cancelled := spec("dying"), finalSpec(1)
		child := after(spec(""), dying, cancelled)
		f.add("q", dying, cancelled, child)
		f.bury(f.only("dying"))
		time.Sleep(time.Second)
		f.cancelTask(cancelled)
		time.Sleep(time.Second)
		f.redriveTasks(dying)
		f.complete("q", f.only("dying"))
		f.requireNothingStarts()
		require.Equal(f, cancelled.GetId(), f.get("q", child.GetId()).GetDeath().GetDependency().GetId())
	})
}

func TestRedrive_rightAfterTheRemovalOfItsParents_runsTheTaskWithoutThem(t *testing.T) {
	removals := map[string]func(f *fixture, ids []string){
		"cancelled": func(f *fixture, ids []string) {
			for _, id := range ids {
				f.cancelTask(&v1.TaskSpec{Id: id})
			}
		},
		"removed by an operation": func(f *fixture, ids []string) {
			for op := f.startUpdate(&taskUpdate{Action: doCancel, Ids: ids}); f.operation(op).GetEndedAt() == nil; {
				time.Sleep(time.Microsecond)
			}
		},
	}
	redrives := map[string]func(f *fixture, id string) error{
		"by its id": func(f *fixture, id string) error {
			_, err := f.redrive(&v1.RedriveDeadTasksRequest{Ids: []string{id}})
			return err
		},
		"with all others": func(f *fixture, _ string) error {
			_, err := f.redrive(&v1.RedriveDeadTasksRequest{All: true})
			return err
		},
		"by an operation": func(f *fixture, _ string) error {
			_, err := f.tryUpdate(&taskUpdate{Action: doRedrive})
			return err
		},
	}
	for how, remove := range removals {
		for which, redrive := range redrives {
			t.Run(how+", "+which, func(t *testing.T) {
				withEnds(t, &v1.QueueConfig{Partitions: 4}, func(f *fixture) {
					for range 5 {
						dying, member := spec("dying"), spec("")
						child := after(finalSpec(1), dying)
						child.Payload = []byte("child")
						member.Delay = durationpb.New(time.Hour)
						f.add("q", dying, child, memberOf(child, member))
						f.bury(f.only("dying"))
						time.Sleep(time.Second)
						remove(f, []string{dying.GetId(), member.GetId()})
						require.NoError(f, redrive(f, child.GetId()))
						time.Sleep(time.Second)
						f.complete("q", f.only("child"))
					}
				})
			})
		}
	}
}

func TestRedrive_rightBeforeTheRemovalOfAParent_letsTheTaskDieOfIt(t *testing.T) {
	withEnds(t, &v1.QueueConfig{Partitions: 4}, func(f *fixture) {
		parent := spec("parent")
		child := after(spec(""), parent)
		f.add("q", parent, child)
		f.bury(f.only("parent"))
		time.Sleep(time.Second)
		_, err := f.redrive(&v1.RedriveDeadTasksRequest{Ids: []string{child.GetId()}})
		require.NoError(f, err)
		f.cancelTask(parent)
		f.requireNothingStarts()
		require.Equal(f, v1.TaskState_TASK_STATE_DEAD, f.state(child))
	})
}

func TestAfter_aDeadTaskDoesNotDieAgainWhenItLosesAnotherParent(t *testing.T) {
	withEnds(t, &v1.QueueConfig{Partitions: 4}, func(f *fixture) {
		dying := spec("dying")
		cancelled := finalSpec(1)
		child := after(spec(""), dying, cancelled)
		child.OnFailure = &v1.FailureHandler{Kind: "mourn", Queue: "q"}
		grandchild := after(spec(""), child)
		f.add("q", dying, cancelled, child, grandchild)
		f.bury(f.only("dying"))
		time.Sleep(time.Second)
		require.Len(f, f.poll("q", 10, time.Second, time.Hour), 1, "the failure handler")
		f.redriveTasks(grandchild)
		f.cancelTask(cancelled)
		time.Sleep(time.Second)
		f.requireNothingStarts()
		require.Equal(f, v1.TaskState_TASK_STATE_HELD, f.get("q", grandchild.GetId()).GetState())
	})
}
