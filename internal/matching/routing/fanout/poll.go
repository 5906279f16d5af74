package fanout

import (
	"context"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// PollTasks leases tasks; see TaskService. While the queue's backlogs are known, a poll may
// wait at several partitions, one after another.
func (q *Queues) PollTasks(ctx context.Context, req *v1.PollTasksRequest) (*v1.PollTasksResponse, error) {
	if req.GetComplete() != nil {
		return q.completeAndPoll(ctx, req)
	}
	return q.pollTasks(ctx, req, &pollTurns{})
}

func (q *Queues) pollTasks(ctx context.Context, req *v1.PollTasksRequest, turns *pollTurns) (*v1.PollTasksResponse, error) {
	until := time.Now().Add(req.GetWait().AsDuration())
	resp, err := q.poll(ctx, req, turns, until)
	if err == nil && len(resp.GetTasks()) == 0 && !resp.GetAbandon() && q.deletedBefore(ctx, req, until) {
		q.forgetCounts(req.GetNamespace(), req.GetQueue())
		return nil, queueNotFound(req.GetQueue())
	}
	return resp, err
}

// deletedTime bounds how long a poll that has ended waits for its queue's row.
const deletedTime = 2 * time.Second

// deletedBefore reports whether a poll has ended ahead of time because its queue was deleted. Partitions end their polls
// in the same way whenever they leave memory, so only the queue's row can tell.
func (q *Queues) deletedBefore(ctx context.Context, req *v1.PollTasksRequest, until time.Time) bool {
	for pause := pace.Doubling(firstPause, lastPause); time.Now().Before(until); {
		read, cancel := context.WithTimeout(ctx, deletedTime)
		row, err := q.GetRow(read, req.GetNamespace(), req.GetQueue())
		cancel()
		// A deletion that is under way may still be called off.
		if !row.GetDeleting() || !pause.Sleep(ctx) {
			return reason.Of(err) == reason.QueueNotFound
		}
	}
	return false
}

func (q *Queues) poll(ctx context.Context, req *v1.PollTasksRequest, turns *pollTurns, until time.Time) (*v1.PollTasksResponse, error) {
	if w := req.GetStickyWorker(); w != "" {
		return q.pollFrom(ctx, nil, nil, routing.Partition{Namespace: req.GetNamespace(), Queue: req.GetQueue(), Sticky: w}, req, turns)
	}
	resp, err := q.pollInTurns(ctx, req, turns, until)
	wait := req.GetWait().AsDuration()
	if err != nil || len(resp.GetTasks()) > 0 || turns.stale || turns.completions != nil || wait <= 0 || wait >= shortWait || ctx.Err() != nil {
		return resp, err
	}
	// It takes partitions some time to find out that another one has a poll or a task. A wait that may be shorter than
	// that ends with a look at all of them, unless it is short only for the sake of completions.
	last := withWait(req, 0)
	resp, _, err = q.pollTurn(ctx, last, &pollTurns{waited: wait}, 0, false)
	if err != nil {
		return q.emptyInsteadOf(req, err), nil
	}
	return resp, nil
}

// withWait returns a shallow copy of a poll with another wait, and without its completions.
func withWait(req *v1.PollTasksRequest, wait time.Duration) *v1.PollTasksRequest {
	return &v1.PollTasksRequest{
		Namespace: req.GetNamespace(), Queue: req.GetQueue(), StickyWorker: req.GetStickyWorker(), QueueMustExist: req.GetQueueMustExist(),
		Identity: req.GetIdentity(), WorkerVersion: req.GetWorkerVersion(), Kinds: req.GetKinds(), OnlyKinds: req.GetOnlyKinds(),
		MaxTasks: req.GetMaxTasks(), MaxTasksPerKey: req.GetMaxTasksPerKey(), LeaseTime: req.GetLeaseTime(), HeartbeatSeconds: req.GetHeartbeatSeconds(),
		JournalVersion: req.GetJournalVersion(), Batches: req.GetBatches(),
		Isolates: req.GetIsolates(), PollId: req.GetPollId(), AbandonSeconds: req.GetAbandonSeconds(), Wait: durationpb.New(wait),
	}
}

// shortWait is the wait from which on a poll finds what there is wherever it waits.
const shortWait = time.Second

func (q *Queues) pollInTurns(ctx context.Context, req *v1.PollTasksRequest, turns *pollTurns, until time.Time) (*v1.PollTasksResponse, error) {
	left := req.GetWait().AsDuration()
	for first := true; ; first = false {
		resp, again, err := q.pollTurn(ctx, req, turns, left, first && !req.GetQueueMustExist())
		if err != nil && !first && ctx.Err() == nil {
			switch reason.Of(err) {
			case reason.NotReady, reason.ShuttingDown, reason.WorkerCancelled, reason.PartitionMoved: // it has waited in vain, no more
				return q.emptyInsteadOf(req, err), nil
			}
		}
		if err != nil || !again || turns.stale {
			return resp, err
		}
		if left = time.Until(until); left <= 0 {
			return resp, nil
		}
	}
}

// pollTurn polls one partition for a turn of what is left of a poll's wait. again says that
// it should be tried elsewhere: its turn was over, or something new is known. Only the first
// turn may create the queue: a poll that waits does not bring back one that was deleted.
func (q *Queues) pollTurn(ctx context.Context, req *v1.PollTasksRequest, turns *pollTurns, left time.Duration, create bool) (resp *v1.PollTasksResponse, again bool, err error) {
	id := routing.Partition{Namespace: req.GetNamespace(), Queue: req.GetQueue()}
	wait := req.GetWait().AsDuration()
	whole := newPollWait(left)
	err = q.withCounts(ctx, id.Namespace, id.Queue, create, func(e *queueEntry, k *known) (err error) {
		if rest, again := whole.next(); again {
			left = rest
		}
		turns.waited = max(turns.waited, wait-left)
		at, turn := e.choosePoll(k, turns, left)
		turns.head = routing.Head{}
		defer func() { e.polls.end(at, turns.head) }()
		part := req
		if turn < wait {
			part = withWait(req, turn)
		}
		began := time.Now()
		resp, err = q.pollFrom(ctx, e, k, id.Sibling(at), part, turns)
		if err != nil || wait > 0 {
			again = len(resp.GetTasks()) == 0 && (turn < left && time.Since(began) >= turn || e.known.Load() != k)
			return err
		}
		// A poll that does not wait finds nothing only when there is nothing.
		n := k.counts.GetRead()
		for i := int32(1); i < n && len(resp.GetTasks()) == 0 && !resp.GetAbandon() && err == nil; i++ {
			resp, err = q.pollFrom(ctx, e, k, id.Sibling((at+i)%n), req, turns)
			turns.head = routing.Head{} // The chosen partition had nothing.
		}
		return err
	})
	if err != nil {
		return nil, false, err
	}
	return resp, again, nil
}

func (q *Queues) pollFrom(ctx context.Context, e *queueEntry, k *known, id routing.Partition, req *v1.PollTasksRequest, turns *pollTurns) (*v1.PollTasksResponse, error) {
	preq := &v1.PartitionPollTasksRequest{Header: &v1.PartitionHeader{Partition: id.Number, StickyWorker: id.Sticky, Counts: k.asHeader()}, Request: req}
	preq.Waited = int64(turns.waited)
	preq.Complete = turns.completions.split(ctx, id)
	var resp *v1.PollTasksResponse
	wait := newPollWait(req.GetWait().AsDuration())
	err := q.callOwner(ctx, id, func(peer v1.MatchingServiceServer) error {
		if left, again := wait.next(); again {
			preq.Waited = int64(turns.waited + req.GetWait().AsDuration() - left)
			preq.Request = withWait(req, left)
		}
		r, err := peer.PartitionPollTasks(ctx, preq)
		if preq.Complete != nil {
			preq.Complete = nil
			turns.completions.handleAnswer(ctx, r)
		}
		if err != nil {
			// Of the errors that callOwner repeats, this one may hide leases.
			if req.GetPollId() == "" || reason.Of(err) != reason.OutcomeUnknown {
				return err
			}
			r = AskToAbandon(q.now())
		}
		resp, turns.stale = r.GetResponse(), r.GetStale()
		turns.head = routing.Head{Waited: time.Duration(r.GetTaskWaited()), Priority: r.GetTaskPriority()}
		if e != nil {
			e.learn(r.GetCounts())
		}
		if resp != nil {
			resp.Hint = q.hint(e, k, id)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return resp, nil
}

// pollWait is how long a poll waits, over all its tries: one whose partition moves, or whose counts were out of date, does
// not begin anew.
type pollWait struct {
	until time.Time
	tries int
}

func newPollWait(d time.Duration) pollWait { return pollWait{until: time.Now().Add(d)} }

// next begins a try. again says that there was one before, and left is what it has left of the wait.
func (w *pollWait) next() (left time.Duration, again bool) {
	if w.tries++; w.tries == 1 {
		return 0, false
	}
	return max(time.Until(w.until), 0), true
}
