package steps_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
)

func TestChildren_areCancelledWithTheirCallerOrAtTheTimeout(t *testing.T) {
	for name, end := range map[string]func(*matchingtest.Fixture, *v1.TaskSpec){
		"cancel": (*matchingtest.Fixture).Cancel,
		"purge":  func(f *matchingtest.Fixture, _ *v1.TaskSpec) { f.Purge("q") },
		"bulk": func(f *matchingtest.Fixture, _ *v1.TaskSpec) {
			f.StartUpdate(&matchingtest.TaskUpdate{Action: v1.TaskAction_TASK_ACTION_CANCEL})
		},
		"delete": func(f *matchingtest.Fixture, _ *v1.TaskSpec) {
			_, err := f.DeleteQueue(f.Ctx, &v1.DeleteQueueRequest{Namespace: "default", Queue: "q", Force: true})
			require.NoError(f, err)
			f.CreateWith("q", nil)
		},
		"timeout": func(f *matchingtest.Fixture, _ *v1.TaskSpec) {
			time.Sleep(time.Hour)
			require.Equal(f, stepFailed, firstStep(f.Next()).GetState())
		},
	} {
		t.Run(name, func(t *testing.T) {
			matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: 1}, func(f *matchingtest.Fixture) {
				children := matchingtest.Specs(2)
				s := f.Waiting(matchingtest.Spec("caller"), matchingtest.GatherStep("parts", children...))
				require.Len(f, f.Poll("parts", 1, time.Second, 2*time.Hour), 1)
				end(f, s)
				time.Sleep(5 * time.Second)
				for _, child := range children {
					require.Equal(f, v1.TaskState_TASK_STATE_CANCELLED, f.Get("parts", child.GetId()).GetState())
				}
			})
		})
	}
}

func TestChildren_thatAreDeadGoWithTheirStep(t *testing.T) {
	for _, end := range []func(*matchingtest.Fixture, *v1.TaskSpec){(*matchingtest.Fixture).Cancel, redriveFromWait} {
		matchingtest.WithEnds(t, nil, func(f *matchingtest.Fixture) {
			child := matchingtest.Spec("child")
			s := f.Waiting(matchingtest.Spec("caller"), matchingtest.GatherStep("q", child))
			f.Bury(f.Only("child"))
			f.Bury(f.Only("caller"))
			end(f, s)
			time.Sleep(5 * time.Second)
			require.Equal(f, v1.TaskState_TASK_STATE_CANCELLED, f.State(child))
		})
	}
}

func TestChildren_outliveTheDeathOfTheirCaller(t *testing.T) {
	matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: 1}, func(f *matchingtest.Fixture) {
		s := matchingtest.Spec("caller")
		f.Add("q", s)
		l := f.Next()
		f.Record(l, matchingtest.GatherStep("q", matchingtest.Spec("child")))
		f.Bury(l)
		f.CompleteWith(f.Only("child"), "done")
		f.RedriveTasks(s)
		require.Equal(f, "done", string(f.Only("caller").GetJournal().GetSteps()[1].GetValue().GetPayload()))
	})
}

func TestChildren_thatAreRemovedFailTheGather(t *testing.T) {
	for name, remove := range map[string]func(*matchingtest.Fixture){
		"expiry": func(*matchingtest.Fixture) { time.Sleep(10 * time.Minute) },
		"purge":  func(f *matchingtest.Fixture) { f.Purge("parts") },
		"drop":   func(f *matchingtest.Fixture) { f.Add("parts", matchingtest.Spec("newer")) },
		"delete": func(f *matchingtest.Fixture) {
			_, err := f.DeleteQueue(f.Ctx, &v1.DeleteQueueRequest{Namespace: "default", Queue: "parts", Force: true})
			require.NoError(f, err)
		},
	} {
		t.Run(name, func(t *testing.T) {
			matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: 1}, func(f *matchingtest.Fixture) {
				f.CreateWith("parts", &v1.QueueConfig{MaxLength: 1, DropOldest: true})
				child := matchingtest.WithTTL(matchingtest.Spec("child"), 9*time.Minute)
				f.Waiting(matchingtest.Spec("caller"), matchingtest.GatherStep("parts", child))
				remove(f)
				gather := firstStep(f.Next())
				require.Equal(f, []any{stepFailed, child.GetId()}, []any{gather.GetState(), gather.GetTask().GetId()})
			})
		})
	}
}

func TestChildren_waitForRoomAndCountInTheCallersProgress(t *testing.T) {
	matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: 1}, func(f *matchingtest.Fixture) {
		f.CreateWith("parts", &v1.QueueConfig{MaxLength: 1})
		s := f.Waiting(matchingtest.Spec("caller"), matchingtest.GatherStep("parts", matchingtest.Specs(4)...))
		for i := range 4 {
			require.Equal(f, float64(i)/4, f.Get("q", s.GetId()).GetProgress().GetFraction())
			f.Complete("parts", f.Poll("parts", 1, time.Minute, 0)...)
			time.Sleep(time.Second)
		}
		require.Equal(f, stepCompleted, firstStep(f.Next()).GetState())
	})
}

func TestChildren_thatFailedRunAgainOnlyForARedriveOfTheCaller(t *testing.T) {
	matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: 1}, func(f *matchingtest.Fixture) {
		children := []*v1.TaskSpec{matchingtest.Spec("good"), matchingtest.Spec("dead"), matchingtest.Spec("redriven"), matchingtest.Spec("gone")}
		s := f.Waiting(matchingtest.Spec("caller"), matchingtest.GatherStep("q", children...))
		f.Complete("q", f.Next())
		f.Bury(f.Next())
		f.Bury(f.Next())
		f.Cancel(children[3])
		l := f.Only("caller")
		f.RedriveTasks(children[2])
		f.Complete("q", f.Only("redriven"))
		time.Sleep(time.Second)
		require.Equal(f, stepFailed, stepsOf(f, s)[0].GetState())

		f.Bury(l)
		f.RedriveTasks(s)
		f.SuspendForAnHour(f.Only("caller"), matchingtest.GatherStep("q", matchingtest.Spec("good"), matchingtest.Spec("dead"), matchingtest.Spec("redriven"), matchingtest.Spec("gone")))
		time.Sleep(time.Second)
		var again []string
		for _, child := range f.Poll("q", 10, time.Minute, 0) {
			again = append(again, string(child.GetPayload()))
			f.Complete("q", child)
		}
		require.ElementsMatch(f, []string{"dead", "gone"}, again)
		require.Equal(f, stepCompleted, firstStep(f.Only("caller")).GetState())
	})
}

func TestDependents_reportTheProgressOfTheirParentsAndMembers(t *testing.T) {
	matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: 1}, func(f *matchingtest.Fixture) {
		final := matchingtest.FinalSpec(2)
		a, b := matchingtest.MemberOf(final, matchingtest.Spec("a")), matchingtest.MemberOf(final, matchingtest.Spec("b"))
		dependent := matchingtest.After(matchingtest.Spec("dependent"), a, b)
		f.Add("q", final, a, b, dependent)
		f.Complete("q", f.Next())
		time.Sleep(time.Second)
		require.Equal(f, "1 of 2 members", f.Get("q", final.GetId()).GetProgress().GetText())
		require.Equal(f, "1 of 2 parents", f.Get("q", dependent.GetId()).GetProgress().GetText())
	})
}
