package matching

import (
	"fmt"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// addChains adds n chains of three tasks, each of which waits for the one before it.
func (f *fixture) addChains(n int) {
	var last []*v1.TaskSpec
	for range 3 {
		last = f.addSpecs(n, func(i int, s *v1.TaskSpec) {
			if s.Id = uuid.NewString(); last != nil {
				s.After = []*v1.TaskRef{{Id: last[i].GetId()}}
			}
		})
	}
}

func TestUpdateTasks_movesNoTaskAwayFromItsParentsOrDependents(t *testing.T) {
	for _, dead := range []bool{false, true} {
		withUpdates(t, &v1.QueueConfig{Partitions: 2}, func(f *fixture) {
			f.addChains(5)
			f.addSpecs(4, nil)
			if dead {
				f.killReady(map[string]int{})
			}
			time.Sleep(time.Second)
			for _, dry := range []bool{true, false} {
				op := f.endOf(f.startUpdate(&taskUpdate{Action: doMove, ToQueue: "other", RateLimit: 5, DryRun: dry}))
				require.Equal(f, []int64{4, 15}, []int64{op.GetChanged(), op.GetSkipped()})
			}
			require.EqualValues(f, 4, f.describe("other").GetCounts().GetReady())
		})
	}
}

func TestUpdateTasks_selectsNoTaskThatItHasReleasedItself(t *testing.T) {
	const ready, held, dead = v1.TaskState_TASK_STATE_READY, v1.TaskState_TASK_STATE_HELD, v1.TaskState_TASK_STATE_DEAD
	keyed := func(f *fixture) {
		f.addSpecs(30, func(i int, s *v1.TaskSpec) { s.Id, s.Key = uuid.NewString(), fmt.Sprint(i%3) })
	}
	two := int32(2)
	for name, c := range map[string]struct {
		config *v1.QueueConfig
		add    func(*fixture)
		filter *v1.TaskFilter
		want   int64
	}{
		"heads of groups": {&v1.QueueConfig{Partitions: 1, Ordered: true}, keyed, inStates(ready), 3},
		"whole groups":    {&v1.QueueConfig{Partitions: 1, Ordered: true}, keyed, inStates(ready, held), 30},
		"slots of keys":   {&v1.QueueConfig{Partitions: 1, KeyConcurrency: &two}, keyed, inStates(ready), 6},
		"parents":         {&v1.QueueConfig{Partitions: 1}, func(f *fixture) { f.addChains(10) }, inStates(ready, dead), 10},
	} {
		withUpdates(t, c.config, func(f *fixture) {
			c.add(f)
			time.Sleep(time.Second)
			for _, dry := range []bool{true, false} {
				op := f.endOf(f.startUpdate(&taskUpdate{Action: doCancel, Filter: c.filter, RateLimit: 5, DryRun: dry}))
				require.Equal(f, c.want, op.GetChanged(), "%s, dry run: %v", name, dry)
			}
			f.requireSound("q")
		})
	}
}

func TestUpdateTasks_removesNoContentThatWasAddedAfterItsStart(t *testing.T) {
	for _, mode := range []v1.Unique_Mode{v1.Unique_MODE_REPLACE, v1.Unique_MODE_RUN_AGAIN} {
		withUpdates(t, &v1.QueueConfig{Partitions: 1}, func(f *fixture) {
			add := func(n int) {
				f.addSpecs(n, func(i int, s *v1.TaskSpec) { s.Unique = &v1.Unique{Value: fmt.Sprint(i), Mode: mode} })
			}
			// The operation is still busy with these when the others are replaced again.
			f.addSpecs(10, nil)
			add(20)
			add(20)
			started := f.startUpdate(&taskUpdate{Action: doCancel, RateLimit: 1})
			add(5)
			require.EqualValues(f, 25, f.endOf(started).GetChanged())
			require.EqualValues(f, 5, f.describe("q").GetCounts().GetReady())
			require.EqualValues(f, 5, f.endOf(f.startUpdate(&taskUpdate{Action: doCancel})).GetChanged())
			f.requireSound("q")
		})
	}
}

func TestUpdateTasks_aMoveLeavesNoTaskOfAGroupBehindThatItHasReleased(t *testing.T) {
	withUpdates(t, &v1.QueueConfig{Partitions: 1, Ordered: true}, func(f *fixture) {
		f.addSpecs(4, func(_ int, s *v1.TaskSpec) { s.Key = "k" })
		f.failNext(true)
		time.Sleep(time.Second)
		f.pause()
		filter := inStates(v1.TaskState_TASK_STATE_DEAD, v1.TaskState_TASK_STATE_HELD)
		op := f.endOf(f.startUpdate(&taskUpdate{Action: doMove, ToQueue: "other", Filter: filter, RateLimit: 5}))
		require.EqualValues(f, 4, op.GetChanged())
	})
}

func TestUpdateTasks_aMoveFailsIfItsLastPageComesBack(t *testing.T) {
	withUpdates(t, &v1.QueueConfig{Partitions: 1}, func(f *fixture) {
		f.createWith("small", &v1.QueueConfig{Partitions: 1, MaxLength: 3})
		f.addSpecs(20, nil)
		id := f.startUpdate(&taskUpdate{Action: doMove, ToQueue: "small"})
		time.Sleep(100 * time.Millisecond)
		_, err := f.DeleteQueue(f.ctx, &v1.DeleteQueueRequest{Namespace: "default", Queue: "small", Force: true})
		require.NoError(f, err)
		require.Equal(f, v1.Operation_STATE_FAILED, f.endOf(id).GetState())
		time.Sleep(10 * time.Second)
		back, _, _ := f.listAll(&v1.ListTasksRequest{PageSize: 100, Filter: &v1.TaskFilter{ErrorContains: `queue "small" was deleted`}})
		require.Len(f, back, 17)
	})
}

func TestDeleteQueue_countsTheTasksThatAreOnTheirWay(t *testing.T) {
	withUpdates(t, &v1.QueueConfig{Partitions: 1}, func(f *fixture) {
		f.createWith("small", &v1.QueueConfig{Partitions: 1, MaxLength: 3})
		f.addSpecs(20, nil)
		f.startUpdate(&taskUpdate{Action: doMove, ToQueue: "small"})
		time.Sleep(time.Second)
		_, err := f.DeleteQueue(f.ctx, &v1.DeleteQueueRequest{Namespace: "default", Queue: "q"})
		require.Equal(f, reason.QueueNotEmpty, reason.Of(err))
		require.ErrorContains(f, err, "still has 17 tasks")
	})
}

func TestDeadLetters_haveTheErrorOfTheirDeathUntilTheyFailAgain(t *testing.T) {
	withUpdates(t, &v1.QueueConfig{Partitions: 1}, func(f *fixture) {
		f.createWith("origin", &v1.QueueConfig{Partitions: 1, DeadLetterQueue: "q"})
		for range 5 {
			f.add("origin", spec("p"))
			f.fail("origin", &v1.FailTasksRequest_Failure{LeaseToken: f.poll("origin", 1, time.Second, 0)[0].GetLeaseToken(), Error: "db timeout", NotRetryable: true})
		}
		time.Sleep(time.Second)
		f.addSpecs(2, nil)
		leased := f.poll("q", 2, time.Second, time.Hour)
		f.fail("q", &v1.FailTasksRequest_Failure{LeaseToken: leased[0].GetLeaseToken(), Error: "broken", NotRetryable: true})
		require.Equal(f, "broken", f.get("q", leased[0].GetId()).GetLastError())
		require.Equal(f, "db timeout", f.get("q", leased[1].GetId()).GetLastError())

		counts, ids := map[string]int64{}, map[string]string{}
		for _, g := range f.errorGroups(&v1.ListErrorGroupsRequest{}).GetGroups() {
			counts[g.GetText()], ids[g.GetText()] = g.GetDead(), g.GetId()
		}
		require.Equal(f, map[string]int64{"db timeout": 3, "broken": 1}, counts, "the one that a worker has is not dead")
		dead, _, _ := f.listAll(&v1.ListTasksRequest{PageSize: 100, Filter: inStates(v1.TaskState_TASK_STATE_DEAD)})
		require.Len(f, dead, 4)
		for _, filter := range []*v1.TaskFilter{nil, inStates(v1.TaskState_TASK_STATE_DEAD), {ErrorGroup: ids["db timeout"]}} {
			require.EqualValues(f, 3, f.endOf(f.startUpdate(&taskUpdate{Action: doRedrive, Filter: filter, DryRun: true})).GetSkipped())
		}
		// They stay dead whatever they wait for.
		f.endOf(f.startUpdate(&taskUpdate{Action: doDelay, Delay: durationpb.New(time.Hour)}))
		groups := f.errorGroups(&v1.ListErrorGroupsRequest{Filter: inStates(v1.TaskState_TASK_STATE_DEAD)})
		require.EqualValues(f, 4, groups.GetTasks())
		require.EqualValues(f, 4, f.endOf(f.startUpdate(&taskUpdate{Action: doDrop, Filter: inStates(v1.TaskState_TASK_STATE_DEAD), DryRun: true})).GetChanged())
		for _, filter := range []*v1.TaskFilter{{ErrorContains: "TIMEOUT"}, {ErrorGroup: ids["db timeout"]}} {
			found, _, _ := f.listAll(&v1.ListTasksRequest{PageSize: 100, Filter: filter})
			require.Len(f, found, 4)
			require.Equal(f, "db timeout", found[0].GetLastError())
		}
		op := f.endOf(f.startUpdate(&taskUpdate{Action: doMove, ToQueue: "origin", Filter: &v1.TaskFilter{ErrorContains: "timeout"}}))
		require.Equal(f, []int64{3, 1}, []int64{op.GetChanged(), op.GetSkipped()})
		f.requireSound("q")
	})
}

func TestUpdateTasks_removesTheSameDependentsAsItsDryRun(t *testing.T) {
	held := inStates(v1.TaskState_TASK_STATE_HELD)
	for _, action := range []v1.TaskAction{doCancel, doDrop} {
		// A dependent can get away by dying, by going to a dead-letter queue, or by starting.
		for _, ignore := range []bool{false, true} {
			withUpdates(t, &v1.QueueConfig{Partitions: 4, DeadLetterQueue: "other"}, func(f *fixture) {
				var last []*v1.TaskSpec
				for range 8 {
					last = f.addSpecs(2, func(i int, s *v1.TaskSpec) {
						if s.Id = uuid.NewString(); last != nil {
							s.After, s.IgnoreFailedDependencies = []*v1.TaskRef{{Id: last[i].GetId()}}, ignore
						}
					})
				}
				time.Sleep(time.Second)
				for _, dry := range []bool{true, false} {
					op := f.endOf(f.startUpdate(&taskUpdate{Action: action, Filter: held, RateLimit: 2, DryRun: dry}))
					require.EqualValues(f, 14, op.GetChanged(), "%v, ignoring failures: %v, dry run: %v", action, ignore, dry)
				}
				time.Sleep(time.Second)
				left, _, _ := f.listAll(&v1.ListTasksRequest{PageSize: 100})
				require.Len(f, left, 2)
				require.Zero(f, f.describe("other").GetCounts().GetReady())
				f.requireSound("q")
			})
		}
	}
}

func TestUpdateTasks_dropsOnlyWhatItCountsAndTellsTheDependentsAtItsEnd(t *testing.T) {
	withUpdates(t, &v1.QueueConfig{Partitions: 1}, func(f *fixture) {
		f.addChains(600) // more than a page of outcomes
		time.Sleep(time.Second)
		id := f.startUpdate(&taskUpdate{Action: doDrop, Filter: inStates(v1.TaskState_TASK_STATE_READY), RateLimit: 100})
		time.Sleep(5500 * time.Millisecond)
		require.EqualValues(f, 1200, f.describe("q").GetCounts().GetHeld())

		// Other outcomes do not wait behind the postponed ones.
		parent := f.addSpecs(1, func(_ int, s *v1.TaskSpec) { s.Id = uuid.NewString() })[0]
		f.addSpecs(1, func(_ int, s *v1.TaskSpec) { s.After = []*v1.TaskRef{{Id: parent.GetId()}} })
		_, err := f.CancelTask(f.ctx, &v1.CancelTaskRequest{Namespace: "default", Queue: "q", Id: parent.GetId()})
		require.NoError(f, err)
		time.Sleep(200 * time.Millisecond)
		require.EqualValues(f, 1, f.describe("q").GetCounts().GetDead())

		require.EqualValues(f, 600, f.endOf(id).GetChanged())
		time.Sleep(time.Second)
		require.EqualValues(f, 1201, f.describe("q").GetCounts().GetDead())
		f.requireSound("q")
	})
}

func TestRedrive_intoAnotherQueueLeavesTasksWithTheirParentsAndDependents(t *testing.T) {
	withUpdates(t, &v1.QueueConfig{Partitions: 2}, func(f *fixture) {
		f.addChains(3)
		f.killReady(map[string]int{})
		time.Sleep(time.Second)
		linked, _, _ := f.listAll(&v1.ListTasksRequest{PageSize: 100})
		f.addSpecs(4, nil)
		f.killReady(map[string]int{})
		redrive := func(req *v1.RedriveDeadTasksRequest) (int64, error) {
			req.Namespace, req.Queue, req.ToQueue = "default", "q", "other"
			resp, err := f.RedriveDeadTasks(f.ctx, req)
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
		require.EqualValues(f, 9, f.describe("q").GetCounts().GetDead())
	})
}

func TestUpdateTasks_hasMetrics(t *testing.T) {
	withUpdates(t, &v1.QueueConfig{Partitions: 1}, func(f *fixture) {
		f.createWith("small", &v1.QueueConfig{Partitions: 1, MaxLength: 3})
		f.addSpecs(20, nil)
		f.endOf(f.startUpdate(&taskUpdate{Action: doMove, ToQueue: "small", DryRun: true}))
		id := f.startUpdate(&taskUpdate{Action: doMove, ToQueue: "small"})
		time.Sleep(5 * time.Second)
		require.EqualValues(f, 1, f.metric("operations_running", "move"))
		require.Positive(f, f.metric("operation_problems_total", "move"))
		_, err := f.DeleteQueue(f.ctx, &v1.DeleteQueueRequest{Namespace: "default", Queue: "small", Force: true})
		require.NoError(f, err)
		f.endOf(id)
		time.Sleep(time.Second)
		require.Zero(f, f.metric("operations_running", "move"))
		require.EqualValues(f, 20, f.metric("operation_tasks_total", "move"))
		require.EqualValues(f, 1, f.metric("operations_ended_total", "move", "failed"))
		require.Zero(f, f.metric("operations_ended_total", "move", "done"))
	})
}
