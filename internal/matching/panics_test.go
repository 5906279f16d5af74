package matching

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/runner"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

var bomb = partition.Visit(func(*partition.Partition) { panic("bomb") })

// blowUp has a partition panic.
func (f *fixture) blowUp(queue string) {
	f.Helper()
	o := f.Present(routing.Root("default", queue))
	require.NotNil(f, o)
	o.Post(bomb)
	require.NoError(f, f.AwaitExit(f.ctx, o))
}

func TestPanic_ofAPartition_isToldToAllWhoWaitAndToNobodyElse(t *testing.T) {
	f := newFixture(t, newStore(t, ""), nil)
	stalled := f.stallWrites(1)
	f.makeQueue("q", 1)
	f.makeQueue("other", 1)
	f.describe("q")
	type polled struct {
		tasks int
		err   error
	}
	polls := make(chan polled, 3)
	for range 3 {
		f.afterNext("q", func() {
			go func() {
				resp, err := f.PollTasks(f.ctx, pollRequest("q", 1, time.Minute))
				polls <- polled{len(resp.GetTasks()), err}
			}()
		})
	}
	added := make(chan error, 1)
	go func() {
		_, err := f.AddTasks(f.ctx, &v1.AddTasksRequest{Namespace: "default", Queue: "q", Tasks: []*v1.TaskSpec{spec("x")}})
		added <- err
	}()
	write := <-stalled // of the task, and of its lease for the first poll
	f.Present(routing.Root("default", "q")).Post(bomb)
	for range 2 {
		require.Equal(t, reason.PartitionFailed, reason.Of((<-polls).err))
	}
	require.Empty(t, added, "its write is under way")
	write.send(func() { write.tell(nil) })
	require.NoError(t, <-added)
	require.Equal(t, polled{1, nil}, <-polls)
	f.add("q", spec("y"))
	require.Len(t, f.poll("q", 5, 10*time.Second, 0), 1, "the partition is loaded anew")
	require.Contains(t, f.describe("q").GetPartitions()[0].GetFailure(), "bomb")
	require.Empty(t, f.describe("other").GetPartitions()[0].GetFailure())
}

func TestPanic_forTheThirdTime_keepsAPartitionAwayUntilSomebodyActs(t *testing.T) {
	f := newFixture(t, newStore(t, ""), nil)
	f.makeQueue("q", 1)
	f.add("q", spec("x"))
	for range 3 {
		f.describe("q") // loads it
		f.blowUp("q")
	}
	_, err := f.AddTasks(f.ctx, &v1.AddTasksRequest{Namespace: "default", Queue: "q", Tasks: []*v1.TaskSpec{spec("y")}})
	require.Equal(t, reason.PartitionFailed, reason.Of(err))
	d := f.describe("q")
	require.Contains(t, d.GetPartitions()[0].GetFailure(), "stays unloaded")
	require.EqualValues(t, 1, d.GetCounts().GetReady(), "what it has is in the store")
	_, err = f.ResumeQueue(f.ctx, &v1.ResumeQueueRequest{Namespace: "default", Queue: "q"})
	require.NoError(t, err)
	require.Len(t, f.poll("q", 5, 10*time.Second, 0), 1)
}

func TestPanic_ofARead_dropsThePartitionToo(t *testing.T) {
	var ahead atomic.Int64
	f := newFixture(t, newStore(t, ""), func(o *Options) { o.setClocks = bothAhead(&ahead) })
	read := f.Read
	var panics atomic.Int32
	f.Read = func(ctx context.Context, o *runner.Runner, request partition.Read) (partition.Event, error) {
		if _, ok := request.(partition.FetchBodies); ok && panics.Add(1) == 1 {
			panic("a read")
		}
		return read(ctx, o, request)
	}
	// Only the body of a task that was delayed has to be fetched.
	f.makeQueue("q", 1)
	s := spec("x")
	s.RunAt = convert.Timestamp(time.Now().Add(time.Minute).UnixNano())
	f.add("q", s)
	ahead.Store(int64(time.Minute))
	await.True(t, "it panics, and is delivered", func() bool {
		resp, err := f.PollTasks(f.ctx, pollRequest("q", 1, time.Second))
		return err == nil && len(resp.GetTasks()) == 1
	})
	require.EqualValues(t, 2, panics.Load())
}
