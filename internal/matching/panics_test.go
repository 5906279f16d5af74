package matching

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/queues"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

// bomb is an event that no partition knows.
type bomb struct{}

// blowUp has a partition panic.
func (f *fixture) blowUp(queue string) {
	f.Helper()
	o := f.present(routing.Root("default", queue))
	require.NotNil(f, o)
	o.internal(bomb{})
	<-o.exited
	f.forget(o)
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
	f.present(routing.Root("default", "q")).internal(bomb{})
	for range 2 {
		require.Equal(t, reason.PartitionFailed, reason.Of((<-polls).err))
	}
	require.Empty(t, added, "its write is under way")
	write.send(func() { write.tell(nil) })
	require.NoError(t, <-added)
	require.Equal(t, polled{1, nil}, <-polls)
	f.add("q", spec("y"))
	require.Len(t, f.poll("q", 5, 10*time.Second, 0), 1, "the partition is loaded anew")
	require.Contains(t, f.describe("q").GetPartitions()[0].GetFailure(), "unknown event")
	require.Empty(t, f.describe("other").GetPartitions()[0].GetFailure())
}

func TestPanic_forTheThirdTime_keepsAPartitionAwayUntilSomebodyActs(t *testing.T) {
	f := newFixture(t, newStore(t, ""), nil)
	f.makeQueue("q", 1)
	f.add("q", spec("x"))
	for range maxPanics {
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
	f := newFixture(t, newStore(t, ""), nil)
	read := f.readRows
	var panics atomic.Int32
	f.readRows = func(ctx context.Context, o *runner, request any) (any, error) {
		if _, ok := request.(partition.FetchBodies); ok && panics.Add(1) == 1 {
			panic("a read")
		}
		return read(ctx, o, request)
	}
	// Only the body of a task that was delayed has to be fetched.
	var ahead atomic.Int64
	f.now = func() int64 { return time.Now().UnixNano() + ahead.Load() }
	f.monotonic = f.now
	f.makeQueue("q", 1)
	s := spec("x")
	s.RunAt = queues.Timestamp(time.Now().Add(time.Minute).UnixNano())
	f.add("q", s)
	ahead.Store(int64(time.Minute))
	await.True(t, "it panics, and is delivered", func() bool {
		resp, err := f.PollTasks(f.ctx, pollRequest("q", 1, time.Second))
		return err == nil && len(resp.GetTasks()) == 1
	})
	require.EqualValues(t, 2, panics.Load())
}

func TestPanicBook_countsThoseOfTenMinutes(t *testing.T) {
	id, minute := routing.Root("n", "q"), int64(time.Minute)
	for name, test := range map[string]struct {
		at   []int64 // minutes
		look int64
		away bool
		text string
	}{
		"none":               {nil, 0, false, ""},
		"two":                {[]int64{0, 1}, 2, false, "was reloaded"},
		"three":              {[]int64{0, 1, 9}, 10, true, "stays unloaded"},
		"three over longer":  {[]int64{0, 6, 11}, 12, false, "was reloaded"},
		"three, an hour ago": {[]int64{0, 1, 2}, 63, false, ""},
		"one, long ago":      {[]int64{0}, 11, false, ""},
	} {
		var b panicBook
		for _, at := range test.at {
			b.add(id, at*minute, "boom")
		}
		what, away := b.of(id, test.look*minute)
		require.Equal(t, test.away, away, name)
		require.True(t, strings.Contains(what, test.text) && (what == "") == (test.text == ""), "%s: %s", name, what)
	}
}
