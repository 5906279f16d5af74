package matching

import (
	"context"
	"errors"
	"math/rand/v2"
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/test/bubble"
	"github.com/switchyard-dev/switchyard/internal/test/fires"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

// inBubble runs a test in virtual time. The timers and channels in the engine's pools must not enter or leave the
// bubble, and two collections empty a sync.Pool.
func inBubble(t *testing.T, test func(*testing.T)) {
	emptyPools := func() { runtime.GC(); runtime.GC() }
	emptyPools()
	defer emptyPools()
	bubble.Test(t, test)
}

// timelessFixture is newFixture without its deadline, which virtual time would soon pass.
func timelessFixture(t *testing.T, o Options) *fixture {
	o.AutoCreateQueues = true
	withoutLog(&o)
	e, err := New(o)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, e.Stop(context.Background())) })
	return &fixture{t, e, e.Queues, t.Context()}
}

// withSchedule runs a test in virtual time, half a period after it has put the schedule "s" into the queue "q".
func withSchedule(t *testing.T, overlap v1.ScheduleSpec_Overlap, o Options, test func(f *fixture)) {
	inBubble(t, func(t *testing.T) {
		o.Router = newStore(t, "")
		f := timelessFixture(t, o)
		require.NoError(t, f.putSchedule("q", "s", overlap))
		time.Sleep(schedulePeriod / 2)
		test(f)
	})
}

const schedulePeriod = 20 * time.Second

func (f *fixture) putSchedule(queue, name string, overlap v1.ScheduleSpec_Overlap) error {
	_, err := f.PutSchedule(f.ctx, &v1.PutScheduleRequest{Namespace: "default", Queue: queue, Name: name, Spec: &v1.ScheduleSpec{
		Every: durationpb.New(schedulePeriod), Overlap: overlap, Task: &v1.TaskSpec{Kind: "k", Key: "customer"},
	}})
	return err
}

// afterPeriods lets time pass, and returns the schedule.
func (f *fixture) afterPeriods(n time.Duration) *v1.Schedule {
	time.Sleep(n * schedulePeriod)
	resp, err := f.GetSchedule(f.ctx, &v1.GetScheduleRequest{Namespace: "default", Queue: "q", Name: "s"})
	require.NoError(f, err)
	return resp.GetSchedule()
}

func TestSchedules_skipWhileTheirTaskWaitsOrRuns(t *testing.T) {
	withSchedule(t, v1.ScheduleSpec_OVERLAP_SKIP, Options{}, func(f *fixture) {
		require.EqualValues(f, 1, f.afterPeriods(2).GetSkipped())
		tasks := f.poll("q", 10, time.Second, time.Hour)
		require.Len(f, tasks, 1)
		require.Equal(f, "s", tasks[0].GetHeaders()[api.HeaderSchedule])
		require.EqualValues(f, 2, f.afterPeriods(1).GetSkipped())
		_, err := f.RunSchedule(f.ctx, &v1.RunScheduleRequest{Namespace: "default", Queue: "q", Name: "s", TaskId: spec("").GetId()})
		require.Equal(f, reason.ScheduleOverlap, reason.Of(err))
		f.complete("q", tasks...)
		require.EqualValues(f, 2, f.afterPeriods(1).GetFired())
		f.purge("q")
		require.EqualValues(f, 3, f.afterPeriods(1).GetFired())
	})
}

func TestSchedules_replaceTheirTaskUnlessItIsDead(t *testing.T) {
	withSchedule(t, v1.ScheduleSpec_OVERLAP_REPLACE, Options{}, func(f *fixture) {
		first, second := f.afterPeriods(1).GetLastTaskId(), f.afterPeriods(1).GetLastTaskId()
		require.Equal(f, v1.TaskState_TASK_STATE_CANCELLED, f.get("q", first).GetState())
		f.fail("q", &v1.FailTasksRequest_Failure{LeaseToken: f.poll("q", 1, time.Second, 0)[0].GetLeaseToken(), NotRetryable: true})
		f.afterPeriods(1)
		require.Equal(f, v1.TaskState_TASK_STATE_DEAD, f.get("q", second).GetState())
	})
}

func TestSchedules_waitForAFullQueueWithoutPilingUpAndSaySo(t *testing.T) {
	withSchedule(t, 0, Options{Partitions: 1}, func(f *fixture) {
		f.update("q", &v1.QueueConfig{MaxLength: 1}, "max_length")
		require.False(f, f.afterPeriods(1).GetLastTaskPending())
		_, err := f.RunSchedule(f.ctx, &v1.RunScheduleRequest{Namespace: "default", Queue: "q", Name: "s", TaskId: spec("").GetId()})
		require.Equal(f, reason.QueueFull, reason.Of(err))
		require.True(f, f.afterPeriods(1).GetLastTaskPending())
		require.Positive(f, f.activity()["schedule_events_total postponed q"])
		f.unloadAll("q", 1)
		require.EqualValues(f, 2, f.afterPeriods(5).GetFired(), "one task is in the queue, and one waits for room")
		f.update("q", &v1.QueueConfig{}, "max_length")
		s := f.afterPeriods(2)
		require.False(f, s.GetLastTaskPending())
		require.NotNil(f, s.GetLastMissedAt())
		require.Equal(f, s.GetFired(), f.describe("q").GetCounts().GetReady())
	})
}

func TestSchedules_fireIntoAPausedIdleQueueUntilItIsDeleted(t *testing.T) {
	withSchedule(t, 0, Options{IdleTime: time.Second}, func(f *fixture) {
		remove := &v1.DeleteQueueRequest{Namespace: "default", Queue: "q"}
		_, err := f.DeleteQueue(f.ctx, remove)
		require.ErrorContains(f, err, "still has schedules")
		_, err = f.PauseQueue(f.ctx, &v1.PauseQueueRequest{Namespace: "default", Queue: "q"})
		require.NoError(f, err)
		f.unloadAll("q", 4)
		f.afterPeriods(2)
		require.EqualValues(f, 2, f.describe("q").GetCounts().GetReady())
		remove.Force = true
		_, err = f.DeleteQueue(f.ctx, remove)
		require.NoError(f, err)
		f.makeQueue("q", 1)
		require.Empty(f, f.poll("q", 1, 2*schedulePeriod, 0))
	})
}

func TestSchedules_pointToTheTaskIntoWhichTheirsWasMerged(t *testing.T) {
	withSchedule(t, 0, Options{}, func(f *fixture) {
		unique := f.afterPeriods(0).GetSpec()
		unique.Task.Unique = &v1.Unique{Value: "v"}
		_, err := f.PutSchedule(f.ctx, &v1.PutScheduleRequest{Namespace: "default", Queue: "q", Name: "s", Spec: unique})
		require.NoError(f, err)
		first, s := f.afterPeriods(1).GetLastTaskId(), f.afterPeriods(3)
		require.EqualValues(f, 4, s.GetFired())
		require.Equal(f, first, s.GetLastTaskId())
		require.EqualValues(f, 1, f.describe("q").GetCounts().GetReady())
	})
}

func TestSchedules_waitForTheQuotaOfTheirNamespace(t *testing.T) {
	var room atomic.Int64
	withSchedule(t, 0, Options{AdmitTasks: func(context.Context, string, []int64) int { return int(room.Load()) }}, func(f *fixture) {
		require.Zero(f, f.afterPeriods(1).GetFired())
		room.Store(1)
		require.EqualValues(f, 2, f.afterPeriods(1).GetFired())
	})
}

func TestSchedules_goOnAfterTheClockWasFarAhead(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		var ahead atomic.Int64
		f := timelessFixture(t, Options{Router: newStore(t, ""), setClocks: wallAhead(&ahead)})
		require.NoError(t, f.putSchedule("q", "s", 0))
		time.Sleep(schedulePeriod / 2)
		ahead.Store(int64(1000 * time.Hour))
		require.EqualValues(t, 2, f.afterPeriods(1).GetFired(), "one for all that were missed, and a regular one")
		ahead.Store(0)
		require.EqualValues(t, 3, f.afterPeriods(1).GetFired())
	})
}

func TestSchedules_areListedInPagesUpToTheirLimit(t *testing.T) {
	f := newFixture(t, newStore(t, ""), func(o *Options) { o.Limits.ScheduleBytes = 1200 })
	want := []string{"a1", "a11", "a2", "c1", "d0"}
	f.makeQueue("b", 1)
	for _, s := range append(want, "a1") {
		require.NoError(t, f.putSchedule(s[:1], s[1:], 0))
	}
	require.Equal(t, reason.TooManySchedules, reason.Of(f.putSchedule("a", "3", 0)))
	for size := int32(1); size <= 6; size++ {
		var got []string
		for token, more := "", true; more; more = token != "" {
			page, err := f.ListSchedules(f.ctx, &v1.ListSchedulesRequest{Namespace: "default", PageSize: size, PageToken: token})
			require.NoError(t, err)
			for _, s := range page.GetSchedules() {
				got = append(got, s.GetQueue()+s.GetName())
			}
			token = page.GetNextPageToken()
		}
		require.Equal(t, want, got)
	}
}

// mortalNode dies in the middle of its work: one of its writes gets no answer, and none after it arrives.
type mortalNode struct {
	*fixture
	writesLeft atomic.Int64
}

func newMortalNode(t *testing.T, store *router.Router, r *ring, i int, lastArrives bool) *mortalNode {
	n := &mortalNode{}
	n.fixture = timelessFixture(t, Options{Router: store, Peers: peersOf{r, i}, Owns: func(id routing.Partition) bool {
		return n.writesLeft.Load() > 0 && r.ownerOf(id) == i
	}})
	write, killed := n.Write, errors.New("the node was killed")
	n.Write = func(b shard.BucketID, args []byte, done func([]byte, error)) {
		switch left := n.writesLeft.Add(-1); {
		case left > 0:
			write(b, args, done)
		case left == 0 && lastArrives:
			write(b, args, func([]byte, error) { done(nil, killed) })
		default:
			done(nil, killed)
		}
	}
	n.writesLeft.Store(1 << 60)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.engines[i] = n.Engine
	return n
}

func TestSchedules_fireOnceWhileNodesAreKilledAndNobodyPolls(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		trial := &fires.Trial{Schedules: 15, Queues: 3, Minutes: 4}
		if tier.Long() {
			trial = &fires.Trial{Schedules: 10_000, Queues: 10, Minutes: 60}
		}
		store, rng := newStore(t, ""), rand.New(rand.NewPCG(1, 2))
		r := &ring{owner: func(routing.Partition) int { return -1 }, engines: make([]*Engine, 3)}
		spread := func(first, nodes int) {
			r.setOwner(func(id routing.Partition) int { return (first + int(id.Hash()>>8)%nodes) % 3 })
		}
		var nodes [3]*mortalNode
		for i := range nodes {
			nodes[i] = newMortalNode(t, store, r, i, true)
		}
		spread(0, 3)
		trial.Start = time.Now().Add(10 * time.Second).Truncate(time.Second)
		for i := range trial.Schedules {
			_, err := nodes[0].PutSchedule(t.Context(), trial.Put(i))
			require.NoError(t, err)
		}
		for minute := range trial.Minutes {
			time.Sleep(time.Until(trial.Start.Add(time.Duration(minute)*time.Minute + time.Second/2)))
			i := r.ownerOf(routing.Root("default", trial.Queue(minute)))
			nodes[i].writesLeft.Store(1 + rng.Int64N(10))
			time.Sleep(10 * time.Second)
			require.LessOrEqual(t, nodes[i].writesLeft.Load(), int64(0))
			require.NoError(t, nodes[i].Stop(t.Context()))
			spread(i+1, 2)
			time.Sleep(20 * time.Second)
			nodes[i] = newMortalNode(t, store, r, i, minute%2 == 1)
			spread(0, 3)
		}
		time.Sleep(time.Until(trial.End().Add(time.Minute)))
		for i := range trial.Queues {
			for f, queue := nodes[0], trial.Queue(i); f.describe(queue).GetCounts().GetReady() > 0; {
				tasks := f.poll(queue, 1000, time.Second, 0)
				for _, task := range tasks {
					trial.Saw(task)
				}
				f.complete(queue, tasks...)
			}
		}
		figures, right := trial.Judge(time.Minute)
		t.Log(figures)
		require.True(t, right)
	})
}
