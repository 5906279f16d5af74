package bulk_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
)

// addChains adds n chains of three tasks, each of which waits for the one before it.
func addChains(f *matchingtest.Fixture, n int) {
	var last []*v1.TaskSpec
	for range 3 {
		last = f.AddSpecs(n, func(i int, s *v1.TaskSpec) {
			if s.Id = uuid.NewString(); last != nil {
				s.After = []*v1.TaskRef{{Id: last[i].GetId()}}
			}
		})
	}
}

func TestUpdateTasks_movesNoTaskAwayFromItsParentsOrDependents(t *testing.T) {
	for _, dead := range []bool{false, true} {
		matchingtest.WithUpdates(t, &v1.QueueConfig{Partitions: 2}, func(f *matchingtest.Fixture) {
			addChains(f, 5)
			f.AddSpecs(4, nil)
			if dead {
				f.KillReady(map[string]int{})
			}
			time.Sleep(time.Second)
			for _, dry := range []bool{true, false} {
				op := f.EndOf(f.StartUpdate(&matchingtest.TaskUpdate{Action: matchingtest.DoMove, ToQueue: "other", RateLimit: 5, DryRun: dry}))
				require.Equal(f, []int64{4, 15}, []int64{op.GetChanged(), op.GetSkipped()})
			}
			require.EqualValues(f, 4, f.Describe("other").GetCounts().GetReady())
		})
	}
}

func TestUpdateTasks_selectsNoTaskThatItHasReleasedItself(t *testing.T) {
	const ready, held, dead = v1.TaskState_TASK_STATE_READY, v1.TaskState_TASK_STATE_HELD, v1.TaskState_TASK_STATE_DEAD
	keyed := func(f *matchingtest.Fixture) {
		f.AddSpecs(30, func(i int, s *v1.TaskSpec) { s.Id, s.Key = uuid.NewString(), fmt.Sprint(i%3) })
	}
	two := int32(2)
	for name, c := range map[string]struct {
		config *v1.QueueConfig
		add    func(*matchingtest.Fixture)
		filter *v1.TaskFilter
		want   int64
	}{
		"heads of groups": {&v1.QueueConfig{Partitions: 1, Ordered: true}, keyed, matchingtest.InStates(ready), 3},
		"whole groups":    {&v1.QueueConfig{Partitions: 1, Ordered: true}, keyed, matchingtest.InStates(ready, held), 30},
		"slots of keys":   {&v1.QueueConfig{Partitions: 1, KeyConcurrency: &two}, keyed, matchingtest.InStates(ready), 6},
		"parents":         {&v1.QueueConfig{Partitions: 1}, func(f *matchingtest.Fixture) { addChains(f, 10) }, matchingtest.InStates(ready, dead), 10},
	} {
		matchingtest.WithUpdates(t, c.config, func(f *matchingtest.Fixture) {
			c.add(f)
			time.Sleep(time.Second)
			for _, dry := range []bool{true, false} {
				op := f.EndOf(f.StartUpdate(&matchingtest.TaskUpdate{Action: matchingtest.DoCancel, Filter: c.filter, RateLimit: 5, DryRun: dry}))
				require.Equal(f, c.want, op.GetChanged(), "%s, dry run: %v", name, dry)
			}
			f.RequireSound("q")
		})
	}
}

func TestUpdateTasks_removesNoContentThatWasAddedAfterItsStart(t *testing.T) {
	for _, mode := range []v1.Unique_Mode{v1.Unique_MODE_REPLACE, v1.Unique_MODE_RUN_AGAIN} {
		matchingtest.WithUpdates(t, &v1.QueueConfig{Partitions: 1}, func(f *matchingtest.Fixture) {
			add := func(n int) {
				f.AddSpecs(n, func(i int, s *v1.TaskSpec) { s.Unique = &v1.Unique{Value: fmt.Sprint(i), Mode: mode} })
			}
			// The operation is still busy with these when the others are replaced again.
			f.AddSpecs(10, nil)
			add(20)
			add(20)
			started := f.StartUpdate(&matchingtest.TaskUpdate{Action: matchingtest.DoCancel, RateLimit: 1})
			add(5)
			require.EqualValues(f, 25, f.EndOf(started).GetChanged())
			require.EqualValues(f, 5, f.Describe("q").GetCounts().GetReady())
			require.EqualValues(f, 5, f.EndOf(f.StartUpdate(&matchingtest.TaskUpdate{Action: matchingtest.DoCancel})).GetChanged())
			f.RequireSound("q")
		})
	}
}

func TestUpdateTasks_aMoveLeavesNoTaskOfAGroupBehindThatItHasReleased(t *testing.T) {
	matchingtest.WithUpdates(t, &v1.QueueConfig{Partitions: 1, Ordered: true}, func(f *matchingtest.Fixture) {
		f.AddSpecs(4, func(_ int, s *v1.TaskSpec) { s.Key = "k" })
		f.FailNext(true)
		time.Sleep(time.Second)
		pause(f)
		filter := matchingtest.InStates(v1.TaskState_TASK_STATE_DEAD, v1.TaskState_TASK_STATE_HELD)
		op := f.EndOf(f.StartUpdate(&matchingtest.TaskUpdate{Action: matchingtest.DoMove, ToQueue: "other", Filter: filter, RateLimit: 5}))
		require.EqualValues(f, 4, op.GetChanged())
	})
}

func TestUpdateTasks_aMoveFailsIfItsLastPageComesBack(t *testing.T) {
	matchingtest.WithUpdates(t, &v1.QueueConfig{Partitions: 1}, func(f *matchingtest.Fixture) {
		f.CreateWith("small", &v1.QueueConfig{Partitions: 1, MaxLength: 3})
		f.AddSpecs(20, nil)
		id := f.StartUpdate(&matchingtest.TaskUpdate{Action: matchingtest.DoMove, ToQueue: "small"})
		time.Sleep(100 * time.Millisecond)
		_, err := f.DeleteQueue(f.Ctx, &v1.DeleteQueueRequest{Namespace: "default", Queue: "small", Force: true})
		require.NoError(f, err)
		require.Equal(f, v1.Operation_STATE_FAILED, f.EndOf(id).GetState())
		time.Sleep(10 * time.Second)
		back, _, _ := f.ListAll(&v1.ListTasksRequest{PageSize: 100, Filter: &v1.TaskFilter{ErrorContains: `queue "small" was deleted`}})
		require.Len(f, back, 17)
	})
}

func TestDeleteQueue_countsTheTasksThatAreOnTheirWay(t *testing.T) {
	matchingtest.WithUpdates(t, &v1.QueueConfig{Partitions: 1}, func(f *matchingtest.Fixture) {
		f.CreateWith("small", &v1.QueueConfig{Partitions: 1, MaxLength: 3})
		f.AddSpecs(20, nil)
		f.StartUpdate(&matchingtest.TaskUpdate{Action: matchingtest.DoMove, ToQueue: "small"})
		time.Sleep(time.Second)
		_, err := f.DeleteQueue(f.Ctx, &v1.DeleteQueueRequest{Namespace: "default", Queue: "q"})
		require.Equal(f, reason.QueueNotEmpty, reason.Of(err))
		require.ErrorContains(f, err, "still has 17 tasks")
	})
}

func TestDeadLetters_haveTheErrorOfTheirDeathUntilTheyFailAgain(t *testing.T) {
	matchingtest.WithUpdates(t, &v1.QueueConfig{Partitions: 1}, func(f *matchingtest.Fixture) {
		f.CreateWith("origin", &v1.QueueConfig{Partitions: 1, DeadLetterQueue: "q"})
		for range 5 {
			f.Add("origin", matchingtest.Spec("p"))
			f.FailTask("origin", &v1.FailTasksRequest_Failure{LeaseToken: f.Poll("origin", 1, time.Second, 0)[0].GetLeaseToken(), Error: "db timeout", NotRetryable: true})
		}
		time.Sleep(time.Second)
		f.AddSpecs(2, nil)
		leased := f.Poll("q", 2, time.Second, time.Hour)
		f.FailTask("q", &v1.FailTasksRequest_Failure{LeaseToken: leased[0].GetLeaseToken(), Error: "broken", NotRetryable: true})
		require.Equal(f, "broken", f.Get("q", leased[0].GetId()).GetLastError())
		require.Equal(f, "db timeout", f.Get("q", leased[1].GetId()).GetLastError())

		counts, ids := map[string]int64{}, map[string]string{}
		for _, g := range f.ErrorGroups(&v1.ListErrorGroupsRequest{}).GetGroups() {
			counts[g.GetText()], ids[g.GetText()] = g.GetDead(), g.GetId()
		}
		require.Equal(f, map[string]int64{"db timeout": 3, "broken": 1}, counts, "the one that a worker has is not dead")
		dead, _, _ := f.ListAll(&v1.ListTasksRequest{PageSize: 100, Filter: matchingtest.InStates(v1.TaskState_TASK_STATE_DEAD)})
		require.Len(f, dead, 4)
		for _, filter := range []*v1.TaskFilter{nil, matchingtest.InStates(v1.TaskState_TASK_STATE_DEAD), {ErrorGroup: ids["db timeout"]}} {
			require.EqualValues(f, 3, f.EndOf(f.StartUpdate(&matchingtest.TaskUpdate{Action: matchingtest.DoRedrive, Filter: filter, DryRun: true})).GetSkipped())
		}
		// They stay dead whatever they wait for.
		f.EndOf(f.StartUpdate(&matchingtest.TaskUpdate{Action: matchingtest.DoDelay, Delay: durationpb.New(time.Hour)}))
		groups := f.ErrorGroups(&v1.ListErrorGroupsRequest{Filter: matchingtest.InStates(v1.TaskState_TASK_STATE_DEAD)})
		require.EqualValues(f, 4, groups.GetTasks())
		require.EqualValues(f, 4, f.EndOf(f.StartUpdate(&matchingtest.TaskUpdate{Action: matchingtest.DoDrop, Filter: matchingtest.InStates(v1.TaskState_TASK_STATE_DEAD), DryRun: true})).GetChanged())
		for _, filter := range []*v1.TaskFilter{{ErrorContains: "TIMEOUT"}, {ErrorGroup: ids["db timeout"]}} {
			found, _, _ := f.ListAll(&v1.ListTasksRequest{PageSize: 100, Filter: filter})
			require.Len(f, found, 4)
			require.Equal(f, "db timeout", found[0].GetLastError())
		}
		op := f.EndOf(f.StartUpdate(&matchingtest.TaskUpdate{Action: matchingtest.DoMove, ToQueue: "origin", Filter: &v1.TaskFilter{ErrorContains: "timeout"}}))
		require.Equal(f, []int64{3, 1}, []int64{op.GetChanged(), op.GetSkipped()})
		f.RequireSound("q")
	})
}

func TestUpdateTasks_removesTheSameDependentsAsItsDryRun(t *testing.T) {
	held := matchingtest.InStates(v1.TaskState_TASK_STATE_HELD)
	for _, action := range []v1.TaskAction{matchingtest.DoCancel, matchingtest.DoDrop} {
		// A dependent can get away by dying, by going to a dead-letter queue, or by starting.
		for _, ignore := range []bool{false, true} {
			matchingtest.WithUpdates(t, &v1.QueueConfig{Partitions: 4, DeadLetterQueue: "other"}, func(f *matchingtest.Fixture) {
				var last []*v1.TaskSpec
				for range 8 {
					last = f.AddSpecs(2, func(i int, s *v1.TaskSpec) {
						if s.Id = uuid.NewString(); last != nil {
							s.After, s.IgnoreFailedDependencies = []*v1.TaskRef{{Id: last[i].GetId()}}, ignore
						}
					})
				}
				time.Sleep(time.Second)
				for _, dry := range []bool{true, false} {
					op := f.EndOf(f.StartUpdate(&matchingtest.TaskUpdate{Action: action, Filter: held, RateLimit: 2, DryRun: dry}))
					require.EqualValues(f, 14, op.GetChanged(), "%v, ignoring failures: %v, dry run: %v", action, ignore, dry)
				}
				time.Sleep(time.Second)
				left, _, _ := f.ListAll(&v1.ListTasksRequest{PageSize: 100})
				require.Len(f, left, 2)
				require.Zero(f, f.Describe("other").GetCounts().GetReady())
				f.RequireSound("q")
			})
		}
	}
}

func TestUpdateTasks_dropsOnlyWhatItCountsAndTellsTheDependentsAtItsEnd(t *testing.T) {
	matchingtest.WithUpdates(t, &v1.QueueConfig{Partitions: 1}, func(f *matchingtest.Fixture) {
		addChains(f, 600) // more than a page of outcomes
		time.Sleep(time.Second)
		id := f.StartUpdate(&matchingtest.TaskUpdate{Action: matchingtest.DoDrop, Filter: matchingtest.InStates(v1.TaskState_TASK_STATE_READY), RateLimit: 100})
		time.Sleep(5500 * time.Millisecond)
		require.EqualValues(f, 1200, f.Describe("q").GetCounts().GetHeld())

		// Other outcomes do not wait behind the postponed ones.
		parent := f.AddSpecs(1, func(_ int, s *v1.TaskSpec) { s.Id = uuid.NewString() })[0]
		f.AddSpecs(1, func(_ int, s *v1.TaskSpec) { s.After = []*v1.TaskRef{{Id: parent.GetId()}} })
		_, err := f.CancelTask(f.Ctx, &v1.CancelTaskRequest{Namespace: "default", Queue: "q", Id: parent.GetId()})
		require.NoError(f, err)
		time.Sleep(200 * time.Millisecond)
		require.EqualValues(f, 1, f.Describe("q").GetCounts().GetDead())

		require.EqualValues(f, 600, f.EndOf(id).GetChanged())
		time.Sleep(time.Second)
		require.EqualValues(f, 1201, f.Describe("q").GetCounts().GetDead())
		f.RequireSound("q")
	})
}

func TestRedrive_intoAnotherQueueLeavesTasksWithTheirParentsAndDependents(t *testing.T) {
	matchingtest.WithUpdates(t, &v1.QueueConfig{Partitions: 2}, func(f *matchingtest.Fixture) {
		addChains(f, 3)
		f.KillReady(map[string]int{})
		time.Sleep(time.Second)
		linked, _, _ := f.ListAll(&v1.ListTasksRequest{PageSize: 100})
		f.AddSpecs(4, nil)
		f.KillReady(map[string]int{})
		redrive := func(req *v1.RedriveDeadTasksRequest) (int64, error) {
			req.Namespace, req.Queue, req.ToQueue = "default", "q", "other"
			resp, err := f.RedriveDeadTasks(f.Ctx, req)
			return resp.GetRedriven(), err
		}
		for _, task := range linked {
			_, err := redrive(&v1.RedriveDeadTasksRequest{Ids: []string{task.GetId()}})
			require.ErrorContains(f, err, "would cut that link")
		}
		// The linked ones have been dead longest, and must not use up the limit.
		for _, limit := range []int64{2, 0} {
			n, err := redrive(&v1.RedriveDeadTasksRequest{All: true, Limit: limit})
			require.NoError(f, err)
			require.EqualValues(f, 2, n)
		}
		require.EqualValues(f, 9, f.Describe("q").GetCounts().GetDead())
	})
}

func TestUpdateTasks_hasMetrics(t *testing.T) {
	matchingtest.WithUpdates(t, &v1.QueueConfig{Partitions: 1}, func(f *matchingtest.Fixture) {
		f.CreateWith("small", &v1.QueueConfig{Partitions: 1, MaxLength: 3})
		f.AddSpecs(20, nil)
		f.EndOf(f.StartUpdate(&matchingtest.TaskUpdate{Action: matchingtest.DoMove, ToQueue: "small", DryRun: true}))
		id := f.StartUpdate(&matchingtest.TaskUpdate{Action: matchingtest.DoMove, ToQueue: "small"})
		time.Sleep(5 * time.Second)
		require.EqualValues(f, 1, f.Metric("operations_running", "move"))
		require.Positive(f, f.Metric("operation_problems_total", "move"))
		_, err := f.DeleteQueue(f.Ctx, &v1.DeleteQueueRequest{Namespace: "default", Queue: "small", Force: true})
		require.NoError(f, err)
		f.EndOf(id)
		time.Sleep(time.Second)
		require.Zero(f, f.Metric("operations_running", "move"))
		require.EqualValues(f, 20, f.Metric("operation_tasks_total", "move"))
		require.EqualValues(f, 1, f.Metric("operations_ended_total", "move", "failed"))
		require.Zero(f, f.Metric("operations_ended_total", "move", "done"))
	})
}
