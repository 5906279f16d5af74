package homes_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/homes"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/queuerow"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

func TestRepeatedAdd_is_recognised_after_the_number_of_partitions_has_changed(t *testing.T) {
	for _, v7 := range []bool{true, false} {
		f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
		f.MakeQueue("q", 4)
		tasks := matchingtest.SomeTasks(40, v7)
		f.Add("q", tasks...)
		done := f.Poll("q", 10, time.Second, 0) // some have ended meanwhile
		f.Complete("q", done...)
		f.SetPartitionCount("q", 7)
		require.Zero(t, f.AddAgain("q", tasks), "more partitions")
		f.SetPartitionCount("q", 3)
		require.Zero(t, f.AddAgain("q", tasks), "fewer partitions, two changes later")
		f.UnloadAll("q", 7)
		require.Zero(t, f.AddAgain("q", tasks), "after a restart of the partitions")
	}
}

func TestRepeatedAdd_is_recognised_while_managed_scaling_changes_the_number(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), matchingtest.QuickScaling)
	f.MakeQueue("q", 2)
	tasks := matchingtest.SomeTasks(40, true)
	f.Add("q", tasks...)
	f.SetScaling("q", &v1.QueueScaling{Mode: v1.QueueScaling_MODE_ON, FixedPartitions: 9})
	await.True(t, "9 partitions", func() bool { return f.HasPartitions("q", 9, true) })
	require.Zero(t, f.AddAgain("q", tasks))
	f.SetScaling("q", &v1.QueueScaling{Mode: v1.QueueScaling_MODE_OFF})
	f.Purge("q")
	await.True(t, "2 partitions, as configured", func() bool { return f.HasPartitions("q", 2, false) })
}

func TestRepeatedAdd_is_recognised_where_tasks_go_by_room(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), matchingtest.QuickScaling)
	f.MakeQueue("q", 8)
	f.SetScaling("q", &v1.QueueScaling{Mode: v1.QueueScaling_MODE_ON, FixedPartitions: 8, BacklogCap: 64})
	f.Describe("q")
	await.True(t, "the counts are managed", func() bool { return f.HasPartitions("q", 8, true) })
	tasks := append(matchingtest.SomeTasks(20, true), matchingtest.SomeTasks(20, false)...)
	f.Add("q", tasks...)
	f.AddTo("q", 0, matchingtest.SomeTasks(200, true)...)
	await.True(t, "the root is known to be full", func() bool {
		backlog := f.Present(routing.Root("default", "q")).Counts().GetBacklog()
		return len(backlog) > 0 && backlog[0] > 2
	})
	full := f.Describe("q").GetPartitions()[0].GetCounts().GetReady()
	require.Zero(t, f.AddAgain("q", tasks))
	f.Add("q", matchingtest.SomeTasks(80, true)...)
	require.Equal(t, full, f.Describe("q").GetPartitions()[0].GetCounts().GetReady(), "new tasks go where there is room")
}

func TestRepeatedAdd_is_recognised_whatever_the_clock_of_its_producer_says(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	f.MakeQueue("q", 2)
	tasks := matchingtest.SomeTasks(40, true)
	for _, task := range tasks {
		task.Id = "03" + task.GetId()[2:] // decades ahead
	}
	f.Add("q", tasks...)
	f.SetPartitionCount("q", 5)
	require.Zero(t, f.AddAgain("q", tasks))
}

func TestRepeatedAdd_is_recognised_while_the_first_is_under_way_and_partitions_change(t *testing.T) {
	_, fs := matchingtest.NewCluster(t, 3, func(id routing.Partition) int { return int(id.Number) % 3 }, nil)
	fs[0].MakeQueue("q", 2)
	const rounds, each = 20, 20
	var taken atomic.Int64
	for round := range rounds {
		tasks := matchingtest.SomeTasks(each, round%2 == 0)
		var wg sync.WaitGroup
		for _, f := range fs {
			wg.Go(func() {
				for _, r := range f.Add("q", tasks...) {
					if !r.GetAlreadyAdded() {
						taken.Add(1)
					}
				}
			})
		}
		fs[0].SetPartitionCount("q", int32(2+(round*3+1)%7))
		wg.Wait()
	}
	require.EqualValues(t, rounds*each, fs[0].Describe("q").GetCounts().GetReady())
	require.EqualValues(t, rounds*each, taken.Load())
}

func TestRepeatedAdd_is_recognised_by_a_node_that_has_missed_the_change(t *testing.T) {
	// Both believe that they own all partitions, and tell each other nothing.
	store := matchingtest.NewStore(t, "")
	old, fresh := matchingtest.NewFixture(t, store, nil), matchingtest.NewFixture(t, store, nil)
	old.MakeQueue("q", 2)
	old.Add("q", matchingtest.SomeTasks(40, true)...)
	fresh.SetPartitionCount("q", 8)
	var tasks []*v1.TaskSpec
	for _, task := range matchingtest.SomeTasks(40, true) {
		if routing.NewPlacement(8, nil, 0).Home(routing.TaskID(uuid.MustParse(task.GetId()))) >= 2 {
			tasks = append(tasks, task)
		}
	}
	fresh.Add("q", tasks...)
	old.Add("q", tasks...)
	require.EqualValues(t, 40+len(tasks), fresh.Describe("q").GetCounts().GetReady())
}

func TestPartition_refuses_an_add_that_a_confirmation_has_overtaken(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	f.Add("q", matchingtest.Spec("x"))
	o := f.Present(routing.Root("default", "q"))
	version := func() int64 {
		row, err := f.GetRow(f.Ctx, "default", "q")
		require.NoError(t, err)
		return queuerow.PlacementVersion(row)
	}
	late := &partition.Add{Placement: version()}
	f.SetPartitionCount("q", 2)
	_, err := f.Confirm(f.Ctx, o.ID(), version())
	require.NoError(t, err)
	require.ErrorIs(t, o.Do(f.Ctx, late), partition.ErrOldPlacement)
}

func TestFormerHomes_are_asked_only_while_they_may_have_an_id(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	f.MakeQueue("q", 1)
	tasks := matchingtest.SomeTasks(60, true)
	f.Add("q", tasks...)
	f.SetPartitionCount("q", 2)
	f.Add("q", tasks...)
	root := routing.Root("default", "q")
	asks := func(task *v1.TaskSpec, after int64) bool {
		items := []partition.AddItem{{ID: routing.TaskID(uuid.MustParse(task.GetId()))}}
		return homes.WhomToAsk(f.Present(root.Sibling(1)), items, f.Now()+after) != nil
	}
	require.False(t, asks(matchingtest.Spec("x"), 0), "it is above all that the former home has")
	require.True(t, asks(tasks[0], rows.DedupWindow), "some partition may still go by the old placement")
	require.NoError(t, f.EndPastPlacements(f.Ctx, root))
	require.True(t, asks(tasks[0], 0))
	require.False(t, asks(tasks[0], rows.DedupWindow))
}

func TestRepeatedAdd_is_recognised_after_more_changes_than_a_row_lists(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	f.MakeQueue("q", 100)
	tasks := matchingtest.SomeTasks(6, true)
	f.Add("q", tasks...)
	row, err := f.ChangeRow(f.Ctx, "default", "q", func(q *v1.StoredQueue) error {
		for n := int32(70); n > 0; n-- {
			queuerow.SetPlacement(q, n, nil, 0, f.Now())
		}
		return nil
	})
	require.NoError(t, err)
	require.LessOrEqual(t, len(row.GetPastPartitions()), 64)
	require.Zero(t, f.AddAgain("q", tasks))
}

// The ids of ended tasks outlive the partition that had them, for as long as they are needed.
func TestRepeatedAdd_isRecognised_afterItsPartitionIsGone(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), matchingtest.QuickScaling)
	f.MakeQueue("q", 4)
	f.SetScaling("q", &v1.QueueScaling{Mode: v1.QueueScaling_MODE_ON, FixedPartitions: 4})
	f.Describe("q") // loads the root
	await.True(t, "managed", func() bool { return f.HasPartitions("q", 4, true) })
	tasks := matchingtest.SomeTasks(40, true)
	f.Add("q", tasks...)
	for n := 0; n < len(tasks); {
		got := f.Poll("q", 40, time.Second, 0)
		f.Complete("q", got...)
		n += len(got)
	}
	f.SetScaling("q", &v1.QueueScaling{Mode: v1.QueueScaling_MODE_ON, FixedPartitions: 1})
	await.True(t, "one partition", func() bool { return f.HasPartitions("q", 1, true) })
	for _, s := range tasks {
		require.True(t, f.Add("q", s)[0].GetAlreadyAdded())
	}
	f.DropLeft(f.Ctx, routing.Root("default", "q"), f.Now()+rows.DedupWindow)
	for n := int32(1); n < 4; n++ {
		_, ok, err := f.StoredMeta(f.Ctx, routing.Root("default", "q").Sibling(n))
		require.NoError(t, err)
		require.False(t, ok, "nothing is left in the end")
	}
	row, err := f.GetRow(f.Ctx, "default", "q")
	require.NoError(t, err)
	require.Zero(t, row.GetLeftPartitions())
}

func TestQueue_with_fewer_partitions_still_says_how_tasks_ended_in_the_others(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), func(o *matching.Options) { o.IdleTime = 20 * time.Millisecond })
	f.MakeQueue("q", 8)
	var done, cancelled []*v1.TaskSpec
	for range 10 {
		done, cancelled = append(done, matchingtest.Spec("x")), append(cancelled, matchingtest.Spec("y"))
	}
	f.Add("q", cancelled...)
	for _, s := range cancelled {
		_, err := f.CancelTask(f.Ctx, &v1.CancelTaskRequest{Namespace: "default", Queue: "q", Id: s.GetId()})
		require.NoError(t, err)
	}
	f.Add("q", done...)
	var leases []*v1.LeasedTask
	for len(leases) < len(done) {
		leases = append(leases, f.Poll("q", 10, 0, 0)...)
	}
	f.Complete("q", leases...)
	_, err := f.UpdateQueue(f.Ctx, &v1.UpdateQueueRequest{Namespace: "default", Queue: "q", Config: &v1.QueueConfig{Partitions: 1}})
	require.NoError(t, err)
	await.True(t, "the other partitions are given up", func() bool { return f.Describe("q").GetQueue().GetReadPartitions() == 1 })
	for i := range done {
		require.Equal(t, v1.TaskState_TASK_STATE_COMPLETED, f.Get("q", done[i].GetId()).GetState())
		require.Equal(t, v1.TaskState_TASK_STATE_CANCELLED, f.Get("q", cancelled[i].GetId()).GetState())
		_, err := f.CancelTask(f.Ctx, &v1.CancelTaskRequest{Namespace: "default", Queue: "q", Id: cancelled[i].GetId()})
		require.Equal(t, reason.TaskCancelled, reason.Of(err))
		// A call that meets a partition on its way out is repeated, and then cannot tell whose completion it has found.
		var answer string
		await.True(t, "the answer is definite", func() bool {
			answer = f.Complete("q", leases[i])[0]
			return answer != reason.OutcomeUnknown
		})
		require.Equal(t, reason.TaskAlreadyCompleted, answer)
	}
}

// lagging leads to an engine whose partition 1 refuses its first add, as if it had not heard of new counts.
type lagging struct {
	*matching.Engine
	refused atomic.Bool
}

func (l *lagging) Owner(routing.Partition) (v1.MatchingServiceServer, bool, error) {
	return l, true, nil
}

func (l *lagging) PartitionAddTasks(ctx context.Context, req *v1.PartitionAddTasksRequest) (*v1.PartitionAddTasksResponse, error) {
	if req.GetHeader().GetPartition() == 1 && !l.refused.Swap(true) {
		return nil, queuerow.StaleCounts(&v1.PartitionCounts{Read: 1, Write: 1}, routing.Root("default", "q"), "has no partition 1")
	}
	return l.Engine.PartitionAddTasks(ctx, req)
}

func TestAdd_that_meets_stale_counts_halfway_does_not_call_its_own_tasks_duplicates(t *testing.T) {
	peers := &lagging{}
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), func(o *matching.Options) { o.Peers = peers })
	peers.Engine = f.Engine
	f.MakeQueue("q", 3)
	// The root stores a third of them, and passes a third on to each of the others.
	resp, err := f.PartitionAddTasks(f.Ctx, &v1.PartitionAddTasksRequest{
		Header:  &v1.PartitionHeader{Counts: &v1.PartitionCounts{Read: 3, Write: 3}},
		Request: &v1.AddTasksRequest{Namespace: "default", Queue: "q", Tasks: matchingtest.SomeTasks(100, false)},
	})
	require.NoError(t, err)
	require.True(t, peers.refused.Load())
	for _, r := range resp.GetResponse().GetResults() {
		require.False(t, r.GetAlreadyAdded())
	}
	require.EqualValues(t, 100, f.Describe("q").GetCounts().GetReady())
}
