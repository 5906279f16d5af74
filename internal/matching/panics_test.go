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
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/runner"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

var bomb = partition.Visit(func(*partition.Partition) { panic("bomb") })

// blowUp has a partition panic.
func blowUp(f *matchingtest.Fixture, queue string) {
	f.Helper()
	o := f.Present(routing.Root("default", queue))
	require.NotNil(f, o)
	o.Post(bomb)
	require.NoError(f, f.AwaitExit(f.Ctx, o))
}

func TestPanic_ofAPartition_isToldToAllWhoWaitAndToNobodyElse(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	stalled := stallWrites(f, 1)
	f.MakeQueue("q", 1)
	f.MakeQueue("other", 1)
	f.Describe("q")
	type polled struct {
		tasks int
		err   error
	}
	polls := make(chan polled, 3)
	for range 3 {
		afterNext(f, "q", func() {
			go func() {
				resp, err := f.PollTasks(f.Ctx, matchingtest.PollRequest("q", 1, time.Minute))
				polls <- polled{len(resp.GetTasks()), err}
			}()
		})
	}
	added := make(chan error, 1)
	go func() {
		_, err := f.AddTasks(f.Ctx, &v1.AddTasksRequest{Namespace: "default", Queue: "q", Tasks: []*v1.TaskSpec{matchingtest.Spec("x")}})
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
	f.Add("q", matchingtest.Spec("y"))
	require.Len(t, f.Poll("q", 5, 10*time.Second, 0), 1, "the partition is loaded anew")
	require.Contains(t, f.Describe("q").GetPartitions()[0].GetFailure(), "bomb")
	require.Empty(t, f.Describe("other").GetPartitions()[0].GetFailure())
}

func TestPanic_forTheThirdTime_keepsAPartitionAwayUntilSomebodyActs(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	f.MakeQueue("q", 1)
	f.Add("q", matchingtest.Spec("x"))
	for range 3 {
		f.Describe("q") // loads it
		blowUp(f, "q")
	}
	_, err := f.AddTasks(f.Ctx, &v1.AddTasksRequest{Namespace: "default", Queue: "q", Tasks: []*v1.TaskSpec{matchingtest.Spec("y")}})
	require.Equal(t, reason.PartitionFailed, reason.Of(err))
	d := f.Describe("q")
	require.Contains(t, d.GetPartitions()[0].GetFailure(), "stays unloaded")
	require.EqualValues(t, 1, d.GetCounts().GetReady(), "what it has is in the store")
	_, err = f.ResumeQueue(f.Ctx, &v1.ResumeQueueRequest{Namespace: "default", Queue: "q"})
	require.NoError(t, err)
	require.Len(t, f.Poll("q", 5, 10*time.Second, 0), 1)
}

func TestPanic_ofARead_dropsThePartitionToo(t *testing.T) {
	var ahead atomic.Int64
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), func(o *matching.Options) { o.SetClocks = bothAhead(&ahead) })
	read := f.Read
	var panics atomic.Int32
	f.Read = func(ctx context.Context, o *runner.Runner, request partition.Read) (partition.Event, error) {
		if _, ok := request.(partition.FetchBodies); ok && panics.Add(1) == 1 {
			panic("a read")
		}
		return read(ctx, o, request)
	}
	// Only the body of a task that was delayed has to be fetched.
	f.MakeQueue("q", 1)
	s := matchingtest.Spec("x")
	s.RunAt = convert.Timestamp(time.Now().Add(time.Minute).UnixNano())
	f.Add("q", s)
	ahead.Store(int64(time.Minute))
	await.True(t, "it panics, and is delivered", func() bool {
		resp, err := f.PollTasks(f.Ctx, matchingtest.PollRequest("q", 1, time.Second))
		return err == nil && len(resp.GetTasks()) == 1
	})
	require.EqualValues(t, 2, panics.Load())
}
