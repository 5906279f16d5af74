package matching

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
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

type taskUpdate = v1.UpdateTasksRequest

const (
	doCancel   = v1.TaskAction_TASK_ACTION_CANCEL
	doRedrive  = v1.TaskAction_TASK_ACTION_REDRIVE
	doRunNow   = v1.TaskAction_TASK_ACTION_RUN_NOW
	doDelay    = v1.TaskAction_TASK_ACTION_DELAY
	doPriority = v1.TaskAction_TASK_ACTION_SET_PRIORITY
	doMove     = v1.TaskAction_TASK_ACTION_MOVE
	doDrop     = v1.TaskAction_TASK_ACTION_DROP
)

// withUpdates runs a test in virtual time, with the queues "q" and "other".
func withUpdates(t *testing.T, config *v1.QueueConfig, test func(f *fixture)) {
	inBubble(t, func(t *testing.T) {
		f := timelessFixture(t, Options{Router: newStore(t, "")})
		f.createWith("q", config)
		f.createWith("other", &v1.QueueConfig{Partitions: 1})
		test(f)
	})
}

func (f *fixture) tryUpdate(req *taskUpdate) (*v1.Operation, error) {
	if req.Namespace, req.Queue = "default", "q"; req.OperationId == "" {
		req.OperationId = uuid.NewString()
	}
	req.All = req.Filter == nil && req.Ids == nil
	resp, err := f.UpdateTasks(f.ctx, req)
	return resp.GetOperation(), err
}

func (f *fixture) startUpdate(req *taskUpdate) string {
	f.Helper()
	op, err := f.tryUpdate(req)
	require.NoError(f, err)
	return op.GetId()
}

func (f *fixture) operation(id string) *v1.Operation {
	f.Helper()
	resp, err := f.GetOperation(f.ctx, &v1.GetOperationRequest{Namespace: "default", Queue: "q", Id: id})
	require.NoError(f, err)
	return resp.GetOperation()
}

// endOf lets virtual time pass until an operation has ended. Looking at it loads no partition.
func (f *fixture) endOf(id string) *v1.Operation {
	f.Helper()
	for range 3000 {
		if op := f.operation(id); op.GetEndedAt() != nil {
			return op
		}
		time.Sleep(100 * time.Millisecond)
	}
	f.Fatalf("the operation does not end: %v", f.operation(id))
	return nil
}

func (f *fixture) stopUpdate(id string) *v1.Operation {
	f.Helper()
	_, err := f.StopOperation(f.ctx, &v1.StopOperationRequest{Namespace: "default", Queue: "q", Id: id})
	require.NoError(f, err)
	return f.endOf(id)
}

func (f *fixture) addSpecs(n int, change func(i int, s *v1.TaskSpec)) (specs []*v1.TaskSpec) {
	for i := range n {
		s := spec(fmt.Sprint(i))
		if specs = append(specs, s); change != nil {
			change(i, s)
		}
	}
	for _, r := range f.add("q", specs...) {
		require.Nil(f, r.GetError())
	}
	return specs
}

// killReady makes the ready tasks of "q" dead, and counts that in deaths.
func (f *fixture) killReady(deaths map[string]int) {
	for f.describe("q").GetCounts().GetReady() > 0 {
		req := &v1.FailTasksRequest{Namespace: "default", Queue: "q"}
		for _, l := range f.poll("q", 1000, time.Second, time.Hour) {
			deaths[l.GetId()]++
			req.Failures = append(req.Failures, &v1.FailTasksRequest_Failure{LeaseToken: l.GetLeaseToken(), Error: "broken", NotRetryable: true})
		}
		_, err := f.FailTasks(f.ctx, req)
		require.NoError(f, err)
	}
}

func (f *fixture) requireSound(queue string) {
	f.Helper()
	require.Empty(f, f.repair(queue, false).GetFindings())
}

func TestUpdateTasks_eachActionChangesTheStatesThatItAppliesTo(t *testing.T) {
	hour := durationpb.New(time.Hour)
	dead := &v1.TaskFilter{States: []v1.TaskState{v1.TaskState_TASK_STATE_DEAD}}
	for _, c := range []struct {
		req              *taskUpdate
		after            string // the states of the tasks that were dead, retrying, leased, ready, delayed and held
		changed, skipped int64
	}{
		{&taskUpdate{Action: doCancel}, "CANCELLED CANCELLED CANCELLED CANCELLED CANCELLED CANCELLED", 6, 0},
		{&taskUpdate{Action: doCancel, DryRun: true}, "DEAD RETRYING LEASED READY DELAYED HELD", 6, 0},
		{&taskUpdate{Action: doCancel, Filter: dead}, "CANCELLED RETRYING LEASED READY DELAYED HELD", 1, 0},
		{&taskUpdate{Action: doCancel, Filter: &v1.TaskFilter{ErrorContains: "LATER"}}, "DEAD CANCELLED LEASED READY DELAYED HELD", 1, 0},
		{&taskUpdate{Action: doCancel, Filter: &v1.TaskFilter{Kinds: []string{"ready", "held"}}}, "DEAD RETRYING LEASED CANCELLED DELAYED CANCELLED", 2, 0},
		{&taskUpdate{Action: doDrop}, "CANCELLED CANCELLED LEASED CANCELLED CANCELLED CANCELLED", 5, 1},
		{&taskUpdate{Action: doRedrive}, "READY RETRYING LEASED READY DELAYED HELD", 1, 0},
		{&taskUpdate{Action: doRunNow}, "DEAD READY LEASED READY READY HELD", 2, 4},
		{&taskUpdate{Action: doDelay, Delay: durationpb.New(time.Minute)}, "DEAD RETRYING LEASED DELAYED DELAYED HELD", 2, 4},
		{&taskUpdate{Action: doPriority, Priority: 1}, "DEAD RETRYING LEASED READY DELAYED HELD", 5, 1},
		{&taskUpdate{Action: doPriority, Priority: 3}, "DEAD RETRYING LEASED READY DELAYED HELD", 0, 6},
		{&taskUpdate{Action: doMove, ToQueue: "other"}, "MOVED MOVED LEASED MOVED MOVED HELD", 4, 2},
	} {
		withUpdates(t, &v1.QueueConfig{Partitions: 1}, func(f *fixture) {
			var ids []string
			add := func(kind string, change func(*v1.TaskSpec)) {
				ids = append(ids, f.addSpecs(1, func(_ int, s *v1.TaskSpec) { s.Kind = kind; change(s) })[0].GetId())
			}
			plain := func(*v1.TaskSpec) {}
			add("dead", plain)
			f.killReady(map[string]int{})
			add("retrying", plain)
			f.fail("q", &v1.FailTasksRequest_Failure{LeaseToken: f.poll("q", 1, time.Second, 0)[0].GetLeaseToken(), Error: "later", RetryDelay: hour})
			add("leased", plain)
			f.poll("q", 1, time.Second, time.Hour)
			add("ready", plain)
			add("delayed", func(s *v1.TaskSpec) { s.Delay, s.TimeToLive = hour, durationpb.New(2*time.Hour) })
			add("held", func(s *v1.TaskSpec) { s.After = []*v1.TaskRef{{Id: ids[2]}} })
			delayed := f.get("q", ids[4])

			op := f.endOf(f.startUpdate(c.req))
			var after []any
			for i, id := range ids {
				task := f.get("q", id)
				after = append(after, task.GetState().String()[len("TASK_STATE_"):])
				if c.req.GetPriority() == 1 && i != 2 {
					require.EqualValues(f, 1, task.GetPriority())
				}
			}
			require.Equal(f, c.after+"\n", fmt.Sprintln(after...), "%v", c.req)
			require.Equal(f, []any{v1.Operation_STATE_DONE, c.changed, c.skipped}, []any{op.GetState(), op.GetChanged(), op.GetSkipped()}, "%v", c.req)
			f.requireSound("q")
			if c.req.GetAction() == doMove {
				moved := f.get("other", ids[4])
				require.Equal(f, delayed.GetRunAt().AsTime(), moved.GetRunAt().AsTime())
				require.WithinDuration(f, delayed.GetExpiresAt().AsTime(), moved.GetExpiresAt().AsTime(), time.Second)
				require.Equal(f, v1.TaskState_TASK_STATE_READY, f.get("other", ids[0]).GetState())
			}
		})
	}
}

// mortalCluster has three nodes, of which kill lets one die in the middle of a write.
type mortalCluster struct {
	t     *testing.T
	ring  *ring
	nodes [3]*mortalNode
}

func newMortalCluster(t *testing.T) *mortalCluster {
	c := &mortalCluster{t: t, ring: &ring{owner: func(routing.Partition) int { return -1 }, engines: make([]*Engine, 3)}}
	store := newStore(t, "")
	for i := range c.nodes {
		c.nodes[i] = newMortalNode(t, store, c.ring, i, true)
	}
	c.spread(0, 3)
	return c
}

func (c *mortalCluster) spread(first, nodes int) {
	c.ring.setOwner(func(id routing.Partition) int { return (first + int(id.Number)%nodes) % 3 })
}

// kill kills the owner of the root in every other round, and else that of another partition.
func (c *mortalCluster) kill(round int, rng *rand.Rand) {
	i := c.ring.ownerOf(routing.Root("default", "q").Sibling(int32(round % 2)))
	c.nodes[i].writesLeft.Store(1 + rng.Int64N(6))
	time.Sleep(2 * time.Second)
	require.NoError(c.t, c.nodes[i].Stop(c.t.Context()))
	c.spread(i+1, 2)
	time.Sleep(time.Second)
	c.nodes[i] = newMortalNode(c.t, c.nodes[i].Router, c.ring, i, rng.IntN(2) == 0)
	c.spread(0, 3)
}

func TestUpdateTasks_redrivesEachTaskOnceWhileOwnersDieAndTasksDieAgain(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		const tasks = 900
		c, rng, deaths := newMortalCluster(t), rand.New(rand.NewPCG(1, 2)), map[string]int{}
		c.nodes[0].createWith("q", &v1.QueueConfig{Partitions: 3})
		before := c.nodes[0].addSpecs(tasks, nil)
		c.nodes[0].killReady(deaths)
		id := c.nodes[0].startUpdate(&taskUpdate{Action: doRedrive, RateLimit: 30})
		later := c.nodes[0].addSpecs(30, nil)
		for round := range 8 {
			c.nodes[0].killReady(deaths)
			require.Nil(t, c.nodes[0].operation(id).GetEndedAt(), "round %d would test nothing", round)
			c.kill(round, rng)
		}
		// From here on, only the root's alarm can keep the operation going.
		c.kill(0, rng)
		op := c.nodes[0].endOf(id)
		c.nodes[0].killReady(deaths)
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
	inBubble(t, func(t *testing.T) {
		const tasks = 400
		c, rng := newMortalCluster(t), rand.New(rand.NewPCG(3, 4))
		c.nodes[0].createWith("q", &v1.QueueConfig{Partitions: 3, Ordered: true})
		c.nodes[0].createWith("other", &v1.QueueConfig{Partitions: 2, Ordered: true})
		want, got := map[string][]string{}, map[string][]string{}
		c.nodes[0].addSpecs(tasks, func(i int, s *v1.TaskSpec) {
			s.Id, s.Key = uuid.NewString(), fmt.Sprint(i%20) // These ids have no order.
			want[s.Key] = append(want[s.Key], s.Id)
		})
		c.nodes[0].pause()
		id := c.nodes[0].startUpdate(&taskUpdate{Action: doMove, ToQueue: "other", RateLimit: 30})
		for round := range 6 {
			c.kill(round, rng)
		}
		f := c.nodes[0]
		require.EqualValues(t, tasks, f.endOf(id).GetChanged())
		for f.describe("other").GetCounts().GetReady() > 0 {
			leased := f.poll("other", 100, time.Second, 0)
			for _, l := range leased {
				got[l.GetKey()] = append(got[l.GetKey()], l.GetId())
			}
			f.complete("other", leased...)
		}
		require.Equal(t, want, got)
		f.requireSound("q")
	})
}

func TestUpdateTasks_prioritiesChangeUnderWorkersWithoutBreakingTheLimitsOfKeys(t *testing.T) {
	two := int32(2)
	withUpdates(t, &v1.QueueConfig{Partitions: 1, KeyConcurrency: &two}, func(f *fixture) {
		rng, left := rand.New(rand.NewPCG(5, 6)), 300
		f.addSpecs(left, func(_ int, s *v1.TaskSpec) { s.Key, s.Priority = fmt.Sprint(rng.IntN(5)), 1+rng.Int32N(5) })
		var leased []*v1.LeasedTask
		for round := 0; left > 0; round++ {
			require.Less(f, round, 1000, "a key is stuck")
			if round%8 == 0 && round < 80 {
				f.startUpdate(&taskUpdate{Action: doPriority, Priority: 1 + rng.Int32N(5), RateLimit: 300})
			}
			leased = append(leased, f.poll("q", 4, 10*time.Millisecond, time.Hour)...)
			running := map[string]int32{}
			for _, l := range leased {
				running[l.GetKey()]++
				require.LessOrEqual(f, running[l.GetKey()], two)
			}
			leased = slices.DeleteFunc(leased, func(l *v1.LeasedTask) bool {
				switch rng.IntN(4) {
				case 0:
					f.fail("q", &v1.FailTasksRequest_Failure{LeaseToken: l.GetLeaseToken(), RetryDelay: durationpb.New(time.Millisecond)})
				case 1, 2:
					require.Equal(f, []string{""}, f.complete("q", l))
					left--
				default:
					return false
				}
				return true
			})
			time.Sleep(50 * time.Millisecond)
		}
		f.requireSound("q")
	})
}

func TestUpdateTasks_keepsItsRateOverAllPartitionsAndStopsWithExactCounts(t *testing.T) {
	withUpdates(t, &v1.QueueConfig{Partitions: 4}, func(f *fixture) {
		f.addSpecs(500, nil)
		id := f.startUpdate(&taskUpdate{Action: doCancel, RateLimit: 20})
		time.Sleep(10 * time.Second)
		running := f.operation(id)
		require.InDelta(f, 200, running.GetChanged(), 8)
		require.EqualValues(f, 500, running.GetTotal())
		op := f.stopUpdate(id)
		require.Equal(f, v1.Operation_STATE_STOPPED, op.GetState())
		time.Sleep(time.Minute)
		require.Equal(f, 500-op.GetChanged(), f.describe("q").GetCounts().GetReady())
		require.Equal(f, op.GetEndedAt().AsTime(), f.stopUpdate(id).GetEndedAt().AsTime())
	})
}

func TestUpdateTasks_aRepeatedRequestStartsNothing(t *testing.T) {
	withUpdates(t, &v1.QueueConfig{Partitions: 2}, func(f *fixture) {
		f.addSpecs(10, nil)
		f.endOf(f.startUpdate(&taskUpdate{OperationId: "once", Action: doDrop}))
		f.addSpecs(5, nil)
		op, err := f.tryUpdate(&taskUpdate{OperationId: "once", Action: doDrop})
		require.NoError(f, err)
		require.Equal(f, []any{v1.Operation_STATE_DONE, int64(10)}, []any{op.GetState(), op.GetChanged()})
		_, err = f.tryUpdate(&taskUpdate{OperationId: "once", Action: doCancel})
		require.Equal(f, reason.OperationExists, reason.Of(err))
		time.Sleep(time.Minute)
		require.EqualValues(f, 5, f.describe("q").GetCounts().GetReady())
	})
}

func TestUpdateTasks_takesATaskOnceHoweverOftenItIsNamed(t *testing.T) {
	withUpdates(t, &v1.QueueConfig{Partitions: 3}, func(f *fixture) {
		unique := f.addSpecs(2, func(_ int, s *v1.TaskSpec) { s.Unique = &v1.Unique{Value: "u"} })
		plain := f.addSpecs(3, nil)
		ids := []string{unique[0].GetId(), unique[1].GetId(), plain[0].GetId(), plain[0].GetId(), uuid.NewString()}
		op := f.endOf(f.startUpdate(&taskUpdate{Action: doDelay, Delay: durationpb.New(time.Hour), Ids: ids, RateLimit: 1}))
		require.Equal(f, []int64{2, 2, 0}, []int64{op.GetExamined(), op.GetChanged(), op.GetSkipped()})
		require.EqualValues(f, 2, f.describe("q").GetCounts().GetReady())
	})
}

func TestUpdateTasks_aLateStepOfAFormerRootChangesNothing(t *testing.T) {
	withUpdates(t, &v1.QueueConfig{Partitions: 1}, func(f *fixture) {
		f.addSpecs(3, nil)
		f.killReady(map[string]int{})
		id := f.startUpdate(&taskUpdate{Action: doRedrive, RateLimit: 1})
		root := routing.Root("default", "q")
		stored, err := f.StoredOperation(f.ctx, root, id)
		require.NoError(f, err)
		row, err := views.Stored(f.ctx, f.Queues, root, func(v *storage.View, uid uint64) (*rows.Operation, error) { return rows.GetOperation(v, uid, id) })
		require.NoError(f, err)
		late := &v1.StepOperationRequest{Operation: stored.GetOperation(), Number: row.Number, Part: stored.GetParts()[0], Limit: 10}
		f.endOf(id)
		f.killReady(map[string]int{})

		_, err = f.StepOperation(f.ctx, late)
		require.NoError(f, err)
		// The next operation deletes the part that has stopped it so far.
		f.endOf(f.startUpdate(&taskUpdate{Action: doRedrive, DryRun: true}))
		_, err = f.StepOperation(f.ctx, late)
		require.Equal(f, reason.OperationNotFound, reason.Of(err))
		require.EqualValues(f, 3, f.describe("q").GetCounts().GetDead())
	})
}

func TestUpdateTasks_aPartitionThatItHasEmptiedStaysUntilItHasEnded(t *testing.T) {
	withUpdates(t, &v1.QueueConfig{Partitions: 3}, func(f *fixture) {
		f.addTo("q", 0, specAt(0))
		f.addSpecs(60, nil)
		resize := func(n int32) {
			_, err := f.UpdateQueue(f.ctx, &v1.UpdateQueueRequest{Namespace: "default", Queue: "q", Config: &v1.QueueConfig{Partitions: n}})
			require.NoError(f, err)
		}
		resize(1)
		f.addSpecs(300, nil)
		id, root := f.startUpdate(&taskUpdate{Action: doCancel, RateLimit: 10}), routing.Root("default", "q")
		time.Sleep(20 * time.Second)
		kept, err := f.RetirePartition(f.ctx, root.Sibling(2))
		require.NoError(f, err)
		m, _, err := f.StoredMeta(f.ctx, root.Sibling(2))
		require.NoError(f, err)
		require.Equal(f, []int64{0, 1}, []int64{m.Counts.Tasks(), kept})
		resize(5)
		f.addSpecs(50, nil)
		require.EqualValues(f, 361, f.endOf(id).GetChanged())
		require.EqualValues(f, 50, f.describe("q").GetCounts().GetReady())
	})
}

func TestUpdateTasks_aMoveWaitsForRoomAndFailsWithoutItsDestination(t *testing.T) {
	withUpdates(t, &v1.QueueConfig{Partitions: 1}, func(f *fixture) {
		f.createWith("small", &v1.QueueConfig{Partitions: 1, MaxLength: 3})
		f.addSpecs(20, nil)
		_, err := f.tryUpdate(&taskUpdate{Action: doMove, ToQueue: "mistyped"})
		require.Equal(f, reason.QueueNotFound, reason.Of(err))
		id := f.startUpdate(&taskUpdate{Action: doMove, ToQueue: "small", RateLimit: 20})
		time.Sleep(20 * time.Second)
		require.Contains(f, f.operation(id).GetProblem(), "has reached its max_length")
		_, err = f.DeleteQueue(f.ctx, &v1.DeleteQueueRequest{Namespace: "default", Queue: "small", Force: true})
		require.NoError(f, err)
		op := f.endOf(id)
		require.Equal(f, v1.Operation_STATE_FAILED, op.GetState())
		require.Contains(f, op.GetProblem(), "was deleted")
		time.Sleep(10 * time.Second)
		counts := f.describe("q").GetCounts()
		require.EqualValues(f, 20-3, counts.GetReady()+counts.GetDead())
	})
}

func TestUpdateTasks_reachesStickyQueuesButMovesNothingOutOfThem(t *testing.T) {
	withUpdates(t, &v1.QueueConfig{Partitions: 1}, func(f *fixture) {
		poll := pollRequest("q", 1, time.Millisecond)
		poll.StickyWorker = "w"
		_, err := f.PollTasks(f.ctx, poll)
		require.NoError(f, err)
		_, err = f.AddTasks(f.ctx, &v1.AddTasksRequest{Namespace: "default", Queue: "q", StickyWorker: "w", Tasks: []*v1.TaskSpec{spec("p")}})
		require.NoError(f, err)
		require.EqualValues(f, 1, f.endOf(f.startUpdate(&taskUpdate{Action: doMove, ToQueue: "other"})).GetSkipped())
		require.EqualValues(f, 1, f.endOf(f.startUpdate(&taskUpdate{Action: doDrop})).GetChanged())
	})
}

func TestOperations_areLimitedListedAndForgotten(t *testing.T) {
	withUpdates(t, &v1.QueueConfig{Partitions: 1}, func(f *fixture) {
		list := func(runningOnly bool) (ids []string) {
			for req := (&v1.ListOperationsRequest{Namespace: "default", RunningOnly: runningOnly, PageSize: 7}); ; {
				resp, err := f.ListOperations(f.ctx, req)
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
		start := func(req *taskUpdate) {
			newestFirst = slices.Insert(newestFirst, 0, f.startUpdate(req))
			time.Sleep(time.Millisecond)
		}
		for range 110 {
			start(&taskUpdate{Action: doRedrive})
		}
		require.Equal(f, newestFirst, list(false), "their requests may still be repeated")
		time.Sleep(time.Duration(rows.DedupWindow))
		f.addSpecs(50, nil)
		for range api.MaxRunningOperations {
			start(&taskUpdate{Action: doCancel, RateLimit: api.MinOperationRate})
		}
		require.Equal(f, newestFirst[:100+api.MaxRunningOperations], list(false))
		require.Equal(f, newestFirst[:api.MaxRunningOperations], list(true))
		_, err := f.tryUpdate(&taskUpdate{Action: doRedrive})
		require.Equal(f, reason.TooManyOperations, reason.Of(err))
		f.requireSound("q")

		_, err = f.DeleteQueue(f.ctx, &v1.DeleteQueueRequest{Namespace: "default", Queue: "q", Force: true})
		require.NoError(f, err)
		f.createWith("q", nil)
		f.addSpecs(5, nil)
		time.Sleep(10 * time.Minute)
		require.Empty(f, list(false))
		require.EqualValues(f, 5, f.describe("q").GetCounts().GetReady())
	})
}
