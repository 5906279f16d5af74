package matching

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/fieldmaskpb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/homes"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/queuerow"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

func (f *fixture) setPartitionCount(queue string, n int32) {
	f.Helper()
	_, err := f.UpdateQueue(f.ctx, &v1.UpdateQueueRequest{Namespace: "default", Queue: queue,
		Config: &v1.QueueConfig{Partitions: n}, UpdateMask: &fieldmaskpb.FieldMask{Paths: []string{"partitions"}}})
	require.NoError(f, err)
}

// addAgain adds tasks again, each in a call of its own and all in one, and says how many
// were not recognised.
func (f *fixture) addAgain(queue string, tasks []*v1.TaskSpec) (missed int) {
	f.Helper()
	for _, t := range tasks[:len(tasks)/2] {
		if !f.add(queue, t)[0].GetAlreadyAdded() {
			missed++
		}
	}
	for i, r := range f.add(queue, append(tasks, spec("new"))...) {
		if r.GetAlreadyAdded() != (i < len(tasks)) {
			missed++
		}
	}
	return missed
}

func someTasks(n int, v7 bool) (tasks []*v1.TaskSpec) {
	for range n {
		t := spec("x")
		if !v7 {
			t.Id = uuid.NewString()
		}
		tasks = append(tasks, t)
	}
	return tasks
}

func TestRepeatedAdd_is_recognised_after_the_number_of_partitions_has_changed(t *testing.T) {
	for _, v7 := range []bool{true, false} {
		f := newFixture(t, newStore(t, ""), nil)
		f.makeQueue("q", 4)
		tasks := someTasks(40, v7)
		f.add("q", tasks...)
		done := f.poll("q", 10, time.Second, 0) // some have ended meanwhile
		f.complete("q", done...)
		f.setPartitionCount("q", 7)
		require.Zero(t, f.addAgain("q", tasks), "more partitions")
		f.setPartitionCount("q", 3)
		require.Zero(t, f.addAgain("q", tasks), "fewer partitions, two changes later")
		f.unloadAll("q", 7)
		require.Zero(t, f.addAgain("q", tasks), "after a restart of the partitions")
	}
}

func TestRepeatedAdd_is_recognised_while_managed_scaling_changes_the_number(t *testing.T) {
	f := newFixture(t, newStore(t, ""), quickScaling)
	f.makeQueue("q", 2)
	tasks := someTasks(40, true)
	f.add("q", tasks...)
	f.setScaling("q", &v1.QueueScaling{Mode: v1.QueueScaling_MODE_ON, FixedPartitions: 9})
	await.True(t, "9 partitions", func() bool { return f.hasPartitions("q", 9, true) })
	require.Zero(t, f.addAgain("q", tasks))
	f.setScaling("q", &v1.QueueScaling{Mode: v1.QueueScaling_MODE_OFF})
	f.purge("q")
	await.True(t, "2 partitions, as configured", func() bool { return f.hasPartitions("q", 2, false) })
}

func TestRepeatedAdd_is_recognised_where_tasks_go_by_room(t *testing.T) {
	f := newFixture(t, newStore(t, ""), quickScaling)
	f.makeQueue("q", 8)
	f.setScaling("q", &v1.QueueScaling{Mode: v1.QueueScaling_MODE_ON, FixedPartitions: 8, BacklogCap: 64})
	f.describe("q")
	await.True(t, "the counts are managed", func() bool { return f.hasPartitions("q", 8, true) })
	tasks := append(someTasks(20, true), someTasks(20, false)...)
	f.add("q", tasks...)
	f.addTo("q", 0, someTasks(200, true)...)
	await.True(t, "the root is known to be full", func() bool {
		backlog := f.Present(routing.Root("default", "q")).Counts().GetBacklog()
		return len(backlog) > 0 && backlog[0] > 2
	})
	full := f.describe("q").GetPartitions()[0].GetCounts().GetReady()
	require.Zero(t, f.addAgain("q", tasks))
	f.add("q", someTasks(80, true)...)
	require.Equal(t, full, f.describe("q").GetPartitions()[0].GetCounts().GetReady(), "new tasks go where there is room")
}

func TestRepeatedAdd_is_recognised_whatever_the_clock_of_its_producer_says(t *testing.T) {
	f := newFixture(t, newStore(t, ""), nil)
	f.makeQueue("q", 2)
	tasks := someTasks(40, true)
	for _, task := range tasks {
		task.Id = "03" + task.GetId()[2:] // decades ahead
	}
	f.add("q", tasks...)
	f.setPartitionCount("q", 5)
	require.Zero(t, f.addAgain("q", tasks))
}

func TestRepeatedAdd_is_recognised_while_the_first_is_under_way_and_partitions_change(t *testing.T) {
	_, fs := newCluster(t, 3, func(id routing.Partition) int { return int(id.Number) % 3 }, nil)
	fs[0].makeQueue("q", 2)
	const rounds, each = 20, 20
	var taken atomic.Int64
	for round := range rounds {
		tasks := someTasks(each, round%2 == 0)
		var wg sync.WaitGroup
		for _, f := range fs {
			wg.Go(func() {
				for _, r := range f.add("q", tasks...) {
					if !r.GetAlreadyAdded() {
						taken.Add(1)
					}
				}
			})
		}
		fs[0].setPartitionCount("q", int32(2+(round*3+1)%7))
		wg.Wait()
	}
	require.EqualValues(t, rounds*each, fs[0].describe("q").GetCounts().GetReady())
	require.EqualValues(t, rounds*each, taken.Load())
}

func TestRepeatedAdd_is_recognised_by_a_node_that_has_missed_the_change(t *testing.T) {
	// Both believe that they own all partitions, and tell each other nothing.
	store := newStore(t, "")
	old, fresh := newFixture(t, store, nil), newFixture(t, store, nil)
	old.makeQueue("q", 2)
	old.add("q", someTasks(40, true)...)
	fresh.setPartitionCount("q", 8)
	var tasks []*v1.TaskSpec
	for _, task := range someTasks(40, true) {
		if routing.NewPlacement(8, nil, 0).Home(routing.TaskID(uuid.MustParse(task.GetId()))) >= 2 {
			tasks = append(tasks, task)
		}
	}
	fresh.add("q", tasks...)
	old.add("q", tasks...)
	require.EqualValues(t, 40+len(tasks), fresh.describe("q").GetCounts().GetReady())
}

func TestPartition_refuses_an_add_that_a_confirmation_has_overtaken(t *testing.T) {
	f := newFixture(t, newStore(t, ""), nil)
	f.add("q", spec("x"))
	o := f.Present(routing.Root("default", "q"))
	version := func() int64 {
		row, err := f.GetRow(f.ctx, "default", "q")
		require.NoError(t, err)
		return queuerow.PlacementVersion(row)
	}
	late := &partition.Add{Placement: version()}
	f.setPartitionCount("q", 2)
	_, err := f.Confirm(f.ctx, o.ID(), version())
	require.NoError(t, err)
	require.ErrorIs(t, o.Do(f.ctx, late), partition.ErrOldPlacement)
}

func TestFormerHomes_are_asked_only_while_they_may_have_an_id(t *testing.T) {
	f := newFixture(t, newStore(t, ""), nil)
	f.makeQueue("q", 1)
	tasks := someTasks(60, true)
	f.add("q", tasks...)
	f.setPartitionCount("q", 2)
	f.add("q", tasks...)
	root := routing.Root("default", "q")
	asks := func(task *v1.TaskSpec, after int64) bool {
		items := []partition.AddItem{{ID: routing.TaskID(uuid.MustParse(task.GetId()))}}
		return homes.WhomToAsk(f.Present(root.Sibling(1)), items, f.Now()+after) != nil
	}
	require.False(t, asks(spec("x"), 0), "it is above all that the former home has")
	require.True(t, asks(tasks[0], rows.DedupWindow), "some partition may still go by the old placement")
	require.NoError(t, f.EndPastPlacements(f.ctx, root))
	require.True(t, asks(tasks[0], 0))
	require.False(t, asks(tasks[0], rows.DedupWindow))
}

func TestRepeatedAdd_is_recognised_after_more_changes_than_a_row_lists(t *testing.T) {
	f := newFixture(t, newStore(t, ""), nil)
	f.makeQueue("q", 100)
	tasks := someTasks(6, true)
	f.add("q", tasks...)
	row, err := f.ChangeRow(f.ctx, "default", "q", func(q *v1.StoredQueue) error {
		for n := int32(70); n > 0; n-- {
			queuerow.SetPlacement(q, n, nil, 0, f.Now())
		}
		return nil
	})
	require.NoError(t, err)
	require.LessOrEqual(t, len(row.GetPastPartitions()), 64)
	require.Zero(t, f.addAgain("q", tasks))
}

// The ids of ended tasks outlive the partition that had them, for as long as they are needed.
func TestRepeatedAdd_isRecognised_afterItsPartitionIsGone(t *testing.T) {
	f := newFixture(t, newStore(t, ""), quickScaling)
	f.makeQueue("q", 4)
	f.setScaling("q", &v1.QueueScaling{Mode: v1.QueueScaling_MODE_ON, FixedPartitions: 4})
	f.describe("q") // loads the root
	await.True(t, "managed", func() bool { return f.hasPartitions("q", 4, true) })
	tasks := someTasks(40, true)
	f.add("q", tasks...)
	for n := 0; n < len(tasks); {
		got := f.poll("q", 40, time.Second, 0)
		f.complete("q", got...)
		n += len(got)
	}
	f.setScaling("q", &v1.QueueScaling{Mode: v1.QueueScaling_MODE_ON, FixedPartitions: 1})
	await.True(t, "one partition", func() bool { return f.hasPartitions("q", 1, true) })
	for _, s := range tasks {
		require.True(t, f.add("q", s)[0].GetAlreadyAdded())
	}
	f.dropLeft(f.ctx, routing.Root("default", "q"), f.Now()+rows.DedupWindow)
	for n := int32(1); n < 4; n++ {
		_, ok, err := f.StoredMeta(f.ctx, routing.Root("default", "q").Sibling(n))
		require.NoError(t, err)
		require.False(t, ok, "nothing is left in the end")
	}
	row, err := f.GetRow(f.ctx, "default", "q")
	require.NoError(t, err)
	require.Zero(t, row.GetLeftPartitions())
}

func TestQueue_with_fewer_partitions_still_says_how_tasks_ended_in_the_others(t *testing.T) {
	f := newFixture(t, newStore(t, ""), func(o *Options) { o.IdleTime = 20 * time.Millisecond })
	f.makeQueue("q", 8)
	var done, cancelled []*v1.TaskSpec
	for range 10 {
		done, cancelled = append(done, spec("x")), append(cancelled, spec("y"))
	}
	f.add("q", cancelled...)
	for _, s := range cancelled {
		_, err := f.CancelTask(f.ctx, &v1.CancelTaskRequest{Namespace: "default", Queue: "q", Id: s.GetId()})
		require.NoError(t, err)
	}
	f.add("q", done...)
	var leases []*v1.LeasedTask
	for len(leases) < len(done) {
		leases = append(leases, f.poll("q", 10, 0, 0)...)
	}
	f.complete("q", leases...)
	_, err := f.UpdateQueue(f.ctx, &v1.UpdateQueueRequest{Namespace: "default", Queue: "q", Config: &v1.QueueConfig{Partitions: 1}})
	require.NoError(t, err)
	await.True(t, "the other partitions are given up", func() bool { return f.describe("q").GetQueue().GetReadPartitions() == 1 })
	for i := range done {
		require.Equal(t, v1.TaskState_TASK_STATE_COMPLETED, f.get("q", done[i].GetId()).GetState())
		require.Equal(t, v1.TaskState_TASK_STATE_CANCELLED, f.get("q", cancelled[i].GetId()).GetState())
		_, err := f.CancelTask(f.ctx, &v1.CancelTaskRequest{Namespace: "default", Queue: "q", Id: cancelled[i].GetId()})
		require.Equal(t, reason.TaskCancelled, reason.Of(err))
		// A call that meets a partition on its way out is repeated, and then cannot tell whose completion it has found.
		var answer string
		await.True(t, "the answer is definite", func() bool {
			answer = f.complete("q", leases[i])[0]
			return answer != reason.OutcomeUnknown
		})
		require.Equal(t, reason.TaskAlreadyCompleted, answer)
	}
}

// lagging leads to an engine whose partition 1 refuses its first add, as if it had not heard of new counts.
type lagging struct {
	*Engine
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
	f := newFixture(t, newStore(t, ""), func(o *Options) { o.Peers = peers })
	peers.Engine = f.Engine
	f.makeQueue("q", 3)
	// The root stores a third of them, and passes a third on to each of the others.
	resp, err := f.PartitionAddTasks(f.ctx, &v1.PartitionAddTasksRequest{
		Header:  &v1.PartitionHeader{Counts: &v1.PartitionCounts{Read: 3, Write: 3}},
		Request: &v1.AddTasksRequest{Namespace: "default", Queue: "q", Tasks: someTasks(100, false)},
	})
	require.NoError(t, err)
	require.True(t, peers.refused.Load())
	for _, r := range resp.GetResponse().GetResults() {
		require.False(t, r.GetAlreadyAdded())
	}
	require.EqualValues(t, 100, f.describe("q").GetCounts().GetReady())
}
