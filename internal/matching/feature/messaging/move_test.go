package messaging_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/owner"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/apierr"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

func addDead(r *matchingtest.MailRig, queue string, tasks ...*v1.TaskSpec) {
	r.Helper()
	r.Add(queue, tasks...)
	for range tasks {
		r.KillNext(queue)
	}
}

func awaitStreams(r *matchingtest.MailRig, queue string, some bool) {
	r.Helper()
	await.True(r, "the outbox has changed", func() bool { return len(r.Pending(queue, 0).Streams) > 0 == some })
}

func TestDeadLetters_keepTheirTaskAndCanBeRedrivenToTheirOriginAtOnce(t *testing.T) {
	r := matchingtest.NewMailRig(t)
	r.Set("q", &v1.QueueConfig{Partitions: 2, DeadLetterQueue: "dlq", Ordered: true})
	r.Set("dlq", &v1.QueueConfig{Partitions: 3})
	s := matchingtest.Spec("payload")
	s.Key, s.Headers = "customer", map[string]string{"own": "header"}
	r.Add("q", s)
	for lap := range int32(3) {
		r.KillNext("q")
		got := r.KillNext("dlq")
		require.Equal(t, []string{s.GetId(), "payload", "customer"}, []string{got.GetId(), string(got.GetPayload()), r.Get("dlq", s.GetId()).GetKey()})
		require.Equal(t, map[string]string{
			"own": "header", api.HeaderOriginQueue: "q", api.HeaderOriginID: s.GetId(), api.HeaderAttempts: "1", api.HeaderLastError: "broken",
			api.HeaderDeadLetter: "true",
		}, got.GetHeaders())
		require.Equal(t, v1.TaskState_TASK_STATE_MOVED, r.Get("q", s.GetId()).GetState())
		r.Set("q", &v1.QueueConfig{Partitions: 2 + 5*lap, DeadLetterQueue: "dlq", Ordered: true})
		resp, err := r.RedriveDeadTasks(r.Ctx, &v1.RedriveDeadTasksRequest{Namespace: "default", Queue: "dlq", All: true, ToQueue: "q"})
		require.NoError(t, err)
		require.EqualValues(t, 1, resp.GetRedriven())
		await.True(t, "it is found where it is now", func() bool { return r.Get("q", s.GetId()).GetState() == v1.TaskState_TASK_STATE_READY })
	}
	_, err := r.CancelTask(r.Ctx, &v1.CancelTaskRequest{Namespace: "default", Queue: "q", Id: s.GetId()})
	require.NoError(t, err)
}

func TestDeadLetters_areSentBackInOrderWhileOtherTasksStay(t *testing.T) {
	for name, ordered := range map[string]bool{"ordered": true, "unordered": false} {
		t.Run(name, func(t *testing.T) {
			r := matchingtest.NewMailRig(t)
			r.Set("origin", &v1.QueueConfig{DeadLetterQueue: "q", Ordered: true})
			r.Set("q", &v1.QueueConfig{Partitions: 2, Ordered: ordered})
			var ids []string
			for _, priority := range []int32{1, 5, 4, 3, 2, 5, 3, 2} {
				s := matchingtest.Spec("p")
				s.Key, s.Priority, ids = "k", priority, append(ids, s.GetId())
				addDead(r, "origin", s)
			}
			await.True(t, "all have arrived", func() bool { c := r.Describe("q").GetCounts(); return c.GetReady()+c.GetHeld() == 8 })
			leased, own := r.Poll("q", 1, time.Minute, time.Hour)[0], matchingtest.Spec("own")
			r.Add("q", own)
			back := func(want int64, why string, req *v1.RedriveDeadTasksRequest) {
				t.Helper()
				req.ToQueue = "origin"
				n, err := r.Redrive(req)
				require.Equal(t, []any{want, why}, []any{n, reason.Of(err)})
			}
			back(0, reason.TaskNotFound, &v1.RedriveDeadTasksRequest{Ids: []string{ids[1], own.GetId()}})
			back(0, reason.TaskNotFound, &v1.RedriveDeadTasksRequest{Ids: []string{leased.GetId()}})
			back(1, "", &v1.RedriveDeadTasksRequest{All: true, Limit: 1})
			back(2, "", &v1.RedriveDeadTasksRequest{Ids: []string{ids[3], ids[2]}})
			r.FailTask("q", &v1.FailTasksRequest_Failure{LeaseToken: leased.GetLeaseToken(), Error: "broken", NotRetryable: true})
			back(5, "", &v1.RedriveDeadTasksRequest{All: true})
			for _, i := range []int{1, 2, 3, 0, 4, 5, 6, 7} {
				got := r.Next("origin")
				require.Equal(t, []string{ids[i], "broken", ""}, []string{got.GetId(), got.GetHeaders()[api.HeaderLastError], got.GetHeaders()[api.HeaderDeadLetter]})
				r.Complete("origin", got)
			}
			require.Equal(t, own.GetId(), r.Next("q").GetId())
		})
	}
}

func TestGetTask_namesTheTaskThatBlocksItsGroup(t *testing.T) {
	r := matchingtest.NewMailRig(t)
	r.Set("q", &v1.QueueConfig{Ordered: true})
	a, b, c := matchingtest.Spec("a"), matchingtest.Spec("b"), matchingtest.Spec("c")
	a.Key, b.Key, c.Key = "k", "k", "k"
	r.Add("q", a, b, c)
	require.Equal(t, a.GetId(), r.Get("q", c.GetId()).GetBlockedBy())
	r.Complete("q", r.Next("q"))
	r.KillNext("q")
	require.Equal(t, b.GetId(), r.Get("q", c.GetId()).GetBlockedBy())
}

func TestDeadLetters_waitForTheirQueueAndGetANewIDIfTheirsIsTaken(t *testing.T) {
	r := matchingtest.NewMailRig(t)
	s := matchingtest.Spec("p")
	for _, queue := range []string{"a", "b"} {
		r.Set(queue, nil)
		addDead(r, queue, s)
		r.UnloadAll(queue, 1)
		r.Set(queue, &v1.QueueConfig{DeadLetterQueue: "dlq"})
	}
	require.Equal(t, v1.TaskState_TASK_STATE_DEAD, r.Get("a", s.GetId()).GetState())
	_, err := r.RedriveDeadTasks(r.Ctx, &v1.RedriveDeadTasksRequest{Namespace: "default", Queue: "a", All: true, ToQueue: "dlq"})
	require.Equal(t, reason.QueueNotFound, reason.Of(err))
	_, err = r.CreateQueue(r.Ctx, &v1.CreateQueueRequest{Namespace: "default", Queue: "dlq", Config: &v1.QueueConfig{DeadLetterQueue: "a"}})
	require.ErrorContains(t, err, "would form a cycle")
	r.Set("dlq", nil)
	first, second := r.Next("dlq"), r.Next("dlq")
	require.NotEqual(t, first.GetId(), second.GetId())
	require.Equal(t, s.GetId(), second.GetHeaders()[api.HeaderOriginID])
	await.True(t, "the receipts are gone", func() bool { return !r.Pending("dlq", 0).Receipts })
}

func TestOutbox_aTaskComesBackDeadIfItsDestinationIsDeleted(t *testing.T) {
	r := matchingtest.NewMailRig(t)
	r.Set("q", &v1.QueueConfig{DeadLetterQueue: "dlq", Ordered: true})
	r.Set("dlq", nil)
	r.Cut(func(*v1.DeliverMessagesRequest) bool { return true })
	s := matchingtest.Spec("p")
	s.Key = "k"
	addDead(r, "q", s)
	awaitStreams(r, "q", true)
	_, err := r.DeleteQueue(r.Ctx, &v1.DeleteQueueRequest{Namespace: "default", Queue: "dlq"})
	require.NoError(t, err)
	r.Refuse.Store(nil)
	awaitStreams(r, "q", false)
	got := r.Get("q", s.GetId())
	require.Equal(t, []any{v1.TaskState_TASK_STATE_DEAD, "broken", int32(1)}, []any{got.GetState(), got.GetLastError(), got.GetAttempt()})
	_, err = r.RedriveDeadTasks(r.Ctx, &v1.RedriveDeadTasksRequest{Namespace: "default", Queue: "q", All: true})
	require.NoError(t, err)
	r.Complete("q", r.Next("q"))
	check, err := r.RepairPartition(r.Ctx, &v1.RepairPartitionRequest{Namespace: "default", Queue: "q"})
	require.NoError(t, err)
	require.Empty(t, check.GetReport().GetFindings())
}

func TestDeleteQueue_waitsBrieflyForTheSourceOfATaskThatHasArrived(t *testing.T) {
	for name, c := range map[string]struct {
		force    bool
		cutOff   time.Duration
		wantDead int64
	}{
		"empty":             {cutOff: 100 * time.Millisecond},
		"with force":        {force: true, cutOff: 100 * time.Millisecond},
		"source stays away": {cutOff: 5 * time.Second, wantDead: 1},
	} {
		t.Run(name, func(t *testing.T) {
			matchingtest.MailRigInBubble(t, func(t *testing.T, r *matchingtest.MailRig) {
				r.Set("q", &v1.QueueConfig{DeadLetterQueue: "dlq"})
				r.Set("dlq", nil)
				r.LoseAnswer.Store(true)
				r.Cut(func(req *v1.DeliverMessagesRequest) bool { return req.GetTicket() != 0 && len(req.GetMessages()) == 0 })
				addDead(r, "q", matchingtest.Spec("p"))
				r.Complete("dlq", r.Next("dlq"))

				time.AfterFunc(c.cutOff, func() { r.Refuse.Store(nil) })
				_, err := r.DeleteQueue(r.Ctx, &v1.DeleteQueueRequest{Namespace: "default", Queue: "dlq", Force: c.force})
				require.NoError(t, err)
				awaitStreams(r, "q", false)
				require.Equal(t, c.wantDead, r.Describe("q").GetCounts().GetDead())
			})
		})
	}
}

// A moved task is not recognised by its id, so only the receipt keeps this one from arriving again.
func TestOutbox_aLostAnswerRepeatsNothingAlthoughTheDestinationIsRemoved(t *testing.T) {
	r := matchingtest.NewMailRig(t)
	r.Set("q", &v1.QueueConfig{DeadLetterQueue: "dlq"})
	r.Set("dlq", &v1.QueueConfig{Partitions: 2})
	r.LoseAnswer.Store(true)
	r.Cut(func(req *v1.DeliverMessagesRequest) bool { return req.GetTicket() != 0 && len(req.GetMessages()) == 0 })
	addDead(r, "q", matchingtest.SpecAt(1))
	r.Complete("dlq", r.Next("dlq"))

	dlq, muchLater := routing.Root("default", "dlq"), r.Now()+2*rows.DedupWindow
	r.Set("dlq", &v1.QueueConfig{Partitions: 1})
	r.Shrink(r.Ctx, dlq)
	require.EqualValues(t, 1, r.Describe("dlq").GetQueue().GetReadPartitions())
	r.DropLeft(r.Ctx, dlq, muchLater)
	kept, err := r.RetirePartition(r.Ctx, routing.Root("default", "q"))
	require.NoError(t, err)
	require.Positive(t, kept, "the source has a message")

	r.Restart() // Only its alarm loads the source.
	r.Refuse.Store(nil)
	awaitStreams(r, "q", false)
	require.Zero(t, r.Describe("dlq").GetCounts().GetReady())
	r.DropLeft(r.Ctx, dlq, muchLater)
	require.False(t, r.Pending("dlq", 1).Receipts)
}

func TestOutbox_aPartitionThatIsDownBlocksNoOtherAndALateRequestHasNoEffect(t *testing.T) {
	r := matchingtest.NewMailRig(t)
	r.Set("q", nil)
	r.Set("dlq", &v1.QueueConfig{Partitions: 2})
	var late atomic.Pointer[v1.DeliverMessagesRequest]
	r.Cut(func(req *v1.DeliverMessagesRequest) bool {
		down := req.GetPartition() == 1 && len(req.GetMessages()) > 0
		if down {
			late.Store(req)
		}
		return down
	})
	blocked, free := matchingtest.SpecAt(1), matchingtest.SpecAt(0)
	addDead(r, "q", blocked, free)
	r.Set("q", &v1.QueueConfig{DeadLetterQueue: "dlq"})
	require.Equal(t, free.GetId(), r.Next("dlq").GetId())
	await.True(t, "a request is delayed", func() bool { return late.Load() != nil })

	r.Set("dlq", &v1.QueueConfig{Partitions: 1})
	r.Refuse.Store(nil)
	got := r.Next("dlq")
	require.Equal(t, blocked.GetId(), got.GetId())
	r.Complete("dlq", got)
	r.Set("dlq", &v1.QueueConfig{Partitions: 2})
	_, err := r.DeliverMessages(r.Ctx, late.Load())
	require.NoError(t, err)
	require.Zero(t, r.Describe("dlq").GetCounts().GetReady())
}

func TestAlarm_loadsAPartitionWithoutACallOnWhicheverNodeOwnsIt(t *testing.T) {
	// In virtual time, the task cannot come due before its node has stopped.
	matchingtest.InBubble(t, func(t *testing.T) {
		ring, fs := matchingtest.NewCluster(t, 2, func(routing.Partition) int { return 0 }, nil)
		for queue, delay := range map[string]time.Duration{"soon": 2 * time.Second, "later": time.Hour} {
			s := matchingtest.Spec("p")
			s.Delay = durationpb.New(delay)
			fs[0].Add(queue, s)
		}
		require.NoError(t, fs[0].Stop(fs[0].Ctx))
		require.NotZero(t, fs[1].Pending("soon", 0).Alarm)
		ring.SetOwner(func(routing.Partition) int { return 1 })
		await.True(t, "the partition is loaded", func() bool { return fs[1].IsLoaded("soon", 0) })
		require.False(t, fs[1].IsLoaded("later", 0))
	})
}

func TestOutbox_addsMergeAndACancelWaitsForItsAdd(t *testing.T) {
	r := matchingtest.NewMailRig(t)
	r.Set("q", nil)
	r.Set("to", &v1.QueueConfig{Partitions: 2})
	message := func(number uint64, to int32, kind rows.MessageKind, s *v1.TaskSpec) partition.Diverted {
		id, _ := apierr.ParseUUID(s.GetId())
		body, _ := proto.Marshal(s)
		return partition.Diverted{To: rows.OutboxStream{Queue: "to", Partition: to, Tasks: true}, Message: rows.Message{Number: number, Kind: kind, ID: id, Body: body}}
	}
	cancelled, first, second := matchingtest.SpecAt(1), matchingtest.Spec("1"), matchingtest.Spec("2")
	first.Unique, second.Unique = &v1.Unique{Value: "u"}, &v1.Unique{Value: "u"}
	var tries atomic.Int32 // of the stream with the cancellation
	r.Cut(func(req *v1.DeliverMessagesRequest) bool {
		return tries.Add(1-req.GetPartition()) < 2 && req.GetPartition() == 1
	})
	o, err := r.Runner(r.Ctx, routing.Root("default", "q"), owner.ToUse)
	require.NoError(t, err)
	require.NoError(t, o.Request(&partition.UpdateStream{Stream: rows.TaskStream("to"), Divert: []partition.Diverted{
		message(1, 1, rows.MessageAdd, cancelled), message(2, 0, rows.MessageCancel, cancelled),
		message(3, rows.Unsorted, rows.MessageAdd, first), message(4, rows.Unsorted, rows.MessageAdd, second),
	}}))
	awaitStreams(r, "q", false)
	require.Equal(t, v1.TaskState_TASK_STATE_CANCELLED, r.Get("to", cancelled.GetId()).GetState())
	require.EqualValues(t, 1, r.Describe("to").GetCounts().GetReady())
}
