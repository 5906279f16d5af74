package queuelength_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

// settledLength returns the number of waiting tasks once the queue has had time to drop some.
func settledLength(f *matchingtest.Fixture, queue string, partitions int32) (n int64) {
	time.Sleep(5 * time.Second)
	for p := range partitions {
		m, _, err := f.StoredMeta(f.Ctx, routing.Root("default", queue).Sibling(p))
		require.NoError(f, err)
		n += m.Counts.Waiting()
	}
	return n
}

func requireNotDropped(f *matchingtest.Fixture, ids ...string) {
	for _, id := range ids {
		require.NotEqual(f, v1.TaskState_TASK_STATE_CANCELLED, f.Get("q", id).GetState())
	}
}

func TestDropOldest_sparesRedrivenTasks(t *testing.T) {
	for _, partitions := range []int32{1, 4} {
		matchingtest.ToExplain(t, &v1.QueueConfig{Partitions: partitions, MaxLength: 10, DropOldest: true}, func(f *matchingtest.Fixture) {
			ids := f.Kill("q", 8)
			f.AddSome("q", 10)
			_, err := f.Redrive(&v1.RedriveDeadTasksRequest{Ids: ids[:3]})
			require.NoError(f, err)
			require.EqualValues(f, 5, f.EndOf(f.StartUpdate(&matchingtest.TaskUpdate{Action: v1.TaskAction_TASK_ACTION_REDRIVE, All: true})).GetChanged())
			require.EqualValues(f, 18, settledLength(f, "q", partitions))

			f.UnloadAll("q", partitions)
			f.AddSome("q", 25)
			require.EqualValues(f, 18, settledLength(f, "q", partitions), "each add displaces one task")
			requireNotDropped(f, ids...)

			_, err = f.CancelTask(f.Ctx, &v1.CancelTaskRequest{Namespace: "default", Queue: "q", Id: ids[0]})
			require.NoError(f, err)
			f.AddSome("q", 1)
			require.EqualValues(f, 17, settledLength(f, "q", partitions))

			for left := 17; left > 0; left-- {
				require.Len(f, f.Poll("q", 1, time.Hour, time.Minute), 1)
			}
			f.AddSome("q", 25)
			require.EqualValues(f, 10, settledLength(f, "q", partitions))
		})
	}
}

func TestDropOldest_releasesAWholeGroupIntoAFullQueue(t *testing.T) {
	matchingtest.ToExplain(t, &v1.QueueConfig{Partitions: 1, Ordered: true, MaxLength: 4, DropOldest: true}, func(f *matchingtest.Fixture) {
		inGroup := func(_ int, s *v1.TaskSpec) { s.Key = "k" }
		first := f.AddSpecs(3, inGroup)
		req := matchingtest.PollRequest("q", 3, time.Second)
		req.MaxTasksPerKey = 3
		run, err := f.PollTasks(f.Ctx, req)
		require.NoError(f, err)
		require.Len(f, run.GetTasks(), 3)
		f.AddSpecs(4, inGroup)

		require.EqualValues(f, 3, f.EndOf(f.StartUpdate(&matchingtest.TaskUpdate{Action: matchingtest.DoRelease, All: true})).GetChanged())
		require.EqualValues(f, 7, settledLength(f, "q", 1))
		for _, want := range append(first, f.AddSpecs(4, inGroup)...) {
			got := f.Poll("q", 1, time.Minute, time.Second)
			require.Equal(f, want.GetId(), got[0].GetId())
			f.Complete("q", got...)
		}
	})
}

func TestDropOldest_stillBoundsTasksThatAreOlderThanARedrivenOne(t *testing.T) {
	matchingtest.ToExplain(t, &v1.QueueConfig{Partitions: 1, MaxLength: 5, DropOldest: true}, func(f *matchingtest.Fixture) {
		f.AddSpecs(4, func(_ int, s *v1.TaskSpec) { s.Delay = durationpb.New(time.Hour) })
		ids := f.Kill("q", 1)
		_, err := f.Redrive(&v1.RedriveDeadTasksRequest{Ids: ids})
		require.NoError(f, err)
		f.Update("q", &v1.QueueConfig{MaxLength: 1}, "max_length")
		require.EqualValues(f, 2, settledLength(f, "q", 1))
		requireNotDropped(f, ids...)
	})
}

func TestDropOldest_sparesTheRetriesOfRedrivenAndMovedTasks(t *testing.T) {
	for _, partitions := range []int32{1, 4} {
		matchingtest.ToExplain(t, &v1.QueueConfig{Partitions: partitions, MaxLength: 5, DropOldest: true}, func(f *matchingtest.Fixture) {
			for range 3 {
				f.Kill("q", 4)
			}
			f.CreateWith("from", &v1.QueueConfig{})
			f.AddSome("from", 30)
			f.EndOf(f.StartUpdate(&matchingtest.TaskUpdate{Action: v1.TaskAction_TASK_ACTION_REDRIVE, All: true}))
			_, err := f.UpdateTasks(f.Ctx, &matchingtest.TaskUpdate{Namespace: "default", Queue: "from", OperationId: "move", Action: matchingtest.DoMove, ToQueue: "q", All: true})
			require.NoError(f, err)
			for completed := 0; completed < 42; time.Sleep(time.Second) {
				// While these are leased, the move fills the room that they have left.
				tasks := f.Poll("q", 5, time.Hour, time.Minute)
				require.NotEmpty(f, tasks, "only %d tasks were completed", completed)
				time.Sleep(5 * time.Second)
				for _, task := range tasks {
					if task.GetAttempt() == 1 {
						f.FailTask("q", &v1.FailTasksRequest_Failure{LeaseToken: task.GetLeaseToken(), RetryDelay: durationpb.New(time.Second)})
					} else {
						f.Complete("q", task)
						completed++
					}
				}
			}
		})
	}
}

func TestDropOldest_makesAMoveWaitForRoom(t *testing.T) {
	for _, partitions := range []int32{1, 4} {
		matchingtest.ToExplain(t, nil, func(f *matchingtest.Fixture) {
			f.CreateWith("to", &v1.QueueConfig{Partitions: partitions, MaxLength: 5, DropOldest: true})
			f.AddSome("to", 3)
			f.AddSome("q", 20)
			op := f.StartUpdate(&matchingtest.TaskUpdate{Action: v1.TaskAction_TASK_ACTION_MOVE, ToQueue: "to", All: true})
			require.Less(f, settledLength(f, "to", partitions), int64(5+partitions+5))
			for range 23 {
				require.Len(f, f.Poll("to", 1, time.Hour, time.Minute), 1, "no task is dropped")
			}
			require.EqualValues(f, 20, f.EndOf(op).GetChanged())
			f.AddSome("to", 9)
			require.EqualValues(f, 5, settledLength(f, "to", partitions))
		})
	}
}
