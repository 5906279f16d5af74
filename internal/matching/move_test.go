package matching

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/owner"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/apierr"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

// mailRig is an engine whose deliveries a test can disturb.
type mailRig struct {
	*fixture
	// refuse, if set, says which requests do not arrive. After loseAnswer, no answer to a request with messages does.
	refuse     atomic.Pointer[func(*v1.DeliverMessagesRequest) bool]
	loseAnswer atomic.Bool
	engine     atomic.Pointer[Engine]
	// linked, if set, runs once, before the answer to a call of LinkTasks.
	linked atomic.Pointer[func()]
	// relink makes that call arrive again afterwards, as if its answer had been lost.
	relink atomic.Bool
}

type mailPeer struct {
	*Engine
	rig *mailRig
}

var errCut = errors.New("the connection is cut")

func (p mailPeer) DeliverMessages(ctx context.Context, req *v1.DeliverMessagesRequest) (*v1.DeliverMessagesResponse, error) {
	if refuse := p.rig.refuse.Load(); refuse != nil && (*refuse)(req) {
		return nil, errCut
	}
	lose := p.rig.loseAnswer.Load() && len(req.GetMessages()) > 0
	resp, err := p.Engine.DeliverMessages(ctx, req)
	if lose {
		return nil, errCut
	}
	return resp, err
}

func (p mailPeer) LinkTasks(ctx context.Context, req *v1.LinkTasksRequest) (*v1.LinkTasksResponse, error) {
	if then := p.rig.linked.Swap(nil); then != nil {
		resp, err := p.Engine.LinkTasks(ctx, req)
		if (*then)(); !p.rig.relink.Load() {
			return resp, err
		}
	}
	return p.Engine.LinkTasks(ctx, req)
}

func (r *mailRig) Owner(routing.Partition) (v1.MatchingServiceServer, bool, error) {
	if e := r.engine.Load(); e != nil {
		return mailPeer{e, r}, true, nil
	}
	return nil, false, errCut
}

func newMailRig(t *testing.T) *mailRig {
	t.Parallel()
	r := &mailRig{}
	r.fixture = newFixture(t, newStore(t, ""), r.setUp)
	r.engine.Store(r.Engine)
	return r
}

func (r *mailRig) setUp(o *Options) { o.Peers, o.AutoCreateQueues = r, false }

func (r *mailRig) restart() {
	require.NoError(r, r.Stop(r.ctx))
	r.fixture = newFixture(r.TB, r.Router, r.setUp)
	r.engine.Store(r.Engine)
}

func (r *mailRig) cut(refuse func(*v1.DeliverMessagesRequest) bool) { r.refuse.Store(&refuse) }

// set creates a queue, or replaces its configuration.
func (r *mailRig) set(queue string, c *v1.QueueConfig) {
	r.Helper()
	_, err := r.UpdateQueue(r.ctx, &v1.UpdateQueueRequest{Namespace: "default", Queue: queue, Config: c})
	if reason.Of(err) == reason.QueueNotFound {
		_, err = r.CreateQueue(r.ctx, &v1.CreateQueueRequest{Namespace: "default", Queue: queue, Config: c})
	}
	require.NoError(r, err)
}

func (r *mailRig) next(queue string) *v1.LeasedTask {
	r.Helper()
	var got []*v1.LeasedTask
	await.True(r, "a task is in "+queue, func() bool { got = r.poll(queue, 1, time.Second, 0); return len(got) > 0 })
	return got[0]
}

// killNext fails the next task of a queue for good.
func (r *mailRig) killNext(queue string) *v1.LeasedTask {
	r.Helper()
	l := r.next(queue)
	require.Nil(r, r.fail(queue, &v1.FailTasksRequest_Failure{LeaseToken: l.GetLeaseToken(), Error: "broken", NotRetryable: true}).GetError())
	return l
}

func (r *mailRig) addDead(queue string, tasks ...*v1.TaskSpec) {
	r.Helper()
	r.add(queue, tasks...)
	for range tasks {
		r.killNext(queue)
	}
}

func (f *fixture) pending(queue string, n int32) rows.PendingWork {
	d, err := views.Stored(f.ctx, f.Queues, routing.Root("default", queue).Sibling(n), func(v *storage.View, uid uint64) (rows.PendingWork, error) {
		return rows.ReadPendingWork(v, uid)
	})
	require.NoError(f, err)
	return d
}

func (r *mailRig) awaitStreams(queue string, some bool) {
	r.Helper()
	await.True(r, "the outbox has changed", func() bool { return len(r.pending(queue, 0).Streams) > 0 == some })
}

// specAt returns a task whose home is partition n of 2.
func specAt(n int32) *v1.TaskSpec {
	for {
		s := spec("p")
		if id, _ := apierr.ParseUUID(s.GetId()); routing.NewPlacement(2, nil, 0).Home(id) == n {
			return s
		}
	}
}

func TestDeadLetters_keepTheirTaskAndCanBeRedrivenToTheirOriginAtOnce(t *testing.T) {
	r := newMailRig(t)
	r.set("q", &v1.QueueConfig{Partitions: 2, DeadLetterQueue: "dlq", Ordered: true})
	r.set("dlq", &v1.QueueConfig{Partitions: 3})
	s := spec("payload")
	s.Key, s.Headers = "customer", map[string]string{"own": "header"}
	r.add("q", s)
	for lap := range int32(3) {
		r.killNext("q")
		got := r.killNext("dlq")
		require.Equal(t, []string{s.GetId(), "payload", "customer"}, []string{got.GetId(), string(got.GetPayload()), r.get("dlq", s.GetId()).GetKey()})
		require.Equal(t, map[string]string{
			"own": "header", api.HeaderOriginQueue: "q", api.HeaderOriginID: s.GetId(), api.HeaderAttempts: "1", api.HeaderLastError: "broken",
			api.HeaderDeadLetter: "true",
		}, got.GetHeaders())
		require.Equal(t, v1.TaskState_TASK_STATE_MOVED, r.get("q", s.GetId()).GetState())
		r.set("q", &v1.QueueConfig{Partitions: 2 + 5*lap, DeadLetterQueue: "dlq", Ordered: true})
		resp, err := r.RedriveDeadTasks(r.ctx, &v1.RedriveDeadTasksRequest{Namespace: "default", Queue: "dlq", All: true, ToQueue: "q"})
		require.NoError(t, err)
		require.EqualValues(t, 1, resp.GetRedriven())
		await.True(t, "it is found where it is now", func() bool { return r.get("q", s.GetId()).GetState() == v1.TaskState_TASK_STATE_READY })
	}
	_, err := r.CancelTask(r.ctx, &v1.CancelTaskRequest{Namespace: "default", Queue: "q", Id: s.GetId()})
	require.NoError(t, err)
}

func TestDeadLetters_areSentBackInOrderWhileOtherTasksStay(t *testing.T) {
	for name, ordered := range map[string]bool{"ordered": true, "unordered": false} {
		t.Run(name, func(t *testing.T) {
			r := newMailRig(t)
			r.set("origin", &v1.QueueConfig{DeadLetterQueue: "q", Ordered: true})
			r.set("q", &v1.QueueConfig{Partitions: 2, Ordered: ordered})
			var ids []string
			for _, priority := range []int32{1, 5, 4, 3, 2, 5, 3, 2} {
				s := spec("p")
				s.Key, s.Priority, ids = "k", priority, append(ids, s.GetId())
				r.addDead("origin", s)
			}
			await.True(t, "all have arrived", func() bool { c := r.describe("q").GetCounts(); return c.GetReady()+c.GetHeld() == 8 })
			leased, own := r.poll("q", 1, time.Minute, time.Hour)[0], spec("own")
			r.add("q", own)
			back := func(want int64, why string, req *v1.RedriveDeadTasksRequest) {
				t.Helper()
				req.ToQueue = "origin"
				n, err := r.redrive(req)
				require.Equal(t, []any{want, why}, []any{n, reason.Of(err)})
			}
			back(0, reason.TaskNotFound, &v1.RedriveDeadTasksRequest{Ids: []string{ids[1], own.GetId()}})
			back(0, reason.TaskNotFound, &v1.RedriveDeadTasksRequest{Ids: []string{leased.GetId()}})
			back(1, "", &v1.RedriveDeadTasksRequest{All: true, Limit: 1})
			back(2, "", &v1.RedriveDeadTasksRequest{Ids: []string{ids[3], ids[2]}})
			r.fail("q", &v1.FailTasksRequest_Failure{LeaseToken: leased.GetLeaseToken(), Error: "broken", NotRetryable: true})
			back(5, "", &v1.RedriveDeadTasksRequest{All: true})
			for _, i := range []int{1, 2, 3, 0, 4, 5, 6, 7} {
				got := r.next("origin")
				require.Equal(t, []string{ids[i], "broken", ""}, []string{got.GetId(), got.GetHeaders()[api.HeaderLastError], got.GetHeaders()[api.HeaderDeadLetter]})
				r.complete("origin", got)
			}
			require.Equal(t, own.GetId(), r.next("q").GetId())
		})
	}
}

func TestGetTask_namesTheTaskThatBlocksItsGroup(t *testing.T) {
	r := newMailRig(t)
	r.set("q", &v1.QueueConfig{Ordered: true})
	a, b, c := spec("a"), spec("b"), spec("c")
	a.Key, b.Key, c.Key = "k", "k", "k"
	r.add("q", a, b, c)
	require.Equal(t, a.GetId(), r.get("q", c.GetId()).GetBlockedBy())
	r.complete("q", r.next("q"))
	r.killNext("q")
	require.Equal(t, b.GetId(), r.get("q", c.GetId()).GetBlockedBy())
}

func TestDeadLetters_waitForTheirQueueAndGetANewIDIfTheirsIsTaken(t *testing.T) {
	r := newMailRig(t)
	s := spec("p")
	for _, queue := range []string{"a", "b"} {
		r.set(queue, nil)
		r.addDead(queue, s)
		r.unloadAll(queue, 1)
		r.set(queue, &v1.QueueConfig{DeadLetterQueue: "dlq"})
	}
	require.Equal(t, v1.TaskState_TASK_STATE_DEAD, r.get("a", s.GetId()).GetState())
	_, err := r.RedriveDeadTasks(r.ctx, &v1.RedriveDeadTasksRequest{Namespace: "default", Queue: "a", All: true, ToQueue: "dlq"})
	require.Equal(t, reason.QueueNotFound, reason.Of(err))
	_, err = r.CreateQueue(r.ctx, &v1.CreateQueueRequest{Namespace: "default", Queue: "dlq", Config: &v1.QueueConfig{DeadLetterQueue: "a"}})
	require.ErrorContains(t, err, "would form a cycle")
	r.set("dlq", nil)
	first, second := r.next("dlq"), r.next("dlq")
	require.NotEqual(t, first.GetId(), second.GetId())
	require.Equal(t, s.GetId(), second.GetHeaders()[api.HeaderOriginID])
	await.True(t, "the receipts are gone", func() bool { return !r.pending("dlq", 0).Receipts })
}

func TestOutbox_aTaskComesBackDeadIfItsDestinationIsDeleted(t *testing.T) {
	r := newMailRig(t)
	r.set("q", &v1.QueueConfig{DeadLetterQueue: "dlq", Ordered: true})
	r.set("dlq", nil)
	r.cut(func(*v1.DeliverMessagesRequest) bool { return true })
	s := spec("p")
	s.Key = "k"
	r.addDead("q", s)
	r.awaitStreams("q", true)
	_, err := r.DeleteQueue(r.ctx, &v1.DeleteQueueRequest{Namespace: "default", Queue: "dlq"})
	require.NoError(t, err)
	r.refuse.Store(nil)
	r.awaitStreams("q", false)
	got := r.get("q", s.GetId())
	require.Equal(t, []any{v1.TaskState_TASK_STATE_DEAD, "broken", int32(1)}, []any{got.GetState(), got.GetLastError(), got.GetAttempt()})
	_, err = r.RedriveDeadTasks(r.ctx, &v1.RedriveDeadTasksRequest{Namespace: "default", Queue: "q", All: true})
	require.NoError(t, err)
	r.complete("q", r.next("q"))
	check, err := r.RepairPartition(r.ctx, &v1.RepairPartitionRequest{Namespace: "default", Queue: "q"})
	require.NoError(t, err)
	require.Empty(t, check.GetReport().GetFindings())
}

// A moved task is not recognised by its id, so only the receipt keeps this one from arriving again.
func TestOutbox_aLostAnswerRepeatsNothingAlthoughTheDestinationIsRemoved(t *testing.T) {
	r := newMailRig(t)
	r.set("q", &v1.QueueConfig{DeadLetterQueue: "dlq"})
	r.set("dlq", &v1.QueueConfig{Partitions: 2})
	r.loseAnswer.Store(true)
	r.cut(func(req *v1.DeliverMessagesRequest) bool { return req.GetTicket() != 0 && len(req.GetMessages()) == 0 })
	r.addDead("q", specAt(1))
	r.complete("dlq", r.next("dlq"))

	dlq, muchLater := routing.Root("default", "dlq"), r.Now()+2*rows.DedupWindow
	r.set("dlq", &v1.QueueConfig{Partitions: 1})
	r.Shrink(r.ctx, dlq)
	require.EqualValues(t, 1, r.describe("dlq").GetQueue().GetReadPartitions())
	r.dropLeft(r.ctx, dlq, muchLater)
	kept, err := r.RetirePartition(r.ctx, routing.Root("default", "q"))
	require.NoError(t, err)
	require.Positive(t, kept, "the source has a message")

	r.restart() // Only its alarm loads the source.
	r.refuse.Store(nil)
	r.awaitStreams("q", false)
	require.Zero(t, r.describe("dlq").GetCounts().GetReady())
	r.dropLeft(r.ctx, dlq, muchLater)
	require.False(t, r.pending("dlq", 1).Receipts)
}

func TestOutbox_aPartitionThatIsDownBlocksNoOtherAndALateRequestHasNoEffect(t *testing.T) {
	r := newMailRig(t)
	r.set("q", nil)
	r.set("dlq", &v1.QueueConfig{Partitions: 2})
	var late atomic.Pointer[v1.DeliverMessagesRequest]
	r.cut(func(req *v1.DeliverMessagesRequest) bool {
		down := req.GetPartition() == 1 && len(req.GetMessages()) > 0
		if down {
			late.Store(req)
		}
		return down
	})
	blocked, free := specAt(1), specAt(0)
	r.addDead("q", blocked, free)
	r.set("q", &v1.QueueConfig{DeadLetterQueue: "dlq"})
	require.Equal(t, free.GetId(), r.next("dlq").GetId())
	await.True(t, "a request is delayed", func() bool { return late.Load() != nil })

	r.set("dlq", &v1.QueueConfig{Partitions: 1})
	r.refuse.Store(nil)
	got := r.next("dlq")
	require.Equal(t, blocked.GetId(), got.GetId())
	r.complete("dlq", got)
	r.set("dlq", &v1.QueueConfig{Partitions: 2})
	_, err := r.DeliverMessages(r.ctx, late.Load())
	require.NoError(t, err)
	require.Zero(t, r.describe("dlq").GetCounts().GetReady())
}

func TestAlarm_loadsAPartitionWithoutACallOnWhicheverNodeOwnsIt(t *testing.T) {
	// In virtual time, the task cannot come due before its node has stopped.
	inBubble(t, func(t *testing.T) {
		ring, fs := newCluster(t, 2, func(routing.Partition) int { return 0 }, nil)
		for queue, delay := range map[string]time.Duration{"soon": 2 * time.Second, "later": time.Hour} {
			s := spec("p")
			s.Delay = durationpb.New(delay)
			fs[0].add(queue, s)
		}
		require.NoError(t, fs[0].Stop(fs[0].ctx))
		require.NotZero(t, fs[1].pending("soon", 0).Alarm)
		ring.setOwner(func(routing.Partition) int { return 1 })
		await.True(t, "the partition is loaded", func() bool { return fs[1].isLoaded("soon", 0) })
		require.False(t, fs[1].isLoaded("later", 0))
	})
}

func TestOutbox_addsMergeAndACancelWaitsForItsAdd(t *testing.T) {
	r := newMailRig(t)
	r.set("q", nil)
	r.set("to", &v1.QueueConfig{Partitions: 2})
	message := func(number uint64, to int32, kind rows.MessageKind, s *v1.TaskSpec) partition.Diverted {
		id, _ := apierr.ParseUUID(s.GetId())
		body, _ := proto.Marshal(s)
		return partition.Diverted{To: rows.OutboxStream{Queue: "to", Partition: to, Tasks: true}, Message: rows.Message{Number: number, Kind: kind, ID: id, Body: body}}
	}
	cancelled, first, second := specAt(1), spec("1"), spec("2")
	first.Unique, second.Unique = &v1.Unique{Value: "u"}, &v1.Unique{Value: "u"}
	var tries atomic.Int32 // of the stream with the cancellation
	r.cut(func(req *v1.DeliverMessagesRequest) bool {
		return tries.Add(1-req.GetPartition()) < 2 && req.GetPartition() == 1
	})
	o, err := r.Runner(r.ctx, routing.Root("default", "q"), owner.ToUse)
	require.NoError(t, err)
	require.NoError(t, o.Request(&partition.UpdateStream{Stream: rows.TaskStream("to"), Divert: []partition.Diverted{
		message(1, 1, rows.MessageAdd, cancelled), message(2, 0, rows.MessageCancel, cancelled),
		message(3, rows.Unsorted, rows.MessageAdd, first), message(4, rows.Unsorted, rows.MessageAdd, second),
	}}))
	r.awaitStreams("q", false)
	require.Equal(t, v1.TaskState_TASK_STATE_CANCELLED, r.get("to", cancelled.GetId()).GetState())
	require.EqualValues(t, 1, r.describe("to").GetCounts().GetReady())
}
