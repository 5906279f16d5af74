package bulk_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

func stopUpdate(f *matchingtest.Fixture, id string) *v1.Operation {
	f.Helper()
	_, err := f.StopOperation(f.Ctx, &v1.StopOperationRequest{Namespace: "default", Queue: "q", Id: id})
	require.NoError(f, err)
	return f.EndOf(id)
}

func TestUpdateTasks_eachActionChangesTheStatesThatItAppliesTo(t *testing.T) {
	hour := durationpb.New(time.Hour)
	dead := &v1.TaskFilter{States: []v1.TaskState{v1.TaskState_TASK_STATE_DEAD}}
	for _, c := range []struct {
		req              *matchingtest.TaskUpdate
		after            string // the states of the tasks that were dead, retrying, leased, ready, delayed and held
		changed, skipped int64
	}{
		{&matchingtest.TaskUpdate{Action: matchingtest.DoCancel}, "CANCELLED CANCELLED CANCELLED CANCELLED CANCELLED CANCELLED", 6, 0},
		{&matchingtest.TaskUpdate{Action: matchingtest.DoCancel, DryRun: true}, "DEAD RETRYING LEASED READY DELAYED HELD", 6, 0},
		{&matchingtest.TaskUpdate{Action: matchingtest.DoCancel, Filter: dead}, "CANCELLED RETRYING LEASED READY DELAYED HELD", 1, 0},
		{&matchingtest.TaskUpdate{Action: matchingtest.DoCancel, Filter: &v1.TaskFilter{ErrorContains: "LATER"}}, "DEAD CANCELLED LEASED READY DELAYED HELD", 1, 0},
		{&matchingtest.TaskUpdate{Action: matchingtest.DoCancel, Filter: &v1.TaskFilter{Kinds: []string{"ready", "held"}}}, "DEAD RETRYING LEASED CANCELLED DELAYED CANCELLED", 2, 0},
		{&matchingtest.TaskUpdate{Action: matchingtest.DoDrop}, "CANCELLED CANCELLED LEASED CANCELLED CANCELLED CANCELLED", 5, 1},
		{&matchingtest.TaskUpdate{Action: matchingtest.DoRedrive}, "READY RETRYING LEASED READY DELAYED HELD", 1, 0},
		{&matchingtest.TaskUpdate{Action: matchingtest.DoRunNow}, "DEAD READY LEASED READY READY HELD", 2, 4},
		{&matchingtest.TaskUpdate{Action: matchingtest.DoDelay, Delay: durationpb.New(time.Minute)}, "DEAD RETRYING LEASED DELAYED DELAYED HELD", 2, 4},
		{&matchingtest.TaskUpdate{Action: matchingtest.DoPriority, Priority: 1}, "DEAD RETRYING LEASED READY DELAYED HELD", 5, 1},
		{&matchingtest.TaskUpdate{Action: matchingtest.DoPriority, Priority: 3}, "DEAD RETRYING LEASED READY DELAYED HELD", 0, 6},
		{&matchingtest.TaskUpdate{Action: matchingtest.DoMove, ToQueue: "other"}, "MOVED MOVED LEASED MOVED MOVED HELD", 4, 2},
	} {
		matchingtest.WithUpdates(t, &v1.QueueConfig{Partitions: 1}, func(f *matchingtest.Fixture) {
			var ids []string
			add := func(kind string, change func(*v1.TaskSpec)) {
				ids = append(ids, f.AddSpecs(1, func(_ int, s *v1.TaskSpec) { s.Kind = kind; change(s) })[0].GetId())
			}
			plain := func(*v1.TaskSpec) {}
			add("dead", plain)
			f.KillReady(map[string]int{})
			add("retrying", plain)
			f.FailTask("q", &v1.FailTasksRequest_Failure{LeaseToken: f.Poll("q", 1, time.Second, 0)[0].GetLeaseToken(), Error: "later", RetryDelay: hour})
			add("leased", plain)
			f.Poll("q", 1, time.Second, time.Hour)
			add("ready", plain)
			add("delayed", func(s *v1.TaskSpec) { s.Delay, s.TimeToLive = hour, durationpb.New(2*time.Hour) })
			add("held", func(s *v1.TaskSpec) { s.After = []*v1.TaskRef{{Id: ids[2]}} })
			delayed := f.Get("q", ids[4])

			op := f.EndOf(f.StartUpdate(c.req))
			var after []any
			for i, id := range ids {
				task := f.Get("q", id)
				after = append(after, task.GetState().String()[len("TASK_STATE_"):])
				if c.req.GetPriority() == 1 && i != 2 {
					require.EqualValues(f, 1, task.GetPriority())
				}
			}
			require.Equal(f, c.after+"\n", fmt.Sprintln(after...), "%v", c.req)
			require.Equal(f, []any{v1.Operation_STATE_DONE, c.changed, c.skipped}, []any{op.GetState(), op.GetChanged(), op.GetSkipped()}, "%v", c.req)
			f.RequireSound("q")
			if c.req.GetAction() == matchingtest.DoMove {
				moved := f.Get("other", ids[4])
				require.Equal(f, delayed.GetRunAt().AsTime(), moved.GetRunAt().AsTime())
				require.WithinDuration(f, delayed.GetExpiresAt().AsTime(), moved.GetExpiresAt().AsTime(), time.Second)
				require.Equal(f, v1.TaskState_TASK_STATE_READY, f.Get("other", ids[0]).GetState())
			}
		})
	}
}

func TestUpdateTasks_redrivesEachTaskOnceWhileOwnersDieAndTasksDieAgain(t *testing.T) {
	matchingtest.InBubble(t, func(t *testing.T) {
		const tasks = 900
		c, rng, deaths := matchingtest.NewMortalCluster(t), rand.New(rand.NewPCG(1, 2)), map[string]int{}
		c.Nodes[0].CreateWith("q", &v1.QueueConfig{Partitions: 3})
		before := c.Nodes[0].AddSpecs(tasks, nil)
		c.Nodes[0].KillReady(deaths)
		id := c.Nodes[0].StartUpdate(&matchingtest.TaskUpdate{Action: matchingtest.DoRedrive, RateLimit: 30})
		later := c.Nodes[0].AddSpecs(30, nil)
		for round := range 8 {
			c.Nodes[0].KillReady(deaths)
			require.Nil(t, c.Nodes[0].Operation(id).GetEndedAt(), "round %d would test nothing", round)
			c.Kill(round, rng)
		}
		// From here on, only the root's alarm can keep the operation going.
		c.Kill(0, rng)
		op := c.Nodes[0].EndOf(id)
		c.Nodes[0].KillReady(deaths)
		require.Equal(t, []any{v1.Operation_STATE_DONE, int64(tasks)}, []any{op.GetState(), op.GetChanged()})
		for _, s := range before {
			require.Equal(t, 2, deaths[s.GetId()])
		}
		for _, s := range later {
			require.Equal(t, 1, deaths[s.GetId()])
		}
	})
}

func TestUpdateTasks_movesGroupsOnceAndInOrderWhileOwnersDie(t *testing.T) {
	matchingtest.InBubble(t, func(t *testing.T) {
		const tasks = 400
		c, rng := matchingtest.NewMortalCluster(t), rand.New(rand.NewPCG(3, 4))
		c.Nodes[0].CreateWith("q", &v1.QueueConfig{Partitions: 3, Ordered: true})
		c.Nodes[0].CreateWith("other", &v1.QueueConfig{Partitions: 2, Ordered: true})
		want, got := map[string][]string{}, map[string][]string{}
		c.Nodes[0].AddSpecs(tasks, func(i int, s *v1.TaskSpec) {
			s.Id, s.Key = uuid.NewString(), fmt.Sprint(i%20) // These ids have no order.
			want[s.Key] = append(want[s.Key], s.Id)
		})
		pause(c.Nodes[0].Fixture)
		id := c.Nodes[0].StartUpdate(&matchingtest.TaskUpdate{Action: matchingtest.DoMove, ToQueue: "other", RateLimit: 30})
		for round := range 6 {
			c.Kill(round, rng)
		}
		f := c.Nodes[0]
		require.EqualValues(t, tasks, f.EndOf(id).GetChanged())
		for f.Describe("other").GetCounts().GetReady() > 0 {
			leased := f.Poll("other", 100, time.Second, 0)
			for _, l := range leased {
				got[l.GetKey()] = append(got[l.GetKey()], l.GetId())
			}
			f.Complete("other", leased...)
		}
		require.Equal(t, want, got)
		f.RequireSound("q")
	})
}

func TestUpdateTasks_prioritiesChangeUnderWorkersWithoutBreakingTheLimitsOfKeys(t *testing.T) {
	two := int32(2)
	matchingtest.WithUpdates(t, &v1.QueueConfig{Partitions: 1, KeyConcurrency: &two}, func(f *matchingtest.Fixture) {
		rng, left := rand.New(rand.NewPCG(5, 6)), 300
		f.AddSpecs(left, func(_ int, s *v1.TaskSpec) { s.Key, s.Priority = fmt.Sprint(rng.IntN(5)), 1+rng.Int32N(5) })
		var leased []*v1.LeasedTask
		for round := 0; left > 0; round++ {
			require.Less(f, round, 1000, "a key is stuck")
			if round%8 == 0 && round < 80 {
				f.StartUpdate(&matchingtest.TaskUpdate{Action: matchingtest.DoPriority, Priority: 1 + rng.Int32N(5), RateLimit: 300})
			}
			leased = append(leased, f.Poll("q", 4, 10*time.Millisecond, time.Hour)...)
			running := map[string]int32{}
			for _, l := range leased {
				running[l.GetKey()]++
				require.LessOrEqual(f, running[l.GetKey()], two)
			}
			leased = slices.DeleteFunc(leased, func(l *v1.LeasedTask) bool {
				switch rng.IntN(4) {
				case 0:
					f.FailTask("q", &v1.FailTasksRequest_Failure{LeaseToken: l.GetLeaseToken(), RetryDelay: durationpb.New(time.Millisecond)})
				case 1, 2:
					require.Equal(f, []string{""}, f.Complete("q", l))
					left--
				default:
					return false
				}
				return true
			})
			time.Sleep(50 * time.Millisecond)
		}
		f.RequireSound("q")
	})
}

func TestUpdateTasks_keepsItsRateOverAllPartitionsAndStopsWithExactCounts(t *testing.T) {
	matchingtest.WithUpdates(t, &v1.QueueConfig{Partitions: 4}, func(f *matchingtest.Fixture) {
		f.AddSpecs(500, nil)
		id := f.StartUpdate(&matchingtest.TaskUpdate{Action: matchingtest.DoCancel, RateLimit: 20})
		time.Sleep(10 * time.Second)
		running := f.Operation(id)
		require.InDelta(f, 200, running.GetChanged(), 8)
		require.EqualValues(f, 500, running.GetTotal())
		op := stopUpdate(f, id)
		require.Equal(f, v1.Operation_STATE_STOPPED, op.GetState())
		time.Sleep(time.Minute)
		require.Equal(f, 500-op.GetChanged(), f.Describe("q").GetCounts().GetReady())
		require.Equal(f, op.GetEndedAt().AsTime(), stopUpdate(f, id).GetEndedAt().AsTime())
	})
}

func TestUpdateTasks_aRepeatedRequestStartsNothing(t *testing.T) {
	matchingtest.WithUpdates(t, &v1.QueueConfig{Partitions: 2}, func(f *matchingtest.Fixture) {
		f.AddSpecs(10, nil)
		f.EndOf(f.StartUpdate(&matchingtest.TaskUpdate{OperationId: "once", Action: matchingtest.DoDrop}))
		f.AddSpecs(5, nil)
		op, err := f.TryUpdate(&matchingtest.TaskUpdate{OperationId: "once", Action: matchingtest.DoDrop})
		require.NoError(f, err)
		require.Equal(f, []any{v1.Operation_STATE_DONE, int64(10)}, []any{op.GetState(), op.GetChanged()})
		_, err = f.TryUpdate(&matchingtest.TaskUpdate{OperationId: "once", Action: matchingtest.DoCancel})
		require.Equal(f, reason.OperationExists, reason.Of(err))
		time.Sleep(time.Minute)
		require.EqualValues(f, 5, f.Describe("q").GetCounts().GetReady())
	})
}

func TestUpdateTasks_takesATaskOnceHoweverOftenItIsNamed(t *testing.T) {
	matchingtest.WithUpdates(t, &v1.QueueConfig{Partitions: 3}, func(f *matchingtest.Fixture) {
		unique := f.AddSpecs(2, func(_ int, s *v1.TaskSpec) { s.Unique = &v1.Unique{Value: "u"} })
		plain := f.AddSpecs(3, nil)
		ids := []string{unique[0].GetId(), unique[1].GetId(), plain[0].GetId(), plain[0].GetId(), uuid.NewString()}
		op := f.EndOf(f.StartUpdate(&matchingtest.TaskUpdate{Action: matchingtest.DoDelay, Delay: durationpb.New(time.Hour), Ids: ids, RateLimit: 1}))
		require.Equal(f, []int64{2, 2, 0}, []int64{op.GetExamined(), op.GetChanged(), op.GetSkipped()})
		require.EqualValues(f, 2, f.Describe("q").GetCounts().GetReady())
	})
}

func TestUpdateTasks_aLateStepOfAFormerRootChangesNothing(t *testing.T) {
	matchingtest.WithUpdates(t, &v1.QueueConfig{Partitions: 1}, func(f *matchingtest.Fixture) {
		f.AddSpecs(3, nil)
		f.KillReady(map[string]int{})
		id := f.StartUpdate(&matchingtest.TaskUpdate{Action: matchingtest.DoRedrive, RateLimit: 1})
		root := routing.Root("default", "q")
		stored, err := f.StoredOperation(f.Ctx, root, id)
		require.NoError(f, err)
		row, err := views.Stored(f.Ctx, f.Queues, root, func(v *storage.View, uid uint64) (*rows.Operation, error) { return rows.GetOperation(v, uid, id) })
		require.NoError(f, err)
		late := &v1.StepOperationRequest{Operation: stored.GetOperation(), Number: row.Number, Part: stored.GetParts()[0], Limit: 10}
		f.EndOf(id)
		f.KillReady(map[string]int{})

		_, err = f.StepOperation(f.Ctx, late)
		require.NoError(f, err)
		// The next operation deletes the part that has stopped it so far.
		f.EndOf(f.StartUpdate(&matchingtest.TaskUpdate{Action: matchingtest.DoRedrive, DryRun: true}))
		_, err = f.StepOperation(f.Ctx, late)
		require.Equal(f, reason.OperationNotFound, reason.Of(err))
		require.EqualValues(f, 3, f.Describe("q").GetCounts().GetDead())
	})
}

func TestUpdateTasks_aPartitionThatItHasEmptiedStaysUntilItHasEnded(t *testing.T) {
	matchingtest.WithUpdates(t, &v1.QueueConfig{Partitions: 3}, func(f *matchingtest.Fixture) {
		f.AddTo("q", 0, matchingtest.SpecAt(0))
		f.AddSpecs(60, nil)
		resize := func(n int32) {
			_, err := f.UpdateQueue(f.Ctx, &v1.UpdateQueueRequest{Namespace: "default", Queue: "q", Config: &v1.QueueConfig{Partitions: n}})
			require.NoError(f, err)
		}
		resize(1)
		f.AddSpecs(300, nil)
		id, root := f.StartUpdate(&matchingtest.TaskUpdate{Action: matchingtest.DoCancel, RateLimit: 10}), routing.Root("default", "q")
		time.Sleep(20 * time.Second)
		kept, err := f.RetirePartition(f.Ctx, root.Sibling(2))
		require.NoError(f, err)
		m, _, err := f.StoredMeta(f.Ctx, root.Sibling(2))
		require.NoError(f, err)
		require.Equal(f, []int64{0, 1}, []int64{m.Counts.Tasks(), kept})
		resize(5)
		f.AddSpecs(50, nil)
		require.EqualValues(f, 361, f.EndOf(id).GetChanged())
		require.EqualValues(f, 50, f.Describe("q").GetCounts().GetReady())
	})
}

func TestUpdateTasks_aMoveWaitsForRoomAndFailsWithoutItsDestination(t *testing.T) {
	matchingtest.WithUpdates(t, &v1.QueueConfig{Partitions: 1}, func(f *matchingtest.Fixture) {
		f.CreateWith("small", &v1.QueueConfig{Partitions: 1, MaxLength: 3})
		f.AddSpecs(20, nil)
		_, err := f.TryUpdate(&matchingtest.TaskUpdate{Action: matchingtest.DoMove, ToQueue: "mistyped"})
		require.Equal(f, reason.QueueNotFound, reason.Of(err))
		id := f.StartUpdate(&matchingtest.TaskUpdate{Action: matchingtest.DoMove, ToQueue: "small", RateLimit: 20})
		time.Sleep(20 * time.Second)
		require.Contains(f, f.Operation(id).GetProblem(), "has reached its max_length")
		_, err = f.DeleteQueue(f.Ctx, &v1.DeleteQueueRequest{Namespace: "default", Queue: "small", Force: true})
		require.NoError(f, err)
		op := f.EndOf(id)
		require.Equal(f, v1.Operation_STATE_FAILED, op.GetState())
		require.Contains(f, op.GetProblem(), "was deleted")
		time.Sleep(10 * time.Second)
		counts := f.Describe("q").GetCounts()
		require.EqualValues(f, 20-3, counts.GetReady()+counts.GetDead())
	})
}

func TestUpdateTasks_reachesStickyQueuesButMovesNothingOutOfThem(t *testing.T) {
	matchingtest.WithUpdates(t, &v1.QueueConfig{Partitions: 1}, func(f *matchingtest.Fixture) {
		poll := matchingtest.PollRequest("q", 1, time.Millisecond)
		poll.StickyWorker = "w"
		_, err := f.PollTasks(f.Ctx, poll)
		require.NoError(f, err)
		_, err = f.AddTasks(f.Ctx, &v1.AddTasksRequest{Namespace: "default", Queue: "q", StickyWorker: "w", Tasks: []*v1.TaskSpec{matchingtest.Spec("p")}})
		require.NoError(f, err)
		require.EqualValues(f, 1, f.EndOf(f.StartUpdate(&matchingtest.TaskUpdate{Action: matchingtest.DoMove, ToQueue: "other"})).GetSkipped())
		require.EqualValues(f, 1, f.EndOf(f.StartUpdate(&matchingtest.TaskUpdate{Action: matchingtest.DoDrop})).GetChanged())
	})
}

func TestOperations_areLimitedListedAndForgotten(t *testing.T) {
	matchingtest.WithUpdates(t, &v1.QueueConfig{Partitions: 1}, func(f *matchingtest.Fixture) {
		list := func(runningOnly bool) (ids []string) {
			for req := (&v1.ListOperationsRequest{Namespace: "default", RunningOnly: runningOnly, PageSize: 7}); ; {
				resp, err := f.ListOperations(f.Ctx, req)
				require.NoError(f, err)
				for _, op := range resp.GetOperations() {
					ids = append(ids, op.GetId())
				}
				if req.PageToken = resp.GetNextPageToken(); req.PageToken == "" {
					return ids
				}
			}
		}
		var newestFirst []string
		start := func(req *matchingtest.TaskUpdate) {
			newestFirst = slices.Insert(newestFirst, 0, f.StartUpdate(req))
			time.Sleep(time.Millisecond)
		}
		for range 110 {
			start(&matchingtest.TaskUpdate{Action: matchingtest.DoRedrive})
		}
		require.Equal(f, newestFirst, list(false), "their requests may still be repeated")
		time.Sleep(time.Duration(rows.DedupWindow))
		f.AddSpecs(50, nil)
		for range api.MaxRunningOperations {
			start(&matchingtest.TaskUpdate{Action: matchingtest.DoCancel, RateLimit: api.MinOperationRate})
		}
		require.Equal(f, newestFirst[:100+api.MaxRunningOperations], list(false))
		require.Equal(f, newestFirst[:api.MaxRunningOperations], list(true))
		_, err := f.TryUpdate(&matchingtest.TaskUpdate{Action: matchingtest.DoRedrive})
		require.Equal(f, reason.TooManyOperations, reason.Of(err))
		f.RequireSound("q")

		_, err = f.DeleteQueue(f.Ctx, &v1.DeleteQueueRequest{Namespace: "default", Queue: "q", Force: true})
		require.NoError(f, err)
		f.CreateWith("q", nil)
		f.AddSpecs(5, nil)
		time.Sleep(10 * time.Minute)
		require.Empty(f, list(false))
		require.EqualValues(f, 5, f.Describe("q").GetCounts().GetReady())
	})
}
