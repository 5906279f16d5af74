package matching

import (
	"cmp"
	"context"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/testclock"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/runner"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/queuerow"
)

func (e *Engine) PartitionPollTasks(ctx context.Context, preq *v1.PartitionPollTasksRequest) (*v1.PartitionPollTasksResponse, error) {
	req, h := preq.GetRequest(), preq.GetHeader()
	id, err := background.PartitionOf(h, req.GetNamespace(), req.GetQueue())
	if err != nil {
		return nil, err
	}
	if err := background.CheckOrigin(h, id); err != nil {
		return nil, err
	}
	call := newPoll(partition.Poll{Max: int(req.GetMaxTasks()), Identity: req.GetIdentity(), LeaseTime: req.GetLeaseTime().AsDuration()})
	p := &call.Poll
	p.Origin, p.Source = originOf(h.GetForward()), h.GetSource()
	p.MaxPerKey, p.Kinds, p.Heartbeat = req.GetMaxTasksPerKey(), req.GetKinds(), req.GetHeartbeatSeconds()
	p.Version = req.GetWorkerVersion()
	p.OnlyKinds = req.GetOnlyKinds()
	p.Isolates = req.GetIsolates()
	p.Batches = req.GetBatches()
	call.id = req.GetPollId()
	call.journalVersion = req.GetJournalVersion()
	p.OldJournals = e.takesOnlyOldJournals(req)
	p.Ref = e.pollRef(req)
	p.Waited = time.Duration(max(preq.GetWaited(), 0))
	wait := req.GetWait().AsDuration() // within the caller's deadline; see frontend
	p.NoWait = wait <= 0
	p.Until = e.Monotonic() + int64(wait)
	if e.options.Clock != nil && p.Origin == partition.FromWorker {
		p.Until += int64(testclock.MaxAhead) // It waits in real time, so only the timer below may end it.
	}
	var r *runner.Runner
	op := opRead
	if id.Sticky != "" && req.GetQueueMustExist() {
		op = opEnd // for a sticky queue, the only difference is that this creates nothing
	}
	acks := e.prepareCompletions(ctx, id, preq.GetComplete())
	counts, err := e.enter(ctx, h, id, op, func(to *runner.Runner) error {
		r = to
		return e.polls.enter(preq.GetPollId(), r, p, func() error {
			return acks.submitBefore(e.Env, func() error { return r.Submit(p, h.GetForward() != v1.Forward_FORWARD_TO_CHILD) })
		})
	})
	if err != nil {
		return nil, err
	}
	defer e.polls.end(preq.GetPollId(), p)
	if counts != nil && h.GetForward() == v1.Forward_FORWARD_UNSPECIFIED && r.Status.Backlog.Load() == 0 && queuerow.HasBacklog(counts) && queuerow.OlderCounts(h.GetCounts(), counts) {
		// The client does not know of a backlog elsewhere: it is told soon.
		wait = min(wait, routing.EmptyWait)
	}
	r.Status.PolledAt.Store(e.Monotonic())
	defer func() { r.Status.PolledAt.Store(e.Monotonic()) }()
	if !acks.wait(ctx) {
		wait = 0 // The caller has to see to the rest.
	}
	var over <-chan time.Time // never for a poll that does not wait: the partition ends it
	if !p.NoWait {
		timer := timers.Get().(*time.Timer)
		timer.Reset(wait)
		defer func() {
			timer.Stop() // nothing comes of it any more
			timers.Put(timer)
		}()
		over = timer.C
	}
	select {
	case <-runner.Answered(p):
	case <-over:
		r.Withdraw(p, partition.CancelPoll{Poll: p})
	case <-ctx.Done():
		r.Withdraw(p, partition.CancelPoll{Poll: p})
	}
	countPoll(r, p, call.elsewhere, ctx.Err())
	if call.mayHaveLost {
		return e.askToAbandon(&acks), nil
	}
	if p.Err != nil && len(p.Granted) > 0 {
		return e.undelivered(req, &acks, p.Err)
	}
	if p.Err != nil {
		return nil, p.Err
	}
	resp := call.elsewhere
	if p.Abandoned && len(resp.GetTasks()) > 0 {
		// The other partition may have changed hands since it heard of that.
		e.UndoPoll(id.Namespace, id.Queue, resp.Tasks, nil)
		return e.askToAbandon(&acks), nil
	}
	if resp == nil {
		if resp, err = e.pollResponse(r, p); err != nil {
			return e.undelivered(req, &acks, err)
		}
		if err := cmp.Or(e.addCheckpoints(ctx, r, p, resp.Tasks), e.AddJournals(ctx, r, p, resp.Tasks)); err != nil {
			e.UndoPoll(id.Namespace, id.Queue, resp.Tasks, nil)
			return e.undelivered(req, &acks, err)
		}
	}
	stale, head := p.Stale, p.Head
	runner.Recycle(p)
	if err := ctx.Err(); err != nil {
		tasks := resp.GetTasks()
		giveBack := func(ctx context.Context) { e.giveBack(ctx, id, tasks) }
		if h.GetForward() == v1.Forward_FORWARD_UNSPECIFIED {
			// An orderly stop waits for clients' calls before it unloads partitions. Afterwards
			// nobody could give the tasks back.
			giveBack(context.WithoutCancel(ctx))
		} else {
			// The partition that sent the poll waits for this answer, and may be the one whose
			// end a release has to wait for.
			e.Background(giveBack)
		}
		if len(tasks) > 0 && req.GetPollId() != "" {
			return e.askToAbandon(&acks), nil // Giving them back may fail.
		}
		return nil, err
	}
	return &v1.PartitionPollTasksResponse{
		Response: resp, Counts: counts, Stale: stale, TaskWaited: int64(head.Waited), TaskPriority: head.Priority,
		Completed: acks.done, CompletedUnsure: acks.unsure, CompletedUnread: acks.unread,
	}, nil
}

// originOf converts the direction of a poll. background.CheckOrigin has rejected unknown ones.
func originOf(h v1.Forward) partition.Origin {
	switch h {
	case v1.Forward_FORWARD_TO_PARENT:
		return partition.FromChild
	case v1.Forward_FORWARD_TO_CHILD:
		return partition.FromParent
	}
	return partition.FromWorker
}

// timers is a pool of stopped timers.
var timers = sync.Pool{New: func() any { return time.NewTimer(time.Hour) }}

// giveBackTime bounds the release of tasks whose poller has disconnected.
const giveBackTime = 5 * time.Second

// giveBack releases the tasks of a poll whose caller is gone, wherever they were leased. If
// that fails, the leases run out.
func (e *Engine) giveBack(ctx context.Context, id routing.Partition, tasks []*v1.LeasedTask) {
	if len(tasks) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, giveBackTime)
	defer cancel()
	req := &v1.ReleaseTasksRequest{Namespace: id.Namespace, Queue: id.Queue}
	for _, t := range tasks {
		req.LeaseTokens = append(req.LeaseTokens, t.GetLeaseToken())
	}
	if _, err := e.ReleaseTasks(ctx, req); err != nil {
		e.Log.Warn("a poller has disconnected; its tasks stay leased until it abandons the poll or their leases expire", "partition", id.String(), "tasks", len(tasks), "err", err)
	}
}

// UndoPoll hands back, in the background, the tasks and calls of a response that will not be sent.
func (e *Engine) UndoPoll(namespace, queue string, tasks []*v1.LeasedTask, waiting []*v1.WaitingCall) {
	id := routing.Root(namespace, queue)
	// The payloads must not stay in memory while the store is slow.
	leases := make([]*v1.LeasedTask, len(tasks))
	for i, t := range tasks {
		leases[i] = &v1.LeasedTask{LeaseToken: t.GetLeaseToken()}
	}
	e.Background(func(ctx context.Context) { e.giveBack(ctx, id, leases) })
	e.Decline(id, waiting)
}

// Dispatch describes a task whose lease has just become durable.
type Dispatch struct {
	Partition routing.Partition
	// Task is on its way to the worker, and must neither be changed nor kept.
	Task   *v1.LeasedTask
	Worker string
	// ReadyAt is when the task became ready for this attempt, and At is the current time.
	ReadyAt, At time.Time
}

// timedTask is a task with its times, in one allocation.
type timedTask struct {
	v1.LeasedTask
	addedAt, deadline timestamppb.Timestamp
}

func (e *Engine) pollResponse(r *runner.Runner, p *partition.Poll) (*v1.PollTasksResponse, error) {
	n := len(p.Granted)
	now := e.Now()
	jumps := now - e.Monotonic() // of the wall clock
	var answer struct {          // one allocation
		v1.PollTasksResponse
		now timestamppb.Timestamp
	}
	resp := &answer.PollTasksResponse
	resp.ServerTime = &answer.now
	convert.SetTimestamp(resp.ServerTime, now)
	if n == 0 {
		return resp, nil
	}
	resp.Tasks = make([]*v1.LeasedTask, n)
	tasks := make([]timedTask, n)
	tokens := make([]byte, 0, (routing.TokenSize+len(r.ID().Sticky))*n)
	var b rows.Body
	for i := range p.Granted {
		g := &p.Granted[i]
		if err := b.Decode(g.Body); err != nil {
			return nil, e.StoreError(err)
		}
		t := &tasks[i].LeasedTask
		resp.Tasks[i] = t
		convert.Leased(&b, t)
		t.Attempt, t.MaxAttempts, t.LastError = g.Attempt, g.MaxAttempts, g.LastError
		if g.Suspect {
			t.Suspect, t.Alone = new(true), new(g.Alone)
		}
		if g.Batch > 0 {
			t.Batch = new(g.Batch)
		}
		if g.Timeout > 0 {
			t.Timeout = durationpb.New(g.Timeout)
		}
		t.AddedAt, t.LeaseDeadline = &tasks[i].addedAt, &tasks[i].deadline
		convert.SetTimestamp(t.AddedAt, b.AddedAt)
		convert.SetTimestamp(t.LeaseDeadline, g.Deadline+jumps)
		at := len(tokens)
		tokens = routing.Token{Partition: r.ID().Number, UID: r.UID(), Seq: g.Seq, Nonce: g.Nonce, ID: b.ID, Sticky: r.ID().Sticky}.Append(tokens)
		t.LeaseToken = tokens[at:len(tokens):len(tokens)]
		if tell := e.options.OnDispatch; tell != nil {
			// The task may have been added by a node whose clock is ahead.
			tell(Dispatch{Partition: r.ID(), Task: t, Worker: p.Identity, ReadyAt: time.Unix(0, min(g.ReadyAt, now)), At: time.Unix(0, now)})
		}
	}
	return resp, nil
}
