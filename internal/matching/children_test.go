package matching

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

func TestChildren_areCancelledWithTheirCallerOrAtTheTimeout(t *testing.T) {
	for name, end := range map[string]func(*fixture, *v1.TaskSpec){
		"cancel": (*fixture).cancelTask,
		"purge":  func(f *fixture, _ *v1.TaskSpec) { f.purge("q") },
		"bulk":   func(f *fixture, _ *v1.TaskSpec) { f.startUpdate(&taskUpdate{Action: v1.TaskAction_TASK_ACTION_CANCEL}) },
		"delete": func(f *fixture, _ *v1.TaskSpec) {
			_, err := f.DeleteQueue(f.ctx, &v1.DeleteQueueRequest{Namespace: "default", Queue: "q", Force: true})
			require.NoError(f, err)
			f.createWith("q", nil)
		},
		"timeout": func(f *fixture, _ *v1.TaskSpec) {
			time.Sleep(time.Hour)
			require.Equal(f, stepFailed, firstStep(f.next()).GetState())
		},
	} {
		t.Run(name, func(t *testing.T) {
			withEnds(t, &v1.QueueConfig{Partitions: 1}, func(f *fixture) {
				children := specs(2)
				s := f.waiting(spec("caller"), aGather("parts", children...))
				require.Len(f, f.poll("parts", 1, time.Second, 2*time.Hour), 1)
				end(f, s)
				time.Sleep(5 * time.Second)
				for _, child := range children {
					require.Equal(f, v1.TaskState_TASK_STATE_CANCELLED, f.get("parts", child.GetId()).GetState())
				}
			})
		})
	}
}

func TestChildren_thatAreDeadGoWithTheirStep(t *testing.T) {
	for _, end := range []func(*fixture, *v1.TaskSpec){(*fixture).cancelTask, (*fixture).redriveFromWait} {
		withEnds(t, nil, func(f *fixture) {
			child := spec("child")
			s := f.waiting(spec("caller"), aGather("q", child))
			f.bury(f.only("child"))
			f.bury(f.only("caller"))
			end(f, s)
			time.Sleep(5 * time.Second)
			require.Equal(f, v1.TaskState_TASK_STATE_CANCELLED, f.state(child))
		})
	}
}

func TestChildren_outliveTheDeathOfTheirCaller(t *testing.T) {
	withEnds(t, &v1.QueueConfig{Partitions: 1}, func(f *fixture) {
		s := spec("caller")
		f.add("q", s)
		l := f.next()
		f.record(l, aGather("q", spec("child")))
		f.bury(l)
		f.completeWith(f.only("child"), "done")
		f.redriveTasks(s)
		require.Equal(f, "done", string(f.only("caller").GetJournal().GetSteps()[1].GetValue().GetPayload()))
	})
}

func TestChildren_thatAreRemovedFailTheGather(t *testing.T) {
	for name, remove := range map[string]func(*fixture){
		"expiry": func(*fixture) { time.Sleep(10 * time.Minute) },
		"purge":  func(f *fixture) { f.purge("parts") },
		"drop":   func(f *fixture) { f.add("parts", spec("newer")) },
		"delete": func(f *fixture) {
			_, err := f.DeleteQueue(f.ctx, &v1.DeleteQueueRequest{Namespace: "default", Queue: "parts", Force: true})
			require.NoError(f, err)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withEnds(t, &v1.QueueConfig{Partitions: 1}, func(f *fixture) {
				f.createWith("parts", &v1.QueueConfig{MaxLength: 1, DropOldest: true})
				child := withTTL(spec("child"), 9*time.Minute)
				f.waiting(spec("caller"), aGather("parts", child))
				remove(f)
				gather := firstStep(f.next())
				require.Equal(f, []any{stepFailed, child.GetId()}, []any{gather.GetState(), gather.GetTask().GetId()})
			})
		})
	}
}

func TestChildren_waitForRoomAndCountInTheCallersProgress(t *testing.T) {
	withEnds(t, &v1.QueueConfig{Partitions: 1}, func(f *fixture) {
		f.createWith("parts", &v1.QueueConfig{MaxLength: 1})
		s := f.waiting(spec("caller"), aGather("parts", specs(4)...))
		for i := range 4 {
			require.Equal(f, float64(i)/4, f.get("q", s.GetId()).GetProgress().GetFraction())
			f.complete("parts", f.poll("parts", 1, time.Minute, 0)...)
			time.Sleep(time.Second)
		}
		require.Equal(f, stepCompleted, firstStep(f.next()).GetState())
	})
}

func TestChildren_thatFailedRunAgainOnlyForARedriveOfTheCaller(t *testing.T) {
	withEnds(t, &v1.QueueConfig{Partitions: 1}, func(f *fixture) {
		children := []*v1.TaskSpec{spec("good"), spec("dead"), spec("redriven"), spec("gone")}
		s := f.waiting(spec("caller"), aGather("q", children...))
		f.complete("q", f.next())
		f.bury(f.next())
		f.bury(f.next())
		f.cancelTask(children[3])
		l := f.only("caller")
		f.redriveTasks(children[2])
		f.complete("q", f.only("redriven"))
		time.Sleep(time.Second)
		require.Equal(f, stepFailed, f.stepsOf(s)[0].GetState())

		f.bury(l)
		f.redriveTasks(s)
		f.suspendForAnHour(f.only("caller"), aGather("q", spec("good"), spec("dead"), spec("redriven"), spec("gone")))
		time.Sleep(time.Second)
		var again []string
		for _, child := range f.poll("q", 10, time.Minute, 0) {
			again = append(again, string(child.GetPayload()))
			f.complete("q", child)
		}
		require.ElementsMatch(f, []string{"dead", "gone"}, again)
		require.Equal(f, stepCompleted, firstStep(f.only("caller")).GetState())
	})
}

func TestDependents_reportTheProgressOfTheirParentsAndMembers(t *testing.T) {
	withEnds(t, &v1.QueueConfig{Partitions: 1}, func(f *fixture) {
		final := finalSpec(2)
		a, b := memberOf(final, spec("a")), memberOf(final, spec("b"))
		dependent := after(spec("dependent"), a, b)
		f.add("q", final, a, b, dependent)
		f.complete("q", f.next())
		time.Sleep(time.Second)
		require.Equal(f, "1 of 2 members", f.get("q", final.GetId()).GetProgress().GetText())
		require.Equal(f, "1 of 2 parents", f.get("q", dependent.GetId()).GetProgress().GetText())
	})
}
