package schedules_test

import (
	"context"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/test/fires"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

func TestSchedules_skipWhileTheirTaskWaitsOrRuns(t *testing.T) {
	matchingtest.WithSchedule(t, v1.ScheduleSpec_OVERLAP_SKIP, matching.Options{}, func(f *matchingtest.Fixture) {
		require.EqualValues(f, 1, f.AfterPeriods(2).GetSkipped())
		tasks := f.Poll("q", 10, time.Second, time.Hour)
		require.Len(f, tasks, 1)
		require.Equal(f, "s", tasks[0].GetHeaders()[api.HeaderSchedule])
		require.EqualValues(f, 2, f.AfterPeriods(1).GetSkipped())
		_, err := f.RunSchedule(f.Ctx, &v1.RunScheduleRequest{Namespace: "default", Queue: "q", Name: "s", TaskId: matchingtest.Spec("").GetId()})
		require.Equal(f, reason.ScheduleOverlap, reason.Of(err))
		f.Complete("q", tasks...)
		require.EqualValues(f, 2, f.AfterPeriods(1).GetFired())
		f.Purge("q")
		require.EqualValues(f, 3, f.AfterPeriods(1).GetFired())
	})
}

func TestSchedules_replaceTheirTaskUnlessItIsDead(t *testing.T) {
	matchingtest.WithSchedule(t, v1.ScheduleSpec_OVERLAP_REPLACE, matching.Options{}, func(f *matchingtest.Fixture) {
		first, second := f.AfterPeriods(1).GetLastTaskId(), f.AfterPeriods(1).GetLastTaskId()
		require.Equal(f, v1.TaskState_TASK_STATE_CANCELLED, f.Get("q", first).GetState())
		f.FailTask("q", &v1.FailTasksRequest_Failure{LeaseToken: f.Poll("q", 1, time.Second, 0)[0].GetLeaseToken(), NotRetryable: true})
		f.AfterPeriods(1)
		require.Equal(f, v1.TaskState_TASK_STATE_DEAD, f.Get("q", second).GetState())
	})
}

func TestSchedules_waitForAFullQueueWithoutPilingUpAndSaySo(t *testing.T) {
	matchingtest.WithSchedule(t, 0, matching.Options{Partitions: 1}, func(f *matchingtest.Fixture) {
		f.Update("q", &v1.QueueConfig{MaxLength: 1}, "max_length")
		require.False(f, f.AfterPeriods(1).GetLastTaskPending())
		_, err := f.RunSchedule(f.Ctx, &v1.RunScheduleRequest{Namespace: "default", Queue: "q", Name: "s", TaskId: matchingtest.Spec("").GetId()})
		require.Equal(f, reason.QueueFull, reason.Of(err))
		require.True(f, f.AfterPeriods(1).GetLastTaskPending())
		require.Positive(f, f.ActivityOf()["schedule_events_total postponed q"])
		f.UnloadAll("q", 1)
		require.EqualValues(f, 2, f.AfterPeriods(5).GetFired(), "one task is in the queue, and one waits for room")
		f.Update("q", &v1.QueueConfig{}, "max_length")
		s := f.AfterPeriods(2)
		require.False(f, s.GetLastTaskPending())
		require.NotNil(f, s.GetLastMissedAt())
		require.Equal(f, s.GetFired(), f.Describe("q").GetCounts().GetReady())
	})
}

func TestSchedules_fireIntoAPausedIdleQueueUntilItIsDeleted(t *testing.T) {
	matchingtest.WithSchedule(t, 0, matching.Options{IdleTime: time.Second}, func(f *matchingtest.Fixture) {
		remove := &v1.DeleteQueueRequest{Namespace: "default", Queue: "q"}
		_, err := f.DeleteQueue(f.Ctx, remove)
		require.ErrorContains(f, err, "still has schedules")
		_, err = f.PauseQueue(f.Ctx, &v1.PauseQueueRequest{Namespace: "default", Queue: "q"})
		require.NoError(f, err)
		f.UnloadAll("q", 4)
		f.AfterPeriods(2)
		require.EqualValues(f, 2, f.Describe("q").GetCounts().GetReady())
		remove.Force = true
		_, err = f.DeleteQueue(f.Ctx, remove)
		require.NoError(f, err)
		f.MakeQueue("q", 1)
		require.Empty(f, f.Poll("q", 1, 2*matchingtest.SchedulePeriod, 0))
	})
}

func TestSchedules_pointToTheTaskIntoWhichTheirsWasMerged(t *testing.T) {
	matchingtest.WithSchedule(t, 0, matching.Options{}, func(f *matchingtest.Fixture) {
		unique := f.AfterPeriods(0).GetSpec()
		unique.Task.Unique = &v1.Unique{Value: "v"}
		_, err := f.PutSchedule(f.Ctx, &v1.PutScheduleRequest{Namespace: "default", Queue: "q", Name: "s", Spec: unique})
		require.NoError(f, err)
		first, s := f.AfterPeriods(1).GetLastTaskId(), f.AfterPeriods(3)
		require.EqualValues(f, 4, s.GetFired())
		require.Equal(f, first, s.GetLastTaskId())
		require.EqualValues(f, 1, f.Describe("q").GetCounts().GetReady())
	})
}

func TestSchedules_waitForTheQuotaOfTheirNamespace(t *testing.T) {
	var room atomic.Int64
	matchingtest.WithSchedule(t, 0, matching.Options{AdmitTasks: func(context.Context, string, []int64) int { return int(room.Load()) }}, func(f *matchingtest.Fixture) {
		require.Zero(f, f.AfterPeriods(1).GetFired())
		room.Store(1)
		require.EqualValues(f, 2, f.AfterPeriods(1).GetFired())
	})
}

func TestSchedules_goOnAfterTheClockWasAhead(t *testing.T) {
	for _, by := range []time.Duration{100 * matchingtest.SchedulePeriod, 1000 * time.Hour} {
		matchingtest.InBubble(t, func(t *testing.T) {
			var ahead atomic.Int64
			f := matchingtest.TimelessFixture(t, matching.Options{Router: matchingtest.NewStore(t, ""), SetClocks: matchingtest.WallAhead(&ahead)})
			require.NoError(t, f.PutPeriodicSchedule("q", "s", 0))
			time.Sleep(matchingtest.SchedulePeriod / 2)
			ahead.Store(int64(by))
			require.EqualValues(t, 2, f.AfterPeriods(1).GetFired(), "one for all that were missed, and a regular one")
			ahead.Store(0)
			require.EqualValues(t, 3, f.AfterPeriods(1).GetFired())
		})
	}
}

func TestSchedules_ofAnIdleQueueNoticeThatTheClockWasAhead(t *testing.T) {
	matchingtest.InBubble(t, func(t *testing.T) {
		var ahead atomic.Int64
		ahead.Store(int64(1000 * time.Hour))
		f := matchingtest.TimelessFixture(t, matching.Options{Router: matchingtest.NewStore(t, ""), SetClocks: matchingtest.WallAhead(&ahead)})
		spec := &v1.ScheduleSpec{Every: durationpb.New(time.Hour), Task: &v1.TaskSpec{Kind: "k"}}
		_, err := f.PutSchedule(f.Ctx, &v1.PutScheduleRequest{Namespace: "default", Queue: "q", Name: "s", Spec: spec})
		require.NoError(t, err)
		time.Sleep(30 * time.Minute)
		require.False(t, f.InMemory(routing.Root("default", "q")))

		ahead.Store(0)
		time.Sleep(2 * time.Hour)
		require.EqualValues(t, 2, f.AfterPeriods(0).GetFired())
	})
}

func TestSchedules_areListedInPagesUpToTheirLimit(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), func(o *matching.Options) { o.Limits.ScheduleBytes = 1200 })
	want := []string{"a1", "a11", "a2", "c1", "d0"}
	f.MakeQueue("b", 1)
	for _, s := range append(want, "a1") {
		require.NoError(t, f.PutPeriodicSchedule(s[:1], s[1:], 0))
	}
	require.Equal(t, reason.TooManySchedules, reason.Of(f.PutPeriodicSchedule("a", "3", 0)))
	for size := int32(1); size <= 6; size++ {
		var got []string
		for token, more := "", true; more; more = token != "" {
			page, err := f.ListSchedules(f.Ctx, &v1.ListSchedulesRequest{Namespace: "default", PageSize: size, PageToken: token})
			require.NoError(t, err)
			for _, s := range page.GetSchedules() {
				got = append(got, s.GetQueue()+s.GetName())
			}
			token = page.GetNextPageToken()
		}
		require.Equal(t, want, got)
	}
}

func TestSchedules_fireOnceWhileNodesAreKilledAndNobodyPolls(t *testing.T) {
	matchingtest.InBubble(t, func(t *testing.T) {
		trial := &fires.Trial{Schedules: 15, Queues: 3, Minutes: 4}
		if tier.Long() {
			trial = &fires.Trial{Schedules: 10_000, Queues: 10, Minutes: 60}
		}
		store, rng := matchingtest.NewStore(t, ""), rand.New(rand.NewPCG(1, 2))
		r := &matchingtest.Ring{Place: func(routing.Partition) int { return -1 }, Engines: make([]*matching.Engine, 3)}
		spread := func(first, nodes int) {
			r.SetOwner(func(id routing.Partition) int { return (first + int(id.Hash()>>8)%nodes) % 3 })
		}
		var nodes [3]*matchingtest.MortalNode
		for i := range nodes {
			nodes[i] = matchingtest.NewMortalNode(t, store, r, i, true)
		}
		spread(0, 3)
		trial.Start = time.Now().Add(10 * time.Second).Truncate(time.Second)
		for i := range trial.Schedules {
			_, err := nodes[0].PutSchedule(t.Context(), trial.Put(i))
			require.NoError(t, err)
		}
		for minute := range trial.Minutes {
			time.Sleep(time.Until(trial.Start.Add(time.Duration(minute)*time.Minute + time.Second/2)))
			i := r.OwnerOf(routing.Root("default", trial.Queue(minute)))
			nodes[i].WritesLeft.Store(1 + rng.Int64N(10))
			time.Sleep(10 * time.Second)
			require.LessOrEqual(t, nodes[i].WritesLeft.Load(), int64(0))
			require.NoError(t, nodes[i].Stop(t.Context()))
			spread(i+1, 2)
			time.Sleep(20 * time.Second)
			nodes[i] = matchingtest.NewMortalNode(t, store, r, i, minute%2 == 1)
			spread(0, 3)
		}
		time.Sleep(time.Until(trial.End().Add(time.Minute)))
		for i := range trial.Queues {
			for f, queue := nodes[0], trial.Queue(i); f.Describe(queue).GetCounts().GetReady() > 0; {
				tasks := f.Poll(queue, 1000, time.Second, 0)
				for _, task := range tasks {
					trial.Saw(task)
				}
				f.Complete(queue, tasks...)
			}
		}
		figures, right := trial.Judge(time.Minute)
		t.Log(figures)
		require.True(t, right)
	})
}
