package bulk_test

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
	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

// addGroups adds tasks to "q" whose ids have no order, and returns the ids of each key.
func addGroups(f *matchingtest.Fixture, tasks, keys int, change func(i int, s *v1.TaskSpec)) map[string][]string {
	ids := map[string][]string{}
	f.AddSpecs(tasks, func(i int, s *v1.TaskSpec) {
		s.Id, s.Key = uuid.NewString(), fmt.Sprint(i%keys)
		if ids[s.Key] = append(ids[s.Key], s.Id); change != nil {
			change(i, s)
		}
	})
	return ids
}

// workOffGroups completes the tasks of "other", and returns the ids of each key as a worker got them.
func workOffGroups(f *matchingtest.Fixture) map[string][]string {
	ids := map[string][]string{}
	for f.Describe("other").GetCounts().GetReady() > 0 {
		leased := f.Poll("other", 100, time.Second, 0)
		for _, l := range leased {
			ids[l.GetKey()] = append(ids[l.GetKey()], l.GetId())
		}
		f.Complete("other", leased...)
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
			matchingtest.InBubble(t, func(t *testing.T) {
				f := matchingtest.TimelessFixture(t, matching.Options{Router: matchingtest.NewStore(t, "")})
				f.CreateWith("q", config)
				f.CreateWith("other", &v1.QueueConfig{Partitions: 2, Ordered: true})
				want := addGroups(f, 60, 5, func(i int, s *v1.TaskSpec) {
					if s.Priority, s.FairnessKey = int32(5-i%4), fmt.Sprint(i%3); i%7 == 6 {
						s.Delay = durationpb.New(time.Minute)
					}
				})
				for i := range 20 {
					for _, l := range f.Poll("q", 1, time.Second, 0) {
						f.FailTask("q", &v1.FailTasksRequest_Failure{LeaseToken: l.GetLeaseToken(), NotRetryable: i%3 != 2, RetryDelay: durationpb.New(time.Minute)})
					}
				}
				require.NotZero(t, f.Describe("q").GetCounts().GetDead())
				require.NotZero(t, f.Describe("q").GetCounts().GetRetrying())
				pause(f)
				op := f.EndOf(f.StartUpdate(&matchingtest.TaskUpdate{Action: matchingtest.DoMove, ToQueue: "other", RateLimit: 70}))
				require.EqualValues(t, 60, op.GetChanged())
				time.Sleep(2 * time.Minute)
				require.Equal(t, want, workOffGroups(f))
				f.RequireSound("q")
			})
		})
	}
}

func TestUpdateTasks_movesDeadLettersBackInOrderWhileOwnersDie(t *testing.T) {
	matchingtest.InBubble(t, func(t *testing.T) {
		const tasks = 200
		c, rng := matchingtest.NewMortalCluster(t), rand.New(rand.NewPCG(3, 4))
		f := c.Nodes[0]
		f.CreateWith("q", &v1.QueueConfig{Partitions: 3})
		f.CreateWith("other", &v1.QueueConfig{Partitions: 2, Ordered: true, DeadLetterQueue: "q"})
		want := map[string][]string{}
		var specs []*v1.TaskSpec
		for i := range tasks {
			s := matchingtest.Spec(fmt.Sprint(i))
			s.Id, s.Key = uuid.NewString(), fmt.Sprint(i%20)
			specs, want[s.Key] = append(specs, s), append(want[s.Key], s.Id)
		}
		f.Add("other", specs...)
		for round := 0; f.Describe("q").GetCounts().GetReady() < tasks; round++ {
			require.Less(t, round, 1000)
			for _, l := range f.Poll("other", 100, time.Second, 0) {
				f.FailTask("other", &v1.FailTasksRequest_Failure{LeaseToken: l.GetLeaseToken(), Error: "broken", NotRetryable: true})
			}
		}
		id := f.StartUpdate(&matchingtest.TaskUpdate{Action: matchingtest.DoMove, ToQueue: "other", Filter: matchingtest.InStates(v1.TaskState_TASK_STATE_DEAD), RateLimit: 15})
		for round := range 6 {
			c.Kill(round, rng)
		}
		f = c.Nodes[0]
		require.EqualValues(t, tasks, f.EndOf(id).GetChanged())
		require.Equal(t, want, workOffGroups(f.Fixture))
		f.RequireSound("q")
	})
}

func pause(f *matchingtest.Fixture) {
	_, err := f.PauseQueue(f.Ctx, &v1.PauseQueueRequest{Namespace: "default", Queue: "q"})
	require.NoError(f, err)
}

func TestUpdateTasks_movesGroupsOnlyWhileNoWorkerCanHaveThem(t *testing.T) {
	for _, skipDead := range []bool{false, true} {
		matchingtest.WithUpdates(t, &v1.QueueConfig{Partitions: 1, Ordered: true, SkipDead: skipDead}, func(f *matchingtest.Fixture) {
			want := addGroups(f, 20, 2, nil)
			for _, ids := range [][]string{nil, want["0"][3:4]} {
				_, err := f.TryUpdate(&matchingtest.TaskUpdate{Action: matchingtest.DoMove, ToQueue: "other", Ids: ids})
				require.Equal(f, reason.QueueNotPaused, reason.Of(err))
			}
			dry := f.EndOf(f.StartUpdate(&matchingtest.TaskUpdate{Action: matchingtest.DoMove, ToQueue: "other", DryRun: true}))
			require.EqualValues(f, 20, dry.GetChanged())
			require.Contains(f, dry.GetProblem(), "pause it first")

			head := f.Poll("q", 1, time.Second, time.Hour)[0]
			pause(f)
			id := f.StartUpdate(&matchingtest.TaskUpdate{Action: matchingtest.DoMove, ToQueue: "other", RateLimit: 1})
			time.Sleep(20 * time.Second)
			require.Contains(f, f.Operation(id).GetProblem(), "waits for the lease of task "+head.GetId())
			require.Contains(f, f.Operation(id).GetProblem(), "switchyard task update q "+head.GetId()+" --release")
			require.NotContains(f, f.Operation(id).GetProblem(), reason.QueueNotPaused)
			f.FailTask("q", &v1.FailTasksRequest_Failure{LeaseToken: head.GetLeaseToken(), NotRetryable: true})

			time.Sleep(5 * time.Second)
			_, err := f.ResumeQueue(f.Ctx, &v1.ResumeQueueRequest{Namespace: "default", Queue: "q"})
			require.Equal(f, reason.TooManyOperations, reason.Of(err))
			// A resume that was checked just before the move started gets through.
			_, err = f.ChangeRow(f.Ctx, "default", "q", func(row *v1.StoredQueue) error { row.Paused = false; return nil })
			require.NoError(f, err)
			time.Sleep(time.Minute)
			require.Contains(f, f.Operation(id).GetProblem(), "pause it first")
			pause(f)
			op := f.EndOf(id)
			require.EqualValues(f, 20, op.GetChanged())
			require.Empty(f, op.GetProblem())
			require.Equal(f, want, workOffGroups(f))
		})
	}
}

func TestUpdateTasks_movesDeadTasksAndDeadLettersOutOfAnOrderedQueueThatRuns(t *testing.T) {
	matchingtest.WithUpdates(t, &v1.QueueConfig{Partitions: 1, Ordered: true}, func(f *matchingtest.Fixture) {
		ids := addGroups(f, 4, 2, nil)
		f.KillReady(map[string]int{})
		require.EqualValues(f, 1, f.EndOf(f.StartUpdate(&matchingtest.TaskUpdate{Action: matchingtest.DoMove, ToQueue: "other", Ids: ids["0"][:1]})).GetChanged())
		require.EqualValues(f, 1, f.EndOf(f.StartUpdate(&matchingtest.TaskUpdate{Action: matchingtest.DoMove, ToQueue: "other", Filter: &v1.TaskFilter{ErrorContains: "broken"}})).GetChanged())
		f.EndOf(f.StartUpdate(&matchingtest.TaskUpdate{Action: matchingtest.DoDrop}))

		f.CreateWith("origin", &v1.QueueConfig{Partitions: 1, DeadLetterQueue: "q"})
		for range 3 {
			s := matchingtest.Spec("p")
			s.Key = "k"
			f.Add("origin", s)
			f.FailTask("origin", &v1.FailTasksRequest_Failure{LeaseToken: f.Poll("origin", 1, time.Second, 0)[0].GetLeaseToken(), NotRetryable: true})
		}
		time.Sleep(time.Second)
		require.EqualValues(f, 3, f.EndOf(f.StartUpdate(&matchingtest.TaskUpdate{Action: matchingtest.DoMove, ToQueue: "origin"})).GetChanged())
	})
}

func TestUpdateTasks_aMoveExcludesAnotherAndTheDeletionOfItsDestination(t *testing.T) {
	matchingtest.WithUpdates(t, &v1.QueueConfig{Partitions: 1}, func(f *matchingtest.Fixture) {
		f.AddSpecs(5, nil)
		id := f.StartUpdate(&matchingtest.TaskUpdate{Action: matchingtest.DoMove, ToQueue: "other", RateLimit: 0.01, OperationId: "first"})
		require.Equal(f, id, f.StartUpdate(&matchingtest.TaskUpdate{Action: matchingtest.DoMove, ToQueue: "other", RateLimit: 0.01, OperationId: "first"}))
		_, err := f.TryUpdate(&matchingtest.TaskUpdate{Action: matchingtest.DoMove, ToQueue: "other"})
		require.Equal(f, reason.TooManyOperations, reason.Of(err))
		_, err = f.RedriveDeadTasks(f.Ctx, &v1.RedriveDeadTasksRequest{Namespace: "default", Queue: "q", All: true, ToQueue: "other"})
		require.Equal(f, reason.TooManyOperations, reason.Of(err))
		f.EndOf(f.StartUpdate(&matchingtest.TaskUpdate{Action: matchingtest.DoMove, ToQueue: "other", DryRun: true}))

		f.Complete("other", f.Poll("other", 1, 10*time.Second, 0)...)
		remove := &v1.DeleteQueueRequest{Namespace: "default", Queue: "other"}
		_, err = f.DeleteQueue(f.Ctx, remove)
		require.ErrorContains(f, err, `tasks are being moved to queue "other" from queue "q"`)
		stopUpdate(f, id)
		_, err = f.DeleteQueue(f.Ctx, remove)
		require.NoError(f, err)
	})
}

func TestUpdateTasks_aMovedTaskKeepsItsPlaceIfItsIDIsTaken(t *testing.T) {
	matchingtest.WithUpdates(t, &v1.QueueConfig{Partitions: 1}, func(f *matchingtest.Fixture) {
		f.CreateWith("ordered", &v1.QueueConfig{Partitions: 1, Ordered: true})
		want, got := map[string][]string{}, map[string][]string{}
		for i, s := range f.AddSpecs(700, func(i int, s *v1.TaskSpec) { s.Id, s.Key = uuid.NewString(), fmt.Sprint(i%20) }) {
			if want[s.Key] = append(want[s.Key], string(s.GetPayload())); i%23 == 0 {
				f.Add("ordered", &v1.TaskSpec{Id: s.GetId(), Delay: durationpb.New(time.Hour)})
			}
		}
		require.EqualValues(f, 700, f.EndOf(f.StartUpdate(&matchingtest.TaskUpdate{Action: matchingtest.DoMove, ToQueue: "ordered"})).GetChanged())
		for f.Describe("ordered").GetCounts().GetReady() > 0 {
			leased := f.Poll("ordered", 100, time.Second, 0)
			for _, l := range leased {
				got[l.GetKey()] = append(got[l.GetKey()], string(l.GetPayload()))
			}
			f.Complete("ordered", leased...)
		}
		require.Equal(f, want, got)
		f.RequireSound("q")
	})
}

func TestUpdateTasks_doesNotCallAnUnreachableDestinationFull(t *testing.T) {
	matchingtest.InBubble(t, func(t *testing.T) {
		c := matchingtest.NewMortalCluster(t)
		f := c.Nodes[0]
		f.CreateWith("q", &v1.QueueConfig{Partitions: 1})
		f.CreateWith("other", &v1.QueueConfig{Partitions: 1})
		f.AddSpecs(3, nil)
		c.Ring.SetOwner(func(id routing.Partition) int {
			if id.Queue == "other" {
				return -1
			}
			return 0
		})
		id := f.StartUpdate(&matchingtest.TaskUpdate{Action: matchingtest.DoMove, ToQueue: "other"})
		time.Sleep(20 * time.Second)
		require.Contains(f, f.Operation(id).GetProblem(), "cannot be delivered")
		c.Spread(0, 3)
		require.Empty(f, f.EndOf(id).GetProblem())
	})
}

func TestUpdateTasks_movesEachTaskOnceAndInOrderBesideAFastWorker(t *testing.T) {
	matchingtest.WithUpdates(t, &v1.QueueConfig{Partitions: 1, KeyConcurrency: new(int32(3))}, func(f *matchingtest.Fixture) {
		const tasks = 900
		want := addGroups(f, tasks, 3, nil)
		f.CreateWith("ordered", &v1.QueueConfig{Partitions: 1, Ordered: true})
		id := f.StartUpdate(&matchingtest.TaskUpdate{Action: matchingtest.DoMove, ToQueue: "ordered"})
		completed := 0
		for leased := f.Poll("q", 1, time.Second, 0); len(leased) > 0; leased = f.Poll("q", 1, time.Second, 0) {
			f.Complete("q", leased...)
			l := leased[0]
			want[l.GetKey()], completed = slices.DeleteFunc(want[l.GetKey()], func(id string) bool { return id == l.GetId() }), completed+1
		}
		require.EqualValues(f, tasks-completed, f.EndOf(id).GetChanged())
		for f.Describe("ordered").GetCounts().GetReady() > 0 {
			leased := f.Poll("ordered", 100, time.Second, 0)
			for _, l := range leased {
				require.Equal(f, want[l.GetKey()][0], l.GetId())
				want[l.GetKey()] = want[l.GetKey()][1:]
			}
			f.Complete("ordered", leased...)
		}
		f.RequireSound("q")
	})
}
