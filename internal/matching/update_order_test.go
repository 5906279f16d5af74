package matching

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

// addGroups adds tasks to "q" whose ids have no order, and returns the ids of each key.
func (f *fixture) addGroups(tasks, keys int, change func(i int, s *v1.TaskSpec)) map[string][]string {
	ids := map[string][]string{}
	f.addSpecs(tasks, func(i int, s *v1.TaskSpec) {
		s.Id, s.Key = uuid.NewString(), fmt.Sprint(i%keys)
		if ids[s.Key] = append(ids[s.Key], s.Id); change != nil {
			change(i, s)
		}
	})
	return ids
}

// workOffGroups completes the tasks of "other", and returns the ids of each key as a worker got them.
func (f *fixture) workOffGroups() map[string][]string {
	ids := map[string][]string{}
	for f.describe("other").GetCounts().GetReady() > 0 {
		leased := f.poll("other", 100, time.Second, 0)
		for _, l := range leased {
			ids[l.GetKey()] = append(ids[l.GetKey()], l.GetId())
		}
		f.complete("other", leased...)
	}
	return ids
}

func TestUpdateTasks_movesTheTasksOfAKeyAsTheyWereAddedWhateverTheirStates(t *testing.T) {
	two := int32(2)
	for name, config := range map[string]*v1.QueueConfig{
		"plain":     {Partitions: 3},
		"limited":   {Partitions: 3, KeyConcurrency: &two},
		"ordered":   {Partitions: 3, Ordered: true},
		"skip dead": {Partitions: 3, Ordered: true, SkipDead: true},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				f := timelessFixture(t, Options{Router: newStore(t, "")})
				f.createWith("q", config)
				f.createWith("other", &v1.QueueConfig{Partitions: 2, Ordered: true})
				want := f.addGroups(60, 5, func(i int, s *v1.TaskSpec) {
					if s.Priority, s.FairnessKey = int32(5-i%4), fmt.Sprint(i%3); i%7 == 6 {
						s.Delay = durationpb.New(time.Minute)
					}
				})
				for i := range 20 {
					for _, l := range f.poll("q", 1, time.Second, 0) {
						f.fail("q", &v1.FailTasksRequest_Failure{LeaseToken: l.GetLeaseToken(), NotRetryable: i%3 != 2, RetryDelay: durationpb.New(time.Minute)})
					}
				}
				require.NotZero(t, f.describe("q").GetCounts().GetDead())
				require.NotZero(t, f.describe("q").GetCounts().GetRetrying())
				f.pause()
				op := f.endOf(f.startUpdate(&taskUpdate{Action: doMove, ToQueue: "other", RateLimit: 70}))
				require.EqualValues(t, 60, op.GetChanged())
				time.Sleep(2 * time.Minute)
				require.Equal(t, want, f.workOffGroups())
				f.requireSound("q")
			})
		})
	}
}

func TestUpdateTasks_movesDeadLettersBackInOrderWhileOwnersDie(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		const tasks = 200
		c, rng := newMortalCluster(t), rand.New(rand.NewPCG(3, 4))
		f := c.nodes[0]
		f.createWith("q", &v1.QueueConfig{Partitions: 3})
		f.createWith("other", &v1.QueueConfig{Partitions: 2, Ordered: true, DeadLetterQueue: "q"})
		want := map[string][]string{}
		var specs []*v1.TaskSpec
		for i := range tasks {
			s := spec(fmt.Sprint(i))
			s.Id, s.Key = uuid.NewString(), fmt.Sprint(i%20)
			specs, want[s.Key] = append(specs, s), append(want[s.Key], s.Id)
		}
		f.add("other", specs...)
		for round := 0; f.describe("q").GetCounts().GetReady() < tasks; round++ {
			require.Less(t, round, 1000)
			for _, l := range f.poll("other", 100, time.Second, 0) {
				f.fail("other", &v1.FailTasksRequest_Failure{LeaseToken: l.GetLeaseToken(), Error: "broken", NotRetryable: true})
			}
		}
		id := f.startUpdate(&taskUpdate{Action: doMove, ToQueue: "other", Filter: inStates(v1.TaskState_TASK_STATE_DEAD), RateLimit: 15})
		for round := range 6 {
			c.kill(round, rng)
		}
		f = c.nodes[0]
		require.EqualValues(t, tasks, f.endOf(id).GetChanged())
		require.Equal(t, want, f.workOffGroups())
		f.requireSound("q")
	})
}

func (f *fixture) pause() {
	_, err := f.PauseQueue(f.ctx, &v1.PauseQueueRequest{Namespace: "default", Queue: "q"})
	require.NoError(f, err)
}

func TestUpdateTasks_movesGroupsOnlyWhileNoWorkerCanHaveThem(t *testing.T) {
	for _, skipDead := range []bool{false, true} {
		withUpdates(t, &v1.QueueConfig{Partitions: 1, Ordered: true, SkipDead: skipDead}, func(f *fixture) {
			want := f.addGroups(20, 2, nil)
			for _, ids := range [][]string{nil, want["0"][3:4]} {
				_, err := f.tryUpdate(&taskUpdate{Action: doMove, ToQueue: "other", Ids: ids})
				require.Equal(f, reason.QueueNotPaused, reason.Of(err))
			}
			dry := f.endOf(f.startUpdate(&taskUpdate{Action: doMove, ToQueue: "other", DryRun: true}))
			require.EqualValues(f, 20, dry.GetChanged())
			require.Contains(f, dry.GetProblem(), "pause it first")

			head := f.poll("q", 1, time.Second, time.Hour)[0]
			f.pause()
			id := f.startUpdate(&taskUpdate{Action: doMove, ToQueue: "other", RateLimit: 1})
			time.Sleep(20 * time.Second)
			require.Contains(f, f.operation(id).GetProblem(), "waits for the lease of task "+head.GetId())
			require.Contains(f, f.operation(id).GetProblem(), "switchyard task update q "+head.GetId()+" --release")
			require.NotContains(f, f.operation(id).GetProblem(), reason.QueueNotPaused)
			f.fail("q", &v1.FailTasksRequest_Failure{LeaseToken: head.GetLeaseToken(), NotRetryable: true})

			time.Sleep(5 * time.Second)
			_, err := f.ResumeQueue(f.ctx, &v1.ResumeQueueRequest{Namespace: "default", Queue: "q"})
			require.Equal(f, reason.TooManyOperations, reason.Of(err))
			// A resume that was checked just before the move started gets through.
			_, err = f.ChangeRow(f.ctx, "default", "q", func(row *v1.StoredQueue) error { row.Paused = false; return nil })
			require.NoError(f, err)
			time.Sleep(time.Minute)
			require.Contains(f, f.operation(id).GetProblem(), "pause it first")
			f.pause()
			op := f.endOf(id)
			require.EqualValues(f, 20, op.GetChanged())
			require.Empty(f, op.GetProblem())
			require.Equal(f, want, f.workOffGroups())
		})
	}
}

func TestUpdateTasks_movesDeadTasksAndDeadLettersOutOfAnOrderedQueueThatRuns(t *testing.T) {
	withUpdates(t, &v1.QueueConfig{Partitions: 1, Ordered: true}, func(f *fixture) {
		ids := f.addGroups(4, 2, nil)
		f.killReady(map[string]int{})
		require.EqualValues(f, 1, f.endOf(f.startUpdate(&taskUpdate{Action: doMove, ToQueue: "other", Ids: ids["0"][:1]})).GetChanged())
		require.EqualValues(f, 1, f.endOf(f.startUpdate(&taskUpdate{Action: doMove, ToQueue: "other", Filter: &v1.TaskFilter{ErrorContains: "broken"}})).GetChanged())
		f.endOf(f.startUpdate(&taskUpdate{Action: doDrop}))

		f.createWith("origin", &v1.QueueConfig{Partitions: 1, DeadLetterQueue: "q"})
		for range 3 {
			s := spec("p")
			s.Key = "k"
			f.add("origin", s)
			f.fail("origin", &v1.FailTasksRequest_Failure{LeaseToken: f.poll("origin", 1, time.Second, 0)[0].GetLeaseToken(), NotRetryable: true})
		}
		time.Sleep(time.Second)
		require.EqualValues(f, 3, f.endOf(f.startUpdate(&taskUpdate{Action: doMove, ToQueue: "origin"})).GetChanged())
	})
}

func TestUpdateTasks_aMoveExcludesAnotherAndTheDeletionOfItsDestination(t *testing.T) {
	withUpdates(t, &v1.QueueConfig{Partitions: 1}, func(f *fixture) {
		f.addSpecs(5, nil)
		id := f.startUpdate(&taskUpdate{Action: doMove, ToQueue: "other", RateLimit: 0.01, OperationId: "first"})
		require.Equal(f, id, f.startUpdate(&taskUpdate{Action: doMove, ToQueue: "other", RateLimit: 0.01, OperationId: "first"}))
		_, err := f.tryUpdate(&taskUpdate{Action: doMove, ToQueue: "other"})
		require.Equal(f, reason.TooManyOperations, reason.Of(err))
		_, err = f.RedriveDeadTasks(f.ctx, &v1.RedriveDeadTasksRequest{Namespace: "default", Queue: "q", All: true, ToQueue: "other"})
		require.Equal(f, reason.TooManyOperations, reason.Of(err))
		f.endOf(f.startUpdate(&taskUpdate{Action: doMove, ToQueue: "other", DryRun: true}))

		f.complete("other", f.poll("other", 1, 10*time.Second, 0)...)
		remove := &v1.DeleteQueueRequest{Namespace: "default", Queue: "other"}
		_, err = f.DeleteQueue(f.ctx, remove)
		require.ErrorContains(f, err, `tasks are being moved to queue "other" from queue "q"`)
		f.stopUpdate(id)
		_, err = f.DeleteQueue(f.ctx, remove)
		require.NoError(f, err)
	})
}

func TestUpdateTasks_aMovedTaskKeepsItsPlaceIfItsIDIsTaken(t *testing.T) {
	withUpdates(t, &v1.QueueConfig{Partitions: 1}, func(f *fixture) {
		f.createWith("ordered", &v1.QueueConfig{Partitions: 1, Ordered: true})
		want, got := map[string][]string{}, map[string][]string{}
		for i, s := range f.addSpecs(700, func(i int, s *v1.TaskSpec) { s.Id, s.Key = uuid.NewString(), fmt.Sprint(i%20) }) {
			if want[s.Key] = append(want[s.Key], string(s.GetPayload())); i%23 == 0 {
				f.add("ordered", &v1.TaskSpec{Id: s.GetId(), Delay: durationpb.New(time.Hour)})
			}
		}
		require.EqualValues(f, 700, f.endOf(f.startUpdate(&taskUpdate{Action: doMove, ToQueue: "ordered"})).GetChanged())
		for f.describe("ordered").GetCounts().GetReady() > 0 {
			leased := f.poll("ordered", 100, time.Second, 0)
			for _, l := range leased {
				got[l.GetKey()] = append(got[l.GetKey()], string(l.GetPayload()))
			}
			f.complete("ordered", leased...)
		}
		require.Equal(f, want, got)
		f.requireSound("q")
	})
}

func TestUpdateTasks_doesNotCallAnUnreachableDestinationFull(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newMortalCluster(t)
		f := c.nodes[0]
		f.createWith("q", &v1.QueueConfig{Partitions: 1})
		f.createWith("other", &v1.QueueConfig{Partitions: 1})
		f.addSpecs(3, nil)
		c.ring.setOwner(func(id routing.Partition) int {
			if id.Queue == "other" {
				return -1
			}
			return 0
		})
		id := f.startUpdate(&taskUpdate{Action: doMove, ToQueue: "other"})
		time.Sleep(20 * time.Second)
		require.Contains(f, f.operation(id).GetProblem(), "cannot be delivered")
		c.spread(0, 3)
		require.Empty(f, f.endOf(id).GetProblem())
	})
}

func TestUpdateTasks_movesEachTaskOnceAndInOrderBesideAFastWorker(t *testing.T) {
	withUpdates(t, &v1.QueueConfig{Partitions: 1, KeyConcurrency: new(int32(3))}, func(f *fixture) {
		const tasks = 900
		want := f.addGroups(tasks, 3, nil)
		f.createWith("ordered", &v1.QueueConfig{Partitions: 1, Ordered: true})
		id := f.startUpdate(&taskUpdate{Action: doMove, ToQueue: "ordered"})
		completed := 0
		for leased := f.poll("q", 1, time.Second, 0); len(leased) > 0; leased = f.poll("q", 1, time.Second, 0) {
			f.complete("q", leased...)
			l := leased[0]
			want[l.GetKey()], completed = slices.DeleteFunc(want[l.GetKey()], func(id string) bool { return id == l.GetId() }), completed+1
		}
		require.EqualValues(f, tasks-completed, f.endOf(id).GetChanged())
		for f.describe("ordered").GetCounts().GetReady() > 0 {
			leased := f.poll("ordered", 100, time.Second, 0)
			for _, l := range leased {
				require.Equal(f, want[l.GetKey()][0], l.GetId())
				want[l.GetKey()] = want[l.GetKey()][1:]
			}
			f.complete("ordered", leased...)
		}
		f.requireSound("q")
	})
}
