package matching_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
	"github.com/switchyard-dev/switchyard/internal/matching/observe/trend"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

// A stalledWrite has not reached the store yet.
type stalledWrite struct {
	send func(then func())
	tell func(error) // tells the owner what became of it, true or not
}

// stallWrites holds the next n writes of partitions back. Call it before there are any.
func stallWrites(f *matchingtest.Fixture, n int32) <-chan stalledWrite {
	stalled := make(chan stalledWrite, n)
	write := f.Write
	var left atomic.Int32
	left.Store(n)
	f.Write = func(b shard.BucketID, args []byte, done func([]byte, error)) {
		if left.Add(-1) < 0 {
			write(b, args, done)
			return
		}
		stalled <- stalledWrite{
			send: func(then func()) { write(b, args, func([]byte, error) { then() }) },
			tell: func(err error) { go done(nil, err) },
		}
	}
	return stalled
}

// afterNext runs do, which calls a partition on another goroutine, and returns when the
// partition has taken that call.
func afterNext(f *matchingtest.Fixture, queue string, do func()) {
	f.Helper()
	o := f.Present(routing.Root("default", queue))
	used := func() int64 {
		return o.LastUsed()
	}
	before := used()
	do()
	await.True(f, "the call has come", func() bool { return used() > before })
	_, err := f.CancelWorkerPolls(f.Ctx, &v1.CancelWorkerPollsRequest{Namespace: "default", Queue: queue, Identity: "nobody"}) // is taken after it
	require.NoError(f, err)
}

// An add that is repeated while the first try is under way rests on the first try's write.
func TestAdd_repeatedWhileItsFirstTryIsUnderWay_isNotConfirmedByAWriteThatFails(t *testing.T) {
	unknown := &shard.Error{Code: shard.OutcomeUnknown}
	for name, end := range map[string]func(w stalledWrite){
		"the master was lost":                   func(w stalledWrite) { w.tell(&shard.Error{Code: shard.NonMaster}) },
		"unknown outcome, and it is lost":       func(w stalledWrite) { w.tell(unknown) },
		"unknown outcome, and it has arrived":   func(w stalledWrite) { w.send(func() { w.tell(unknown) }) },
		"unknown outcome, and it arrives later": func(w stalledWrite) { w.tell(unknown); w.send(func() {}) },
	} {
		t.Run(name, func(t *testing.T) {
			f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
			stalled := stallWrites(f, 1)
			f.MakeQueue("q", 1)
			f.Describe("q")
			task := matchingtest.Spec("x")
			ctx, leave := context.WithCancel(f.Ctx)
			left := make(chan error)
			go func() {
				_, err := f.AddTasks(ctx, &v1.AddTasksRequest{Namespace: "default", Queue: "q", Tasks: []*v1.TaskSpec{task}})
				left <- err
			}()
			first := <-stalled
			leave()
			require.ErrorIs(t, <-left, context.Canceled)
			answer := make(chan *v1.AddTasksResponse_Result, 1)
			afterNext(f, "q", func() { go func() { answer <- f.Add("q", task)[0] }() })
			require.Empty(t, answer, "nobody hears of what is not durable")
			end(first)
			<-answer
			got := f.Poll("q", 10, 10*time.Second, 0)
			require.Len(t, got, 1, "it was acknowledged, and added once")
			require.Empty(t, f.Poll("q", 10, 0, 0))
		})
	}
}

// A cancellation that is repeated because its first try got no answer finds its own work.
func TestCancel_whoseFirstTryGotNoAnswer_isDone(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	f.MakeQueue("q", 1)
	task := matchingtest.Spec("x")
	f.Add("q", task)
	_, err := f.ForceUnloadPartition(f.Ctx, &v1.ForceUnloadPartitionRequest{Namespace: "default", Queue: "q"})
	require.NoError(t, err)
	stalled := stallWrites(f, 1)
	answer := make(chan error)
	go func() {
		_, err := f.CancelTask(f.Ctx, &v1.CancelTaskRequest{Namespace: "default", Queue: "q", Id: task.GetId()})
		answer <- err
	}()
	w := <-stalled
	w.send(func() { w.tell(&shard.Error{Code: shard.OutcomeUnknown}) })
	require.NoError(t, <-answer)
	require.Equal(t, v1.TaskState_TASK_STATE_CANCELLED, f.Get("q", task.GetId()).GetState())
}

func TestAdd_thatMayHaveArrived_isNotRefusedByANodeThatHasLostThePartition(t *testing.T) {
	var lost atomic.Bool
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), func(o *matching.Options) {
		o.Owns = func(id routing.Partition) bool { return id != trend.Home && !lost.Load() }
	})
	stalled := stallWrites(f, 1)
	f.MakeQueue("q", 1)
	answer := make(chan error)
	go func() {
		_, err := f.PartitionAddTasks(f.Ctx, &v1.PartitionAddTasksRequest{
			Header: &v1.PartitionHeader{}, Request: &v1.AddTasksRequest{Namespace: "default", Queue: "q", Tasks: []*v1.TaskSpec{matchingtest.Spec("x")}},
		})
		answer <- err
	}()
	w := <-stalled
	lost.Store(true)
	w.send(func() { w.tell(&shard.Error{Code: shard.OutcomeUnknown}) })
	// After PARTITION_MOVED, the caller would pass on a refusal by the next owner, such as DISK_FULL.
	require.Equal(t, reason.OutcomeUnknown, reason.Of(<-answer))
}

// A producer whose add is refused because the worker is not there adds the task elsewhere.
func TestStickyAdd_thatMayHaveArrived_isNotRefused(t *testing.T) {
	unknown := &shard.Error{Code: shard.OutcomeUnknown}
	for name, end := range map[string]func(w stalledWrite){
		"it is lost":     func(w stalledWrite) { w.tell(unknown) },
		"it has arrived": func(w stalledWrite) { w.send(func() { w.tell(unknown) }) },
	} {
		t.Run(name, func(t *testing.T) {
			f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
			stalled := stallWrites(f, 1)
			f.MakeQueue("q", 1)
			_, err := f.PollTasks(f.Ctx, matchingtest.StickyPoll("q", "w", 0))
			require.NoError(t, err)
			answer := make(chan error, 1)
			go func() { answer <- f.AddSticky("q", "w", matchingtest.Spec("x")) }()
			end(<-stalled)
			got := 0
			poll := func(wait time.Duration) {
				resp, err := f.PollTasks(f.Ctx, matchingtest.StickyPoll("q", "w", wait))
				require.NoError(t, err)
				got += len(resp.GetTasks())
			}
			for len(answer) == 0 { // the worker goes on polling
				poll(50 * time.Millisecond)
			}
			require.NoError(t, <-answer)
			poll(0)
			require.Equal(t, 1, got)
		})
	}
}

// The poll of a worker that leaves is at the root, and gets a task at the last moment.
func TestStop_afterACallerHasLeft_leavesNothingLeased(t *testing.T) {
	store := matchingtest.NewStore(t, "")
	f := matchingtest.NewFixture(t, store, nil)
	stalled := stallWrites(f, 1)
	f.MakeQueue("q", 2)
	ctx, leave := context.WithCancel(f.Ctx)
	left := make(chan error)
	go func() {
		_, err := f.PartitionPollTasks(ctx, &v1.PartitionPollTasksRequest{Header: &v1.PartitionHeader{Partition: 1}, Request: matchingtest.PollRequest("q", 1, 50*time.Second)})
		left <- err
	}()
	await.True(t, "it waits at the root", func() bool {
		o := f.Present(routing.Root("default", "q"))
		return o != nil && o.Status.Waiting.Load() == 1
	})
	added := make(chan struct{})
	go func() {
		defer close(added)
		f.AddTo("q", 0, matchingtest.Spec("x"))
	}()
	write := <-stalled // of the task and its lease
	leave()
	write.send(func() { write.tell(nil) })
	<-added
	require.ErrorIs(t, <-left, context.Canceled)
	require.NoError(t, f.Stop(f.Ctx))
	require.Len(t, matchingtest.NewFixture(t, store, nil).Poll("q", 1, 10*time.Second, 0), 1)
}

// A purge takes what was there when it began, however often it has to try.
func TestPurge_whoseFirstTryGotNoAnswer_leavesWhatWasAddedSince(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	f.MakeQueue("q", 1)
	f.Add("q", matchingtest.Spec("old"))
	_, err := f.ForceUnloadPartition(f.Ctx, &v1.ForceUnloadPartitionRequest{Namespace: "default", Queue: "q"})
	require.NoError(t, err)
	stalled := stallWrites(f, 1)
	purged := make(chan error)
	go func() {
		_, err := f.PurgeQueue(f.Ctx, &v1.PurgeQueueRequest{Namespace: "default", Queue: "q"})
		purged <- err
	}()
	(<-stalled).tell(&shard.Error{Code: shard.OutcomeUnknown})
	f.Add("q", matchingtest.Spec("new"))
	require.NoError(t, <-purged)
	got := f.Poll("q", 10, 0, 0)
	require.Len(t, got, 1)
	require.Equal(t, "new", string(got[0].GetPayload()))
}

// Calls are left waiting while too much waits to be written. When the write fails that holds everything
// up, they have to be taken, or the partition never goes.
func TestFailedWrite_whileTooMuchWaits_isOvercome(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), func(o *matching.Options) {
		o.Limits = partition.Limits{WritesInFlight: 1, BatchBytes: 1, PendingBytes: 1}
	})
	stalled := stallWrites(f, 1)
	f.MakeQueue("q", 1)
	f.Describe("q")
	o := f.Present(routing.Root("default", "q"))
	added := make(chan error)
	adds := 0
	await.True(t, "calls are left waiting", func() bool {
		adds++
		go func() {
			_, err := f.AddTasks(f.Ctx, &v1.AddTasksRequest{Namespace: "default", Queue: "q", Tasks: []*v1.TaskSpec{matchingtest.Spec("x")}})
			added <- err
		}()
		return o.Pending() >= 10
	})
	(<-stalled).tell(&shard.Error{Code: shard.NonMaster})
	for range adds {
		require.NoError(t, <-added)
	}
}
