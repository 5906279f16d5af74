package matching_test

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/fanout"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

// A client can hear of new backlogs before the partition that it polls.
func TestPoll_with_newer_counts_than_its_partition_waits(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), matchingtest.QuickScaling)
	f.MakeQueue("q", 4)
	f.SetScaling("q", &v1.QueueScaling{Mode: v1.QueueScaling_MODE_ON, FixedPartitions: 4, BacklogCap: 1000})
	await.True(t, "the queue is managed", func() bool { return f.HasPartitions("q", 4, true) })
	f.Poll("q", 1, 0, 0) // loads the partition
	o := f.Present(routing.Partition{Namespace: "default", Queue: "q", Number: 3})
	require.NotNil(t, o)
	later := f.Now() + int64(time.Hour) // than what the root tells meanwhile
	counts := func(backlogs int64) *v1.PartitionCounts {
		c := o.Counts()
		return &v1.PartitionCounts{Read: 4, Write: 4, Version: c.GetVersion(), BacklogCap: 1000, Backlog: []byte{5, 0, 0, 0}, BacklogVersion: later + backlogs}
	}
	o.LearnCounts(counts(1))
	poll := func(client *v1.PartitionCounts) (waiting bool) {
		ctx, cancel := context.WithCancel(f.Ctx)
		defer cancel()
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			_, _ = f.PartitionPollTasks(ctx, &v1.PartitionPollTasksRequest{
				Header:  &v1.PartitionHeader{Partition: 3, Counts: client},
				Request: &v1.PollTasksRequest{Namespace: "default", Queue: "q", MaxTasks: 1, Wait: durationpb.New(30 * time.Second)},
			})
		}()
		select {
		case <-ended:
			return false
		case <-time.After(20 * routing.EmptyWait):
			cancel()
			<-ended
			return true
		}
	}
	require.True(t, poll(counts(2)), "the client knows more")
	older := counts(0)
	await.True(t, "a poll of a client that knows less is told soon", func() bool { return !poll(older) })
}

func TestGetTask_of_an_unknown_id_loads_no_partition(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	f.MakeQueue("q", 20)
	known := matchingtest.Spec("x")
	f.Add("q", known)
	f.UnloadAll("q", 20)
	id := matchingtest.Spec("").GetId()
	_, err := f.GetTask(f.Ctx, &v1.GetTaskRequest{Namespace: "default", Queue: "q", Id: id})
	require.Equal(t, reason.TaskNotFound, reason.Of(err))
	_, err = f.CancelTask(f.Ctx, &v1.CancelTaskRequest{Namespace: "default", Queue: "q", Id: id})
	require.Equal(t, reason.TaskNotFound, reason.Of(err))
	require.Empty(t, f.All())
	require.Equal(t, v1.TaskState_TASK_STATE_READY, f.Get("q", known.GetId()).GetState())
	require.Len(t, f.All(), 1)
}

// mute are peers that nobody can reach.
type mute struct{}

func (mute) Owner(routing.Partition) (v1.MatchingServiceServer, bool, error) {
	return nil, false, errors.New("the line is dead")
}

func TestSettings_a_lone_node_hears_of_a_change_that_nobody_told_it(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), func(o *matching.Options) { o.RefreshTime, o.IdleTime = 10*time.Millisecond, 500*time.Millisecond })
	f.Add("q", matchingtest.Spec("x"))
	other, err := fanout.New(fanout.Options{Router: f.Router, Peers: mute{}, Logger: f.Node.Log})
	require.NoError(t, err)
	_, err = other.PauseQueue(f.Ctx, &v1.PauseQueueRequest{Namespace: "default", Queue: "q"})
	require.NoError(t, err)
	await.True(t, "the queue is paused", func() bool {
		f.Add("q", matchingtest.Spec("x")) // keeps the partition in memory
		o := f.Present(routing.Root("default", "q"))
		return o != nil && o.Settings().Paused
	})
}

func TestPoll_of_a_frozen_worker_gets_no_expired_task_wherever_it_waits(t *testing.T) {
	_, nodes := matchingtest.NewCluster(t, 2, func(id routing.Partition) int { return int(id.Number) % 2 }, nil)
	f := nodes[0]
	for queue, at := range map[string]int32{"root": 0, "child": 3} {
		f.MakeQueue(queue, 4)
		var polls sync.WaitGroup
		var got atomic.Int64
		for range 8 {
			polls.Go(func() { got.Add(int64(len(f.Poll(queue, 1, 30*time.Second, 100*time.Millisecond)))) })
		}
		await.True(t, "all polls wait", func() bool {
			pollers := f.Describe(queue).GetPollers()
			return len(pollers) == 1 && pollers[0].GetWaiting() == 8
		})
		nodes[at%2].AddTo(queue, at, matchingtest.Spec("x"))
		polls.Wait()
		require.EqualValues(t, 1, got.Load())
		again := f.Poll(queue, 1, 30*time.Second, 0)
		require.Len(t, again, 1, "a new poll shows that the worker is alive")
		require.EqualValues(t, 2, again[0].GetAttempt())
	}
}

func TestPoll_without_a_wait_finds_the_first_task_of_a_queue_with_a_limit(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	limit := 1000.0
	_, err := f.CreateQueue(f.Ctx, &v1.CreateQueueRequest{Namespace: "default", Queue: "q", Config: &v1.QueueConfig{Partitions: 2, RateLimit: &limit}})
	require.NoError(t, err)
	f.AddTo("q", 1, matchingtest.Spec("x")) // it asks for an allowance in vain, because the root is not loaded
	resp, err := f.PartitionPollTasks(f.Ctx, &v1.PartitionPollTasksRequest{Header: &v1.PartitionHeader{Partition: 1}, Request: matchingtest.PollRequest("q", 1, 0)})
	require.NoError(t, err)
	require.Len(t, resp.GetResponse().GetTasks(), 1)
}

func TestPoll_hears_that_its_queue_was_deleted_through_another_node(t *testing.T) {
	_, nodes := matchingtest.NewCluster(t, 2, func(id routing.Partition) int { return int(id.Number) % 2 }, nil)
	f := nodes[0]
	f.MakeQueue("q", 4)
	polled := make(chan error, 4)
	for range cap(polled) {
		go func() {
			_, err := f.PollTasks(f.Ctx, matchingtest.PollRequest("q", 1, time.Minute))
			polled <- err
		}()
	}
	await.True(t, "all polls wait", func() bool {
		pollers := f.Describe("q").GetPollers()
		return len(pollers) == 1 && int(pollers[0].GetWaiting()) == cap(polled)
	})
	_, err := nodes[1].DeleteQueue(f.Ctx, &v1.DeleteQueueRequest{Namespace: "default", Queue: "q"})
	require.NoError(t, err)
	for range cap(polled) {
		require.Equal(t, reason.QueueNotFound, reason.Of(<-polled))
	}
}
