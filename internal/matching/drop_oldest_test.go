package matching

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

// settledLength returns the number of waiting tasks once the queue has had time to drop some.
func (f *fixture) settledLength(queue string, partitions int32) (n int64) {
	time.Sleep(5 * time.Second)
	for p := range partitions {
		m, _, err := f.StoredMeta(f.ctx, routing.Root("default", queue).Sibling(p))
		require.NoError(f, err)
		n += m.Counts.Waiting()
	}
	return n
}

func (f *fixture) requireNotDropped(ids ...string) {
	for _, id := range ids {
		require.NotEqual(f, v1.TaskState_TASK_STATE_CANCELLED, f.get("q", id).GetState())
	}
}

func TestDropOldest_sparesRedrivenTasks(t *testing.T) {
	for _, partitions := range []int32{1, 4} {
		toExplain(t, &v1.QueueConfig{Partitions: partitions, MaxLength: 10, DropOldest: true}, func(f *fixture) {
			ids := f.kill("q", 8)
			f.addSome("q", 10)
			_, err := f.redrive(&v1.RedriveDeadTasksRequest{Ids: ids[:3]})
			require.NoError(f, err)
			require.EqualValues(f, 5, f.endOf(f.startUpdate(&taskUpdate{Action: v1.TaskAction_TASK_ACTION_REDRIVE, All: true})).GetChanged())
			require.EqualValues(f, 18, f.settledLength("q", partitions))

			f.unloadAll("q", partitions)
			f.addSome("q", 25)
			require.EqualValues(f, 18, f.settledLength("q", partitions), "each add displaces one task")
			f.requireNotDropped(ids...)

			_, err = f.CancelTask(f.ctx, &v1.CancelTaskRequest{Namespace: "default", Queue: "q", Id: ids[0]})
			require.NoError(f, err)
			f.addSome("q", 1)
			require.EqualValues(f, 17, f.settledLength("q", partitions))

			for left := 17; left > 0; left-- {
				require.Len(f, f.poll("q", 1, time.Hour, time.Minute), 1)
			}
			f.addSome("q", 25)
			require.EqualValues(f, 10, f.settledLength("q", partitions))
		})
	}
}

func TestDropOldest_releasesAWholeGroupIntoAFullQueue(t *testing.T) {
	toExplain(t, &v1.QueueConfig{Partitions: 1, Ordered: true, MaxLength: 4, DropOldest: true}, func(f *fixture) {
		inGroup := func(_ int, s *v1.TaskSpec) { s.Key = "k" }
		first := f.addSpecs(3, inGroup)
		req := pollRequest("q", 3, time.Second)
		req.MaxTasksPerKey = 3
		run, err := f.PollTasks(f.ctx, req)
		require.NoError(f, err)
		require.Len(f, run.GetTasks(), 3)
		f.addSpecs(4, inGroup)

		require.EqualValues(f, 3, f.endOf(f.startUpdate(&taskUpdate{Action: doRelease, All: true})).GetChanged())
		require.EqualValues(f, 7, f.settledLength("q", 1))
		for _, want := range append(first, f.addSpecs(4, inGroup)...) {
			got := f.poll("q", 1, time.Minute, time.Second)
			require.Equal(f, want.GetId(), got[0].GetId())
			f.complete("q", got...)
		}
	})
}

func TestDropOldest_stillBoundsTasksThatAreOlderThanARedrivenOne(t *testing.T) {
	toExplain(t, &v1.QueueConfig{Partitions: 1, MaxLength: 5, DropOldest: true}, func(f *fixture) {
		f.addSpecs(4, func(_ int, s *v1.TaskSpec) { s.Delay = durationpb.New(time.Hour) })
		ids := f.kill("q", 1)
		_, err := f.redrive(&v1.RedriveDeadTasksRequest{Ids: ids})
		require.NoError(f, err)
		f.update("q", &v1.QueueConfig{MaxLength: 1}, "max_length")
		require.EqualValues(f, 2, f.settledLength("q", 1))
		f.requireNotDropped(ids...)
	})
}

func TestDropOldest_sparesTheRetriesOfRedrivenAndMovedTasks(t *testing.T) {
	for _, partitions := range []int32{1, 4} {
		toExplain(t, &v1.QueueConfig{Partitions: partitions, MaxLength: 5, DropOldest: true}, func(f *fixture) {
			for range 3 {
				f.kill("q", 4)
			}
			f.createWith("from", &v1.QueueConfig{})
			f.addSome("from", 30)
			f.endOf(f.startUpdate(&taskUpdate{Action: v1.TaskAction_TASK_ACTION_REDRIVE, All: true}))
			_, err := f.UpdateTasks(f.ctx, &taskUpdate{Namespace: "default", Queue: "from", OperationId: "move", Action: doMove, ToQueue: "q", All: true})
			require.NoError(f, err)
			for completed := 0; completed < 42; time.Sleep(time.Second) {
				// While these are leased, the move fills the room that they have left.
				tasks := f.poll("q", 5, time.Hour, time.Minute)
				require.NotEmpty(f, tasks, "only %d tasks were completed", completed)
				time.Sleep(5 * time.Second)
				for _, task := range tasks {
					if task.GetAttempt() == 1 {
						f.fail("q", &v1.FailTasksRequest_Failure{LeaseToken: task.GetLeaseToken(), RetryDelay: durationpb.New(time.Second)})
					} else {
						f.complete("q", task)
						completed++
					}
				}
			}
		})
	}
}

func TestDropOldest_makesAMoveWaitForRoom(t *testing.T) {
	for _, partitions := range []int32{1, 4} {
		toExplain(t, nil, func(f *fixture) {
			f.createWith("to", &v1.QueueConfig{Partitions: partitions, MaxLength: 5, DropOldest: true})
			f.addSome("to", 3)
			f.addSome("q", 20)
			op := f.startUpdate(&taskUpdate{Action: v1.TaskAction_TASK_ACTION_MOVE, ToQueue: "to", All: true})
			require.Less(f, f.settledLength("to", partitions), int64(5+partitions+5))
			for range 23 {
				require.Len(f, f.poll("to", 1, time.Hour, time.Minute), 1, "no task is dropped")
			}
			require.EqualValues(f, 20, f.endOf(op).GetChanged())
			f.addSome("to", 9)
			require.EqualValues(f, 5, f.settledLength("to", partitions))
		})
	}
}
