package matching_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/fieldmaskpb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/queuerow"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

// ---- loading ----------------------------------------------------------------

func TestCounts_a_client_that_is_too_far_off_is_refused_with_the_right_ones(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	f.MakeQueue("q", 8)
	add := func(n int32, counts *v1.PartitionCounts) (*v1.PartitionAddTasksResponse, error) {
		return f.PartitionAddTasks(f.Ctx, &v1.PartitionAddTasksRequest{Header: &v1.PartitionHeader{Partition: n, Counts: counts},
			Request: &v1.AddTasksRequest{Namespace: "default", Queue: "q", Tasks: []*v1.TaskSpec{matchingtest.Spec("x")}}})
	}
	for _, c := range []struct {
		write int32
		ok    bool
	}{{8, true}, {7, true}, {9, true}, {6, true}, {12, true}, {5, false}, {13, false}, {1, false}, {2_000_000_000, false}, {0, true}, {-5, true}} {
		resp, err := add(0, &v1.PartitionCounts{Read: max(c.write, 1), Write: c.write})
		if !c.ok {
			require.Equal(t, reason.StalePartitionCounts, reason.Of(err), "write count %d", c.write)
			require.Equal(t, int32(8), queuerow.CountsFromError(err).GetWrite())
			continue
		}
		require.NoError(t, err, "write count %d", c.write)
		if c.write != 8 {
			require.EqualValues(t, 8, resp.GetCounts().GetWrite(), "the answer brings the right ones")
		} else {
			require.Nil(t, resp.GetCounts())
		}
	}
	_, err := add(8, nil)
	require.Equal(t, reason.StalePartitionCounts, reason.Of(err), "a partition that the queue does not have")
	require.False(t, f.IsLoaded("q", 8))
	for _, n := range []int32{-1, routing.MaxPartitions, 2_000_000_000} {
		_, err = add(n, nil)
		require.Equal(t, reason.InvalidPartition, reason.Of(err))
	}
}

func TestCounts_a_client_with_old_ones_tries_once_more_by_itself(t *testing.T) {
	store := matchingtest.NewStore(t, "")
	f := matchingtest.NewFixture(t, store, nil)
	f.MakeQueue("q", 16)
	f.Add("q", matchingtest.Spec("x"))
	operator := f.Queues
	newClient(f)
	added := 1
	for _, partitions := range []int32{64, 2, 16, 1, 64} {
		f.Add("q", matchingtest.Spec("x")) // so that the client knows the counts of before
		_, err := operator.UpdateQueue(f.Ctx, &v1.UpdateQueueRequest{Namespace: "default", Queue: "q", Config: &v1.QueueConfig{Partitions: partitions},
			UpdateMask: &fieldmaskpb.FieldMask{Paths: []string{"partitions"}}})
		require.NoError(t, err)
		for range 4 {
			f.Add("q", matchingtest.Spec("x"))
		}
		added += 5
	}
	got := 0
	for got < added {
		got += len(f.Poll("q", 100, 10*time.Second, 0))
	}
}

func TestCounts_fewer_partitions_are_added_to_at_once_and_polled_until_they_are_empty(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), func(o *matching.Options) { o.IdleTime = 100 * time.Millisecond })
	f.MakeQueue("q", 6)
	for n := range int32(6) {
		f.AddTo("q", n, matchingtest.Spec(fmt.Sprint(n)))
	}
	resp, err := f.UpdateQueue(f.Ctx, &v1.UpdateQueueRequest{Namespace: "default", Queue: "q", Config: &v1.QueueConfig{Partitions: 2},
		UpdateMask: &fieldmaskpb.FieldMask{Paths: []string{"partitions"}}})
	require.NoError(t, err)
	require.EqualValues(t, 2, resp.GetQueue().GetWritePartitions())
	require.EqualValues(t, 6, resp.GetQueue().GetReadPartitions())
	_, err = f.PartitionAddTasks(f.Ctx, &v1.PartitionAddTasksRequest{Header: &v1.PartitionHeader{Partition: 5},
		Request: &v1.AddTasksRequest{Namespace: "default", Queue: "q", Tasks: []*v1.TaskSpec{matchingtest.Spec("x")}}})
	require.Equal(t, reason.StalePartitionCounts, reason.Of(err))

	got := map[string]bool{}
	for len(got) < 6 {
		for _, task := range f.Poll("q", 1, 10*time.Second, 0) {
			got[string(task.GetPayload())] = true
			f.Complete("q", task)
		}
	}
	await.True(t, "the empty partitions go", func() bool {
		f.Poll("q", 1, 0, 0) // the queue is in use
		return f.Describe("q").GetQueue().GetReadPartitions() == 2
	})
	require.Len(t, f.Describe("q").GetPartitions(), 2)
}

func TestCounts_of_a_queue_are_within_the_limits(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	for _, n := range []int32{-1, routing.MaxPartitions + 1} {
		_, err := f.CreateQueue(f.Ctx, &v1.CreateQueueRequest{Namespace: "default", Queue: "q", Config: &v1.QueueConfig{Partitions: n}})
		require.Equal(t, reason.InvalidPartition, reason.Of(err))
	}
	f.MakeQueue("q", routing.MaxPartitions)
	s := matchingtest.Spec("x")
	f.Add("q", s)
	require.Equal(t, s.GetId(), f.Get("q", s.GetId()).GetId())
}

// ---- forwarded calls --------------------------------------------------------

func TestForwarded_calls_that_are_not_from_a_neighbour_are_refused(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	f.MakeQueue("q", 45)
	for _, c := range []struct {
		name           string
		target, source int32
		direction      v1.Forward
	}{
		{"a root forwards to nobody", 0, 0, v1.Forward_FORWARD_TO_PARENT},
		{"a grandchild", 0, 21, v1.Forward_FORWARD_TO_PARENT},
		{"a sibling", 2, 1, v1.Forward_FORWARD_TO_PARENT},
		{"a parent that forwards", 1, 0, v1.Forward_FORWARD_TO_PARENT},
		{"a source that cannot be", 0, -1, v1.Forward_FORWARD_TO_PARENT},
		{"another that cannot be", 0, 1 << 30, v1.Forward_FORWARD_TO_PARENT},
		{"a root is not polled by a parent", 0, 0, v1.Forward_FORWARD_TO_CHILD},
		{"nor a child by its child", 0, 1, v1.Forward_FORWARD_TO_CHILD},
		{"a direction that is none", 0, 1, v1.Forward(77)},
	} {
		h := &v1.PartitionHeader{Partition: c.target, Forward: c.direction, Source: c.source}
		_, err := f.PartitionPollTasks(f.Ctx, &v1.PartitionPollTasksRequest{Header: h, Request: matchingtest.PollRequest("q", 1, time.Second)})
		require.Equal(t, reason.InvalidForward, reason.Of(err), c.name)
		_, err = f.PartitionCall(f.Ctx, &v1.PartitionCallRequest{Header: h, Request: matchingtest.CallRequest("q", "x", time.Second)})
		require.Equal(t, reason.InvalidForward, reason.Of(err), c.name)
	}
	for _, source := range []int32{0, 21, -1, 1 << 30} {
		_, err := f.OfferTasks(f.Ctx, &v1.OfferTasksRequest{Namespace: "default", Queue: "q", Partition: 0, Source: source, Hold: durationpb.New(time.Second)})
		require.Equal(t, reason.InvalidForward, reason.Of(err), "offer of %d", source)
	}
}

func TestForwarded_tasks_reach_a_poll_at_any_partition_of_a_deep_tree(t *testing.T) {
	for _, far := range []bool{false, true} {
		r, fs := matchingtest.NewCluster(t, 2, func(id routing.Partition) int { return int(id.Number) % 2 }, nil)
		r.Far = far
		f := fs[0]
		f.MakeQueue("q", 64)
		for i := range int32(6) {
			from, to := i*10+3, 63-i*10
			ctx, cancel := context.WithCancel(f.Ctx)
			got := make(chan string, 1)
			go func() {
				resp, err := fs[to%2].PartitionPollTasks(ctx, &v1.PartitionPollTasksRequest{Header: &v1.PartitionHeader{Partition: to}, Request: matchingtest.PollRequest("q", 1, 30*time.Second)})
				if err != nil || len(resp.GetResponse().GetTasks()) != 1 {
					t.Errorf("poll at %d: %v, %v", to, resp, err)
					got <- ""
					return
				}
				got <- resp.GetResponse().GetTasks()[0].GetId()
			}()
			s := matchingtest.Spec("x")
			fs[from%2].AddTo("q", from, s)
			require.Equal(t, s.GetId(), <-got, "from partition %d to a poll at %d", from, to)
			cancel()
		}
	}
}

// ---- polls ------------------------------------------------------------------

func TestPoll_that_does_not_wait_finds_a_task_in_any_partition(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), func(o *matching.Options) { o.NoForceLoad = true })
	f.MakeQueue("q", 16)
	for n := range int32(16) {
		f.AddTo("q", n, matchingtest.Spec("x"))
		require.Len(t, f.Poll("q", 1, 0, 0), 1)
	}
	require.Empty(t, f.Poll("q", 1, 0, 0))
}

func TestPoll_is_cancelled_by_its_id_also_when_it_was_forwarded(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	f.MakeQueue("q", 22)
	for _, n := range []int32{0, 3, 21} {
		ended := make(chan *v1.PartitionPollTasksResponse, 1)
		go func() {
			resp, err := f.PartitionPollTasks(f.Ctx, &v1.PartitionPollTasksRequest{Header: &v1.PartitionHeader{Partition: n}, PollId: "mine", Request: matchingtest.PollRequest("q", 1, 50*time.Second)})
			if err != nil {
				t.Error(err)
			}
			ended <- resp
		}()
		await.True(t, "it waits at the root", func() bool {
			o := f.Present(routing.Root("default", "q"))
			return o != nil && o.Status.Waiting.Load() == 1
		})
		resp, err := f.CancelPoll(f.Ctx, &v1.CancelPollRequest{Namespace: "default", Queue: "q", Partition: n, PollId: "mine"})
		require.NoError(t, err)
		require.True(t, resp.GetFound())
		require.Empty(t, (<-ended).GetResponse().GetTasks())
		await.True(t, "it has left the root", func() bool { return f.Present(routing.Root("default", "q")).Status.Waiting.Load() == 0 })
	}
}

func TestPoll_whose_cancellation_came_first_ends_at_once(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	f.MakeQueue("q", 1)
	resp, err := f.CancelPoll(f.Ctx, &v1.CancelPollRequest{PollId: "early"})
	require.NoError(t, err, "an id that nobody knows is no error")
	require.False(t, resp.GetFound())
	polled, err := f.PartitionPollTasks(f.Ctx, &v1.PartitionPollTasksRequest{PollId: "early", Request: matchingtest.PollRequest("q", 1, 50*time.Second)})
	require.NoError(t, err)
	require.Empty(t, polled.GetResponse().GetTasks())
}

func TestPoll_of_a_worker_is_cancelled_in_all_partitions_and_refused_for_a_while(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	f.MakeQueue("q", 4)
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			resp, err := f.PollTasks(f.Ctx, matchingtest.PollRequest("q", 1, 50*time.Second))
			if err != nil || len(resp.GetTasks()) > 0 {
				t.Errorf("poll: %v, %v", resp, err)
			}
		})
	}
	other := make(chan []*v1.LeasedTask, 1)
	go func() {
		req := matchingtest.PollRequest("q", 1, 50*time.Second)
		req.Identity = "other"
		resp, err := f.PollTasks(f.Ctx, req)
		if err != nil {
			t.Error(err)
		}
		other <- resp.GetTasks()
	}()
	await.True(t, "all wait", func() bool {
		n := int32(0)
		for _, p := range f.Describe("q").GetPollers() {
			n += p.GetWaiting()
		}
		return n == 9
	})
	for range 2 {
		wg.Go(func() {
			resp, err := f.PollCalls(f.Ctx, &v1.PollCallsRequest{Namespace: "default", Queue: "q", Identity: "test", Wait: durationpb.New(50 * time.Second)})
			if err != nil || len(resp.GetCalls()) > 0 {
				t.Errorf("poll for calls: %v, %v", resp, err)
			}
		})
	}
	wg.Go(func() {
		resp, err := f.PollTasks(f.Ctx, matchingtest.StickyPoll("q", "mine", 50*time.Second))
		if err != nil || len(resp.GetTasks()) > 0 {
			t.Errorf("sticky poll: %v, %v", resp, err)
		}
	})
	await.True(t, "the sticky poll and those for calls wait", func() bool {
		o := f.Present(routing.Partition{Namespace: "default", Queue: "q", Sticky: "mine"})
		return o != nil && o.Status.Waiting.Load() == 1 && f.Stats().Polls == 2
	})
	resp, err := f.EndWorkerPolls(f.Ctx, &v1.EndWorkerPollsRequest{Namespace: "default", Queue: "q", Identity: "test"})
	require.NoError(t, err)
	require.EqualValues(t, 11, resp.GetEnded())
	wg.Wait()
	_, err = f.PollTasks(f.Ctx, matchingtest.PollRequest("q", 1, time.Second))
	require.Equal(t, reason.WorkerCancelled, reason.Of(err))
	f.Add("q", matchingtest.Spec("x"))
	require.Len(t, <-other, 1, "the polls of others go on")
}

func TestPoll_counts_once_in_the_history_wherever_it_was_forwarded_to(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	f.MakeQueue("q", 4)
	ctx, cancel := context.WithCancel(f.Ctx)
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() { _, _ = f.PollTasks(ctx, matchingtest.PollRequest("q", 1, 50*time.Second)) })
	}
	await.True(t, "one poller with four polls", func() bool {
		p := f.Describe("q").GetPollers()
		return len(p) == 1 && p[0].GetWaiting() == 4
	})
	cancel()
	wg.Wait()
	await.True(t, "it is remembered without polls", func() bool {
		p := f.Describe("q").GetPollers()
		return len(p) == 1 && p[0].GetWaiting() == 0 && p[0].GetIdentity() == "test"
	})
}

// ---- the whole queue --------------------------------------------------------

func TestQueue_calls_reach_all_its_partitions(t *testing.T) {
	_, fs := matchingtest.NewCluster(t, 3, func(id routing.Partition) int { return int(id.Number) % 3 }, nil)
	f := fs[1]
	f.MakeQueue("q", 5)
	var ids []string
	for n := range int32(5) {
		for i := range 4 {
			s := matchingtest.Spec(fmt.Sprint(i))
			s.MaxAttempts = 1
			fs[n%3].AddTo("q", n, s)
			ids = append(ids, s.GetId())
		}
	}
	require.Equal(t, partition.StateCounts{Ready: 20}, countsOf(f.Describe("q").GetCounts()))
	require.Equal(t, "2", string(f.Get("q", ids[18]).GetPayload()), "a task by its id, wherever it is")
	_, err := f.GetTask(f.Ctx, &v1.GetTaskRequest{Namespace: "default", Queue: "q", Id: matchingtest.Spec("").GetId()})
	require.Equal(t, reason.TaskNotFound, reason.Of(err))
	cancelled, err := f.CancelTask(f.Ctx, &v1.CancelTaskRequest{Namespace: "default", Queue: "q", Id: ids[11]})
	require.NoError(t, err)
	require.Equal(t, v1.TaskState_TASK_STATE_READY, cancelled.GetState())

	_, err = f.PauseQueue(f.Ctx, &v1.PauseQueueRequest{Namespace: "default", Queue: "q"})
	require.NoError(t, err)
	require.Empty(t, f.Poll("q", 100, 0, 0))
	_, err = f.ResumeQueue(f.Ctx, &v1.ResumeQueueRequest{Namespace: "default", Queue: "q"})
	require.NoError(t, err)

	var failures []*v1.FailTasksRequest_Failure
	for len(failures) < 19 {
		for _, task := range f.Poll("q", 100, 10*time.Second, time.Minute) {
			failures = append(failures, &v1.FailTasksRequest_Failure{LeaseToken: task.GetLeaseToken(), Error: "no"})
		}
	}
	failed, err := f.FailTasks(f.Ctx, &v1.FailTasksRequest{Namespace: "default", Queue: "q", Failures: failures})
	require.NoError(t, err)
	for _, r := range failed.GetResults() {
		require.Equal(t, v1.TaskState_TASK_STATE_DEAD, r.GetState())
	}

	dead := map[string]bool{}
	for token := ""; ; {
		resp, err := f.ListDeadTasks(f.Ctx, &v1.ListDeadTasksRequest{Namespace: "default", Queue: "q", PageSize: 3, PageToken: token})
		require.NoError(t, err)
		require.LessOrEqual(t, len(resp.GetTasks()), 3)
		for _, task := range resp.GetTasks() {
			require.False(t, dead[task.GetId()])
			dead[task.GetId()] = true
		}
		if token = resp.GetNextPageToken(); token == "" {
			break
		}
	}
	require.Len(t, dead, 19)
	redriven, err := f.RedriveDeadTasks(f.Ctx, &v1.RedriveDeadTasksRequest{Namespace: "default", Queue: "q", Ids: []string{ids[0], ids[19]}})
	require.NoError(t, err)
	require.EqualValues(t, 2, redriven.GetRedriven())
	redriven, err = f.RedriveDeadTasks(f.Ctx, &v1.RedriveDeadTasksRequest{Namespace: "default", Queue: "q", All: true, Limit: 10})
	require.NoError(t, err)
	require.EqualValues(t, 10, redriven.GetRedriven())
	purged, err := f.PurgeQueue(f.Ctx, &v1.PurgeQueueRequest{Namespace: "default", Queue: "q"})
	require.NoError(t, err)
	require.EqualValues(t, 12, purged.GetPurged())

	_, err = f.DeleteQueue(f.Ctx, &v1.DeleteQueueRequest{Namespace: "default", Queue: "q"})
	require.Equal(t, reason.QueueNotEmpty, reason.Of(err))
	_, err = f.DeleteQueue(f.Ctx, &v1.DeleteQueueRequest{Namespace: "default", Queue: "q", Force: true})
	require.NoError(t, err)
	f.MakeQueue("q", 5)
	require.Equal(t, partition.StateCounts{}, countsOf(f.Describe("q").GetCounts()), "nothing is left in any partition")
}

func TestAdd_of_a_batch_keeps_the_order_of_its_results_and_recognises_what_is_there(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	f.MakeQueue("q", 8)
	var tasks []*v1.TaskSpec
	for range 50 {
		tasks = append(tasks, matchingtest.Spec("x"))
	}
	f.Add("q", tasks[10:20]...)
	for i, r := range f.Add("q", tasks...) {
		require.Equal(t, tasks[i].GetId(), r.GetId())
		require.Equal(t, i >= 10 && i < 20, r.GetAlreadyAdded())
	}
}
