package matching

import (
	"context"
	"strconv"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// The runner of forwarding: it makes the calls that the partition asks for.

const (
	// cancelTime is how long a forwarded poll may take to come back before its call is
	// broken off; tasks that it was given then wait until their leases run out.
	cancelTime = 2 * time.Second
	// childPollTime bounds a poll at a child.
	childPollTime = 5 * time.Second
	// forwardMargin is how much longer than its wait a forwarded poll may take.
	forwardMargin = 5 * time.Second
)

// startForward starts one of the partition's requests. Its answer comes as an event.
func (o *runner) startForward(request any) {
	switch r := request.(type) {
	case partition.ForwardPoll:
		ctx, cancel := context.WithCancel(o.forwards)
		l := &forwardedCall{id: o.engine.polls.newID(), breakOff: cancel}
		callerOf(r.P).forwarded = l
		go o.helped(func() { o.forwardPoll(ctx, r.P, l) }, func(err error) any { return partition.PollReturned{P: r.P, Err: err} })
	case partition.CancelForwarded:
		// The poll may be back, and forwarded anew, before the cancellation is sent.
		l := callerOf(r.P).forwarded
		go o.helped(func() { o.cancelForwarded(l) }, func(error) any { return partition.ForwardCancelled{} })
	case partition.PollChild:
		go o.helped(func() { o.pollChild(r.P, r.Offer) }, func(err error) any { return partition.PollReturned{P: r.P, Offer: r.Offer, Err: err} })
	case partition.OfferTasks:
		go o.helped(func() { o.offer(r) }, func(err error) any { return partition.OfferReturned{Err: err} })
	case partition.ShareSlots:
		go o.helped(func() { o.callForSlots(r) }, func(error) any { return r })
	case partition.FireSchedules:
		go o.helped(func() { o.fireSchedules(r) }, func(error) any { return partition.SchedulesFired{} })
	case partition.AskAllowance:
		go o.helped(func() { o.askAllowance(r.Ask) }, func(err error) any { return partition.AllowanceAnswered{Err: err} })
	case partition.RecallAllowance:
		go o.helped(func() { o.recallAllowance(r) }, func(err error) any { return partition.AllowanceReturned{From: r.From, Err: err} })
	default:
		panic("matching: unknown request")
	}
}

// pollCaller is a poll with what only the runner has to know of it.
type pollCaller struct {
	partition.Poll
	done      chan struct{}
	elsewhere *v1.PollTasksResponse // the tasks that it was given by another partition; nil for none
	forwarded *forwardedCall        // nil as long as it has not been at the parent
}

func callerOf(p *partition.Poll) *pollCaller { return p.Caller.(*pollCaller) }

// forwardedCall is one stay of a poll at the parent.
type forwardedCall struct {
	id       string
	breakOff context.CancelFunc
}

// pollIsBack tells the partition of a poll that was at another partition.
func (o *runner) pollIsBack(b partition.PollReturned, resp *v1.PartitionPollTasksResponse) {
	if b.Tasks = len(resp.GetResponse().GetTasks()); b.Tasks > 0 {
		callerOf(b.P).elsewhere = resp.GetResponse()
	}
	b.Stale = resp.GetStale()
	o.internal(b)
}

func (o *runner) forwardPoll(ctx context.Context, p *partition.Poll, l *forwardedCall) {
	defer l.breakOff()
	wait := time.Duration(max(p.Until-o.engine.monotonic(), 0))
	ctx, cancel := context.WithTimeout(ctx, wait+forwardMargin)
	defer cancel()
	to, _ := o.id.Parent()
	resp, local, err := o.pollAt(ctx, to, v1.Forward_FORWARD_TO_PARENT, p, wait, l.id)
	o.engine.metrics.forward("poll_parent", len(resp.GetResponse().GetTasks()) > 0, err)
	o.pollIsBack(partition.PollReturned{P: p, Local: local, Err: err}, resp)
}

// pollAt polls another partition in p's place.
func (o *runner) pollAt(ctx context.Context, to routing.Partition, direction v1.Forward, p *partition.Poll, wait time.Duration, id string) (*v1.PartitionPollTasksResponse, bool, error) {
	peer, local, err := o.engine.peers.Owner(to)
	if err != nil {
		return nil, local, err
	}
	resp, err := peer.PartitionPollTasks(ctx, &v1.PartitionPollTasksRequest{
		Header: &v1.PartitionHeader{Partition: to.Number, Forward: direction, Source: o.id.Number},
		PollId: id, Waited: int64(p.Waited),
		Request: &v1.PollTasksRequest{
			Namespace: to.Namespace, Queue: to.Queue, Identity: p.Identity, MaxTasks: int32(p.Max), MaxTasksPerKey: p.MaxPerKey,
			Wait: durationpb.New(wait), LeaseTime: leaseTimeProto(p.LeaseTime), HeartbeatSeconds: p.Heartbeat,
		},
	})
	return resp, local, err
}

func leaseTimeProto(d time.Duration) *durationpb.Duration {
	if d == 0 {
		return nil
	}
	return durationpb.New(d)
}

// CancelForwarded ends a forwarded poll where it is, so that nothing that it is given meanwhile is
// lost on the way.
func (o *runner) cancelForwarded(l *forwardedCall) {
	ctx, cancel := context.WithTimeout(o.forwards, cancelTime)
	defer cancel()
	to, _ := o.id.Parent()
	peer, _, err := o.engine.peers.Owner(to)
	if err == nil {
		_, err = peer.CancelPoll(ctx, &v1.CancelPollRequest{Namespace: to.Namespace, Queue: to.Queue, Partition: to.Number, PollId: l.id})
	}
	if err != nil {
		l.breakOff()
	}
	o.internal(partition.ForwardCancelled{})
}

func (o *runner) pollChild(p *partition.Poll, offer *partition.Offer) {
	ctx, cancel := context.WithTimeout(o.forwards, childPollTime)
	defer cancel()
	resp, _, err := o.pollAt(ctx, o.id.Sibling(offer.Source), v1.Forward_FORWARD_TO_CHILD, p, 0, "")
	o.engine.metrics.forward("poll_child", len(resp.GetResponse().GetTasks()) > 0, err)
	o.pollIsBack(partition.PollReturned{P: p, Offer: offer, Err: err}, resp)
}

func (o *runner) offer(r partition.OfferTasks) {
	hold := o.engine.options.Forwarding.OfferHold
	ctx, cancel := context.WithTimeout(o.offers, hold+forwardMargin)
	defer cancel()
	to, _ := o.id.Parent()
	peer, local, err := o.engine.peers.Owner(to)
	var resp *v1.OfferTasksResponse
	if err == nil {
		age := max(o.engine.now()-r.Oldest, 0)
		resp, err = peer.OfferTasks(ctx, &v1.OfferTasksRequest{
			Namespace: to.Namespace, Queue: to.Queue, Partition: to.Number, Source: o.id.Number,
			Tasks: int32(r.Tasks), Age: durationpb.New(time.Duration(age)), Hold: durationpb.New(hold), Priority: int32(r.Priority),
		})
	}
	o.engine.metrics.forward("offer", resp.GetTaken(), err)
	o.internal(partition.OfferReturned{Local: local, Taken: resp.GetTaken(), Err: err})
}

// maxOfferHold bounds what a child may ask for.
const maxOfferHold = 10 * time.Minute

// OfferTasks implements v1.MatchingServiceServer. An offer does not load a root: one
// that is not in memory has no pollers, and it tells its partitions when it is
// loaded.
func (e *Engine) OfferTasks(ctx context.Context, req *v1.OfferTasksRequest) (*v1.OfferTasksResponse, error) {
	id := routing.Partition{Namespace: req.GetNamespace(), Queue: req.GetQueue(), Number: req.GetPartition()}
	if err := checkNumber(id.Number); err != nil {
		return nil, err
	}
	if err := checkChild(id.Number, req.GetSource()); err != nil {
		return nil, err
	}
	c := &partition.Offer{Source: req.GetSource(), Oldest: e.now() - int64(max(req.GetAge().AsDuration(), 0)), Priority: uint8(min(max(req.GetPriority(), 0), rows.MaxPriority))}
	expect(c)
	var o *runner
	submit := func(to *runner) error {
		o = to
		return o.submit(c, false)
	}
	if id.IsRoot() {
		if to := e.present(id); to == nil || submit(to) != nil {
			return nil, errRootNotLoaded
		}
	} else if err := e.retryUnloaded(ctx, id, false, submit); err != nil {
		return nil, err
	}
	timer := time.NewTimer(min(max(req.GetHold().AsDuration(), 0), maxOfferHold))
	defer timer.Stop()
	select {
	case <-answerOf(c):
	case <-timer.C:
		o.withdraw(c)
	case <-ctx.Done():
		o.withdraw(c)
	}
	if c.Err != nil {
		return nil, c.Err
	}
	return &v1.OfferTasksResponse{Taken: c.Taken}, nil
}

var errRootNotLoaded = reason.New(codes.Unavailable, reason.NotReady, nil, "the root partition of the queue is not loaded, because no worker polls it")

// withdraw ends an offer and waits for its answer, which comes at once, or as soon as
// the poll that went to the child is back.
func (o *runner) withdraw(c *partition.Offer) {
	_ = o.submit(partition.WithdrawOffer{Offer: c}, false) // an owner that is stopping answers all offers
	<-answerOf(c)
}

// pollTable knows waiting polls by their ids, so that they can be ended by them.
type pollTable struct {
	mu      sync.Mutex
	prefix  string
	last    uint64
	byID    map[string]waitingPoll
	early   map[string]time.Time // cancelled before they came
	workers map[string]time.Time // refused until then
}

type waitingPoll struct {
	runner *runner
	poll   *partition.Poll
}

const (
	// earlyTime is how long a cancellation waits for its poll.
	earlyTime = 10 * time.Second
	// refuseTime is how long a worker whose polls were cancelled is refused.
	refuseTime = 30 * time.Second
	// tableLimit bounds early cancellations, and refused workers.
	tableLimit = 10_000
)

func (t *pollTable) init(seed uint64) {
	t.prefix = strconv.FormatUint(seed, 36) + "-"
	t.byID, t.early, t.workers = map[string]waitingPoll{}, map[string]time.Time{}, map[string]time.Time{}
}

// newID makes an id that no other poll in the cluster has.
func (t *pollTable) newID() string {
	t.mu.Lock()
	t.last++
	n := t.last
	t.mu.Unlock()
	return t.prefix + strconv.FormatUint(n, 36)
}

func (t *pollTable) begin(id string, o *runner, p *partition.Poll) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := t.refused(o.id, p.Identity); err != nil {
		return err
	}
	if id == "" {
		return nil
	}
	if _, ok := t.early[id]; ok {
		delete(t.early, id)
		p.NoWait = true
	}
	t.byID[id] = waitingPoll{o, p}
	return nil
}

// refused says that a worker's polls were cancelled a moment ago. The caller holds the lock.
func (t *pollTable) refused(id routing.Partition, identity string) error {
	if len(t.workers) > 0 {
		if until, ok := t.workers[workerKey(id, identity)]; ok && time.Now().Before(until) {
			return reason.New(codes.FailedPrecondition, reason.WorkerCancelled, map[string]string{"queue": id.Queue},
				"the polls of worker %q were cancelled less than 30 s ago", identity)
		}
	}
	return nil
}

func (t *pollTable) end(id string, p *partition.Poll) {
	if id == "" {
		return
	}
	t.mu.Lock()
	if t.byID[id].poll == p {
		delete(t.byID, id)
	}
	t.mu.Unlock()
}

func (t *pollTable) cancel(id string) (waitingPoll, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	w, ok := t.byID[id]
	if !ok {
		sweep(t.early, tableLimit)
		t.early[id] = time.Now().Add(earlyTime)
	}
	return w, ok
}

// sweep drops what is over when a table is full, and everything if that does not
// help: the table only spares some waiting.
func sweep(m map[string]time.Time, limit int) {
	if len(m) < limit {
		return
	}
	now := time.Now()
	for k, until := range m {
		if now.After(until) {
			delete(m, k)
		}
	}
	if len(m) >= limit {
		clear(m)
	}
}

// CancelPoll implements v1.MatchingServiceServer.
func (e *Engine) CancelPoll(_ context.Context, req *v1.CancelPollRequest) (*v1.CancelPollResponse, error) {
	if req.GetPollId() == "" {
		return nil, reason.New(codes.InvalidArgument, reason.InvalidRequest, nil, "the ID of the poll to cancel is missing")
	}
	w, ok := e.polls.cancel(req.GetPollId())
	if ok {
		_ = w.runner.submit(partition.CancelPoll{Poll: w.poll}, false) // an owner that is stopping answers all polls
	}
	return &v1.CancelPollResponse{Found: ok}, nil
}

func workerKey(id routing.Partition, identity string) string {
	return id.Namespace + "\x00" + id.Queue + "\x00" + identity
}

// CancelWorkerPolls implements v1.MatchingServiceServer.
func (e *Engine) CancelWorkerPolls(ctx context.Context, req *v1.CancelWorkerPollsRequest) (*v1.CancelWorkerPollsResponse, error) {
	id := routing.Partition{Namespace: req.GetNamespace(), Queue: req.GetQueue(), Number: req.GetPartition(), Sticky: req.GetStickyWorker()}
	if err := checkNumber(id.Number); err != nil {
		return nil, err
	}
	calls := e.calls.endPolls(id, req.GetIdentity())
	e.polls.mu.Lock()
	sweep(e.polls.workers, tableLimit)
	e.polls.workers[workerKey(id, req.GetIdentity())] = time.Now().Add(refuseTime)
	e.polls.mu.Unlock()
	o := e.present(id)
	if o == nil {
		return &v1.CancelWorkerPollsResponse{Cancelled: calls}, nil
	}
	c := &partition.CancelWorker{Identity: req.GetIdentity()}
	expect(c)
	if err := o.submit(c, false); err != nil {
		return &v1.CancelWorkerPollsResponse{Cancelled: calls}, nil // a stopping owner ends all polls
	}
	select {
	case <-answerOf(c):
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	return &v1.CancelWorkerPollsResponse{Cancelled: int32(c.N) + calls}, c.Err
}
