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
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

func TestTask_goes_from_add_to_complete(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	s := matchingtest.Spec("hello")
	s.Headers = map[string]string{"a": "b"}
	require.Equal(t, s.GetId(), f.Add("q", s)[0].GetId())
	require.Equal(t, v1.TaskState_TASK_STATE_READY, f.Get("q", s.GetId()).GetState())

	got := f.Poll("q", 10, 0, 0)
	require.Len(t, got, 1)
	require.Equal(t, s.GetId(), got[0].GetId())
	require.Equal(t, "hello", string(got[0].GetPayload()))
	require.Equal(t, map[string]string{"a": "b"}, got[0].GetHeaders())
	require.EqualValues(t, 1, got[0].GetAttempt())
	require.EqualValues(t, 25, got[0].GetMaxAttempts())
	leased := f.Get("q", s.GetId())
	require.Equal(t, v1.TaskState_TASK_STATE_LEASED, leased.GetState())
	require.Equal(t, "test", leased.GetWorkerIdentity())

	require.Equal(t, []string{""}, f.Complete("q", got[0]))
	require.Equal(t, v1.TaskState_TASK_STATE_COMPLETED, f.Get("q", s.GetId()).GetState())
	require.Equal(t, []string{reason.TaskAlreadyCompleted}, f.Complete("q", got[0]))
	require.Empty(t, f.Poll("q", 10, 0, 0))
}

func TestAdd_of_a_known_id_is_not_added_again(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	a, b := matchingtest.Spec("a"), matchingtest.Spec("b")
	r := f.Add("q", a, b, a)
	require.Equal(t, []bool{false, false, true}, []bool{r[0].GetAlreadyAdded(), r[1].GetAlreadyAdded(), r[2].GetAlreadyAdded()})
	require.True(t, f.Add("q", b)[0].GetAlreadyAdded())
	got := f.Poll("q", 10, 0, 0)
	require.Len(t, got, 2)
	f.Complete("q", got...)
	require.True(t, f.Add("q", a)[0].GetAlreadyAdded(), "a completed task is recognised too")
}

func TestPoll_that_waits_gets_a_task_with_the_add(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	got := make(chan []*v1.LeasedTask)
	go func() { got <- f.Poll("q", 5, 30*time.Second, 0) }()
	await.True(t, "the poll is waiting", func() bool { return f.DescribeIfThere("q").GetPartitions()[0].GetWaitingPolls() == 1 })
	f.Add("q", matchingtest.Spec("x"), matchingtest.Spec("y"))
	require.Len(t, <-got, 2)
	d := f.Describe("q")
	require.EqualValues(t, 2, d.GetCounts().GetLeased())
	require.EqualValues(t, 1, d.GetStats().GetSyncMatchShare())
	require.Equal(t, "test", d.GetPollers()[0].GetIdentity())
}

func TestPoll_ends_at_once_when_its_caller_goes_away(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	ctx, cancel := context.WithCancel(f.Ctx)
	done := make(chan error)
	go func() {
		_, err := f.PollTasks(ctx, &v1.PollTasksRequest{Namespace: "default", Queue: "q", MaxTasks: 1, Wait: durationpb.New(time.Minute)})
		done <- err
	}()
	await.True(t, "the poll is waiting", func() bool { return f.DescribeIfThere("q").GetPartitions()[0].GetWaitingPolls() == 1 })
	cancel()
	require.ErrorIs(t, <-done, context.Canceled)
	require.EqualValues(t, 0, f.Describe("q").GetPartitions()[0].GetWaitingPolls())
	f.Add("q", matchingtest.Spec("x"))
	require.Len(t, f.Poll("q", 1, 0, 0), 1)
}

func TestLease_that_runs_out_is_delivered_again_and_its_token_is_refused(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	f.Add("q", matchingtest.Spec("x"))
	first := f.Poll("q", 1, 0, 50*time.Millisecond)
	// The worker's waiting poll may be from before the lease ended. Then it ends empty, since a frozen worker would have
	// such polls too, and the worker polls again.
	var second []*v1.LeasedTask
	await.True(t, "the task is delivered again", func() bool { second = f.Poll("q", 1, 10*time.Second, 0); return len(second) == 1 })
	require.EqualValues(t, 2, second[0].GetAttempt())
	require.Contains(t, second[0].GetLastError(), "lease ran out")
	require.Equal(t, []string{reason.LeaseLost}, f.Complete("q", first[0]))
	require.Equal(t, []string{""}, f.Complete("q", second[0]))
}

func TestLease_is_extended_and_released(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	f.Add("q", matchingtest.Spec("x"))
	got := f.Poll("q", 1, 0, 10*time.Minute)
	resp, err := f.ExtendLeases(f.Ctx, &v1.ExtendLeasesRequest{Namespace: "default", Queue: "q",
		Extensions: []*v1.ExtendLeasesRequest_Extension{{LeaseToken: got[0].GetLeaseToken(), LeaseTime: durationpb.New(time.Hour)}}})
	require.NoError(t, err)
	require.Greater(t, time.Until(resp.GetResults()[0].GetLeaseDeadline().AsTime()), 50*time.Minute)

	rel, err := f.ReleaseTasks(f.Ctx, &v1.ReleaseTasksRequest{Namespace: "default", Queue: "q", LeaseTokens: [][]byte{got[0].GetLeaseToken()}})
	require.NoError(t, err)
	require.Nil(t, rel.GetResults()[0].GetError())
	again := f.Poll("q", 1, 10*time.Second, 0)
	require.EqualValues(t, 1, again[0].GetAttempt(), "a released attempt does not count")
	require.Equal(t, []string{reason.LeaseLost}, f.Complete("q", got[0]))
}

func TestFail_retries_with_backoff_until_the_task_is_dead(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	s := matchingtest.Spec("x")
	s.MaxAttempts = 2
	s.Retry = &v1.RetryPolicy{InitialBackoff: durationpb.New(20 * time.Millisecond)}
	f.Add("q", s)
	got := f.Poll("q", 1, 0, 0)
	r := f.FailTask("q", &v1.FailTasksRequest_Failure{LeaseToken: got[0].GetLeaseToken(), Error: "boom"})
	require.Equal(t, v1.TaskState_TASK_STATE_RETRYING, r.GetState())
	got = f.Poll("q", 1, 10*time.Second, 0)
	require.Equal(t, "boom", got[0].GetLastError())
	require.EqualValues(t, 2, got[0].GetAttempt())
	r = f.FailTask("q", &v1.FailTasksRequest_Failure{LeaseToken: got[0].GetLeaseToken(), Error: "boom again"})
	require.Equal(t, v1.TaskState_TASK_STATE_DEAD, r.GetState())
	require.Equal(t, []string{reason.TaskDead}, f.Complete("q", got[0]))

	dead, err := f.ListDeadTasks(f.Ctx, &v1.ListDeadTasksRequest{Namespace: "default", Queue: "q", PageSize: 10})
	require.NoError(t, err)
	require.Len(t, dead.GetTasks(), 1)
	require.Equal(t, "boom again", dead.GetTasks()[0].GetLastError())
	require.Equal(t, "x", string(dead.GetTasks()[0].GetPayload()))

	rd, err := f.RedriveDeadTasks(f.Ctx, &v1.RedriveDeadTasksRequest{Namespace: "default", Queue: "q", All: true})
	require.NoError(t, err)
	require.EqualValues(t, 1, rd.GetRedriven())
	got = f.Poll("q", 1, 10*time.Second, 0)
	require.EqualValues(t, 1, got[0].GetAttempt())
	require.Equal(t, []string{""}, f.Complete("q", got[0]))
}

func TestFail_not_retryable_is_dead_at_once(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	f.Add("q", matchingtest.Spec("x"))
	got := f.Poll("q", 1, 0, 0)
	r := f.FailTask("q", &v1.FailTasksRequest_Failure{LeaseToken: got[0].GetLeaseToken(), NotRetryable: true})
	require.Equal(t, v1.TaskState_TASK_STATE_DEAD, r.GetState())
	require.EqualValues(t, 1, f.Describe("q").GetCounts().GetDead())
}

func TestDelayed_task_waits_for_its_time(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	s := matchingtest.Spec("much later")
	s.RunAt = timestamppb.New(time.Now().Add(time.Hour))
	f.Add("q", s, matchingtest.Spec("now"))
	require.Equal(t, v1.TaskState_TASK_STATE_DELAYED, f.Get("q", s.GetId()).GetState())
	require.EqualValues(t, 1, f.Describe("q").GetCounts().GetDelayed())
	require.Equal(t, "now", string(f.Poll("q", 10, 0, 0)[0].GetPayload()))
	s = matchingtest.Spec("later")
	at := time.Now().Add(150 * time.Millisecond)
	s.RunAt = timestamppb.New(at)
	f.Add("q", s)
	got := f.Poll("q", 10, 10*time.Second, 0)
	require.Equal(t, "later", string(got[0].GetPayload()))
	require.False(t, time.Now().Before(at))
}

func TestTask_older_than_its_time_to_live_is_dropped(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	s := matchingtest.Spec("x")
	s.TimeToLive = durationpb.New(time.Millisecond)
	f.Add("q", s)
	over := time.Now().Add(2 * time.Millisecond)
	await.True(t, "the deadline has passed", func() bool { return time.Now().After(over) })
	require.Empty(t, f.Poll("q", 1, 0, 0))
	require.Equal(t, v1.TaskState_TASK_STATE_EXPIRED, f.Get("q", s.GetId()).GetState())
}

func TestPayloadFormat_staysWithTheTask(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	s := matchingtest.Spec("x")
	s.Payload, s.PayloadFormat = []byte("{}"), v1.PayloadFormat_PAYLOAD_FORMAT_JSON.Enum()
	f.Add("q", s)
	require.Equal(t, v1.PayloadFormat_PAYLOAD_FORMAT_JSON, f.Get("q", s.GetId()).GetPayloadFormat())
	require.Equal(t, v1.PayloadFormat_PAYLOAD_FORMAT_JSON, f.Poll("q", 1, 0, 0)[0].GetPayloadFormat())
}

func TestPoll_thatWaits_doesNotBringADeletedQueueBack(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	f.MakeQueue("q", 1)
	polled := make(chan error)
	go func() {
		_, err := f.PollTasks(f.Ctx, matchingtest.PollRequest("q", 1, time.Minute))
		polled <- err
	}()
	await.True(t, "it waits", func() bool { return f.Describe("q").GetPartitions()[0].GetWaitingPolls() == 1 })
	_, err := f.DeleteQueue(f.Ctx, &v1.DeleteQueueRequest{Namespace: "default", Queue: "q"})
	require.NoError(t, err)
	if err := <-polled; err != nil { // else it has ended empty
		require.Equal(t, reason.QueueNotFound, reason.Of(err))
	}
	_, err = f.GetRow(f.Ctx, "default", "q")
	require.Equal(t, reason.QueueNotFound, reason.Of(err))
}

func TestCancel_removes_a_task_in_every_state(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	ready, delayed, leased, dead := matchingtest.Spec("r"), matchingtest.Spec("d"), matchingtest.Spec("l"), matchingtest.Spec("x")
	delayed.RunAt = timestamppb.New(time.Now().Add(time.Hour))
	f.Add("q", dead)
	f.FailTask("q", &v1.FailTasksRequest_Failure{LeaseToken: f.Poll("q", 1, 0, 0)[0].GetLeaseToken(), NotRetryable: true})
	f.Add("q", leased)
	lease := f.Poll("q", 1, 0, 0)
	f.Add("q", ready, delayed)
	for s, want := range map[*v1.TaskSpec]v1.TaskState{
		ready: v1.TaskState_TASK_STATE_READY, delayed: v1.TaskState_TASK_STATE_DELAYED,
		leased: v1.TaskState_TASK_STATE_LEASED, dead: v1.TaskState_TASK_STATE_DEAD,
	} {
		resp, err := f.CancelTask(f.Ctx, &v1.CancelTaskRequest{Namespace: "default", Queue: "q", Id: s.GetId()})
		require.NoError(t, err)
		require.Equal(t, want, resp.GetState())
		require.Equal(t, v1.TaskState_TASK_STATE_CANCELLED, f.Get("q", s.GetId()).GetState())
		_, err = f.CancelTask(f.Ctx, &v1.CancelTaskRequest{Namespace: "default", Queue: "q", Id: s.GetId()})
		require.Equal(t, reason.TaskCancelled, reason.Of(err))
	}
	require.Equal(t, []string{reason.TaskCancelled}, f.Complete("q", lease[0]))
	require.Empty(t, f.Poll("q", 10, 0, 0))
	require.True(t, partition.StateCounts{} == countsOf(f.Describe("q").GetCounts()))
}

func countsOf(c *v1.QueueCounts) partition.StateCounts {
	return partition.StateCounts{Ready: c.GetReady(), Delayed: c.GetDelayed(), Retrying: c.GetRetrying(), Leased: c.GetLeased(), Dead: c.GetDead()}
}

func TestPurge_removes_what_waits_and_leaves_what_is_leased(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), func(o *matching.Options) { o.Limits.WindowTasks = 10 })
	f.Add("q", matchingtest.Spec("leased"))
	lease := f.Poll("q", 1, 0, 0)
	for range 25 {
		var many []*v1.TaskSpec
		for range 100 {
			many = append(many, matchingtest.Spec("x"))
		}
		many[0].RunAt = timestamppb.New(time.Now().Add(time.Hour))
		f.Add("q", many...)
	}
	resp, err := f.PurgeQueue(f.Ctx, &v1.PurgeQueueRequest{Namespace: "default", Queue: "q"})
	require.NoError(t, err)
	require.EqualValues(t, 2500, resp.GetPurged())
	require.Equal(t, partition.StateCounts{Leased: 1}, countsOf(f.Describe("q").GetCounts()))
	require.Empty(t, f.Poll("q", 10, 0, 0))
	f.Add("q", matchingtest.Spec("new"))
	require.Len(t, f.Poll("q", 10, 0, 0), 1)
	require.Equal(t, []string{""}, f.Complete("q", lease[0]))
}

func TestPause_holds_tasks_back_and_resume_lets_them_go(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	f.Add("q", matchingtest.Spec("x"))
	_, err := f.PauseQueue(f.Ctx, &v1.PauseQueueRequest{Namespace: "default", Queue: "q"})
	require.NoError(t, err)
	require.Empty(t, f.Poll("q", 1, 0, 0))
	got := make(chan []*v1.LeasedTask)
	go func() { got <- f.Poll("q", 1, 30*time.Second, 0) }()
	await.True(t, "the poll is waiting", func() bool { return f.Describe("q").GetPartitions()[0].GetWaitingPolls() == 1 })
	_, err = f.ResumeQueue(f.Ctx, &v1.ResumeQueueRequest{Namespace: "default", Queue: "q"})
	require.NoError(t, err)
	require.Len(t, <-got, 1)
}

func TestQueue_is_created_listed_updated_and_deleted(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), func(o *matching.Options) { o.AutoCreateQueues = false })
	_, err := f.AddTasks(f.Ctx, &v1.AddTasksRequest{Namespace: "default", Queue: "nope", Tasks: []*v1.TaskSpec{matchingtest.Spec("x")}})
	require.Equal(t, reason.QueueNotFound, reason.Of(err))
	for i := range 5 {
		_, err := f.CreateQueue(f.Ctx, &v1.CreateQueueRequest{Namespace: "default", Queue: fmt.Sprintf("q%d", i)})
		require.NoError(t, err)
	}
	_, err = f.CreateQueue(f.Ctx, &v1.CreateQueueRequest{Namespace: "default", Queue: "q1"})
	require.Equal(t, reason.QueueAlreadyExists, reason.Of(err))
	_, err = f.CreateQueue(f.Ctx, &v1.CreateQueueRequest{Namespace: "other", Queue: "q1"})
	require.NoError(t, err)

	var names []string
	token := ""
	for {
		resp, err := f.ListQueues(f.Ctx, &v1.ListQueuesRequest{Namespace: "default", PageSize: 2, PageToken: token})
		require.NoError(t, err)
		for _, q := range resp.GetQueues() {
			names = append(names, q.GetQueue().GetName())
		}
		if token = resp.GetNextPageToken(); token == "" {
			break
		}
	}
	require.Equal(t, []string{"q0", "q1", "q2", "q3", "q4"}, names)

	f.Add("q1", matchingtest.Spec("x"))
	_, err = f.UpdateQueue(f.Ctx, &v1.UpdateQueueRequest{Namespace: "default", Queue: "q1",
		Config: &v1.QueueConfig{MaxAttempts: 7}, UpdateMask: &fieldmaskpb.FieldMask{Paths: []string{"max_attempts"}}})
	require.NoError(t, err)
	require.EqualValues(t, 7, f.Poll("q1", 1, 0, 0)[0].GetMaxAttempts())

	_, err = f.DeleteQueue(f.Ctx, &v1.DeleteQueueRequest{Namespace: "default", Queue: "q1"})
	require.Equal(t, reason.QueueNotEmpty, reason.Of(err))
	_, err = f.DeleteQueue(f.Ctx, &v1.DeleteQueueRequest{Namespace: "default", Queue: "q1", Force: true})
	require.NoError(t, err)
	_, err = f.DescribeQueue(f.Ctx, &v1.DescribeQueueRequest{Namespace: "default", Queue: "q1"})
	require.Equal(t, reason.QueueNotFound, reason.Of(err))
	_, err = f.CreateQueue(f.Ctx, &v1.CreateQueueRequest{Namespace: "default", Queue: "q1"})
	require.NoError(t, err)
	require.Empty(t, f.Poll("q1", 1, 0, 0), "a queue that was deleted and created again is empty")
	require.Equal(t, partition.StateCounts{}, countsOf(f.Describe("q1").GetCounts()))
}

func TestBacklog_larger_than_the_window_is_drained_in_order_after_a_restart(t *testing.T) {
	r := matchingtest.NewStore(t, t.TempDir())
	limits := func(o *matching.Options) { o.Limits = partition.Limits{WindowTasks: 64} }
	const n = 5000
	e, err := matching.New(matching.Options{Router: r, AutoCreateQueues: true, Partitions: 1, Limits: partition.Limits{WindowTasks: 64}})
	require.NoError(t, err)
	f := &matchingtest.Fixture{TB: t, Engine: e, Queues: e.Queues, Ctx: context.Background()}
	for i := 0; i < n; i += 500 {
		var tasks []*v1.TaskSpec
		for j := range 500 {
			tasks = append(tasks, matchingtest.Spec(fmt.Sprint(i+j)))
		}
		f.Add("q", tasks...)
	}
	held := f.Poll("q", 10, 0, time.Hour)
	require.LessOrEqual(t, f.Describe("q").GetPartitions()[0].GetLoadedTasks(), int64(64))
	require.NoError(t, e.Stop(f.Ctx))

	f = matchingtest.NewFixture(t, r, limits)
	next := 10
	for next < n {
		got := f.Poll("q", 100, time.Second, 0)
		require.NotEmpty(t, got)
		for _, g := range got {
			require.Equal(t, fmt.Sprint(next), string(g.GetPayload()))
			next++
		}
		f.Complete("q", got...)
	}
	require.Equal(t, partition.StateCounts{Leased: 10}, countsOf(f.Describe("q").GetCounts()))
	for _, why := range f.Complete("q", held...) {
		require.Empty(t, why, "leases outlive a restart")
	}
}

func TestIdle_partition_leaves_memory_and_comes_back(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), func(o *matching.Options) { o.IdleTime = 20 * time.Millisecond })
	f.Add("q", matchingtest.Spec("x"))
	await.True(t, "the partition is unloaded", func() bool {
		return len(f.All()) == 0
	})
	require.Len(t, f.Poll("q", 1, 0, 0), 1)
}

func TestOlder_range_id_is_refused_and_its_owner_unloads(t *testing.T) {
	r := matchingtest.NewStore(t, "")
	a, b := matchingtest.NewFixture(t, r, nil), matchingtest.NewFixture(t, r, nil)
	s := matchingtest.Spec("x")
	a.Add("q", s)
	require.Len(t, b.Poll("q", 1, 0, 0), 1) // b has taken the partition

	// a still believes that it owns the partition; its next write tells it
	// otherwise, and the add is repeated under a new range id.
	require.False(t, a.Add("q", matchingtest.Spec("y"))[0].GetAlreadyAdded())
	require.True(t, a.Add("q", s)[0].GetAlreadyAdded())
	require.Len(t, a.Poll("q", 10, 0, 0), 1)
}

func TestConcurrent_producers_and_workers_handle_each_task_once(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), func(o *matching.Options) { o.Limits.WindowTasks = 100 })
	const producers, each = 8, 500
	var wg sync.WaitGroup
	for range producers {
		wg.Go(func() {
			for i := 0; i < each; i += 5 {
				f.Add("q", matchingtest.Spec("a"), matchingtest.Spec("b"), matchingtest.Spec("c"), matchingtest.Spec("d"), matchingtest.Spec("e"))
			}
		})
	}
	var mu sync.Mutex
	seen := map[string]int{}
	var workers sync.WaitGroup
	for range 8 {
		workers.Go(func() {
			for {
				got := f.Poll("q", 20, 300*time.Millisecond, 0)
				mu.Lock()
				for _, g := range got {
					seen[g.GetId()]++
				}
				done := len(seen) == producers*each
				mu.Unlock()
				if len(got) > 0 {
					for _, why := range f.Complete("q", got...) {
						if why != "" {
							t.Error(why)
						}
					}
				}
				if done {
					return
				}
			}
		})
	}
	wg.Wait()
	workers.Wait()
	for id, n := range seen {
		require.Equal(t, 1, n, id)
	}
	require.Equal(t, partition.StateCounts{}, countsOf(f.Describe("q").GetCounts()))
}

// A partition reads its queue's row now and then, and is told of changes meanwhile.
func TestPause_isNotUndone_byARowThatWasReadBefore(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	f.MakeQueue("q", 1)
	f.Add("q", matchingtest.Spec("x"))
	before, err := f.GetRow(f.Ctx, "default", "q")
	require.NoError(t, err)
	_, err = f.PauseQueue(f.Ctx, &v1.PauseQueueRequest{Namespace: "default", Queue: "q"})
	require.NoError(t, err)
	f.Present(routing.Root("default", "q")).Configure(before)
	require.Empty(t, f.Poll("q", 1, 0, 0))
	_, err = f.ResumeQueue(f.Ctx, &v1.ResumeQueueRequest{Namespace: "default", Queue: "q"})
	require.NoError(t, err)
	require.Len(t, f.Poll("q", 1, 0, 0), 1)
}
