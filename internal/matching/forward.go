package matching

import (
	"context"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/owner"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/runner"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/fanout"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

const (
	// cancelTime is how long a forwarded poll may take to come back before its call is
	// broken off; tasks that it was given then wait until their leases run out.
	cancelTime = 2 * time.Second
	// childPollTime bounds a poll at a child.
	childPollTime = 5 * time.Second
	// forwardMargin is how much longer than its wait a forwarded poll may take.
	forwardMargin = 5 * time.Second
)

// pollCaller is a poll with its forwarding state.
type pollCaller struct {
	partition.Poll
	runner.Signal
	elsewhere      *v1.PollTasksResponse // the tasks that it was given by another partition; nil for none
	forwarded      *forwardedCall        // nil as long as it has not been at the parent
	id             string                // that the worker has given it, if any
	journalVersion int32
	// mayHaveLost says that it has an ID, and that another partition may have given it tasks that did not arrive here.
	mayHaveLost bool
}

func newPoll(p partition.Poll) *pollCaller {
	c := &pollCaller{Poll: p, Signal: runner.NewSignal()}
	c.Caller = c
	return c
}

func callerOf(p *partition.Poll) *pollCaller { return p.Caller.(*pollCaller) }

// forwardedCall is one forwarding of a poll to the parent.
type forwardedCall struct {
	id       string
	breakOff context.CancelFunc
}

// returned completes the event for a poll that was at another partition.
func returned(b partition.PollReturned, resp *v1.PartitionPollTasksResponse) partition.Event {
	caller := callerOf(b.P)
	if b.Tasks = len(resp.GetResponse().GetTasks()); b.Tasks > 0 {
		caller.elsewhere = resp.GetResponse()
	}
	caller.mayHaveLost = caller.id != "" && (resp.GetResponse().GetAbandon() || fanout.MayHaveLeased(b.Err))
	b.Stale = resp.GetStale() || caller.mayHaveLost
	return b
}

func (e *Engine) forwardPoll(ctx context.Context, r *runner.Runner, p *partition.Poll, l *forwardedCall) partition.Event {
	defer l.breakOff()
	wait := time.Duration(max(p.Until-e.Monotonic(), 0))
	ctx, cancel := context.WithTimeout(ctx, wait+forwardMargin)
	defer cancel()
	to, _ := r.ID().Parent()
	resp, local, err := e.pollAt(ctx, r, to, v1.Forward_FORWARD_TO_PARENT, p, wait, l.id)
	e.Forwarded("poll_parent", len(resp.GetResponse().GetTasks()) > 0, err)
	return returned(partition.PollReturned{P: p, Local: local, Err: err}, resp)
}

// pollAt polls another partition in p's place.
func (e *Engine) pollAt(ctx context.Context, r *runner.Runner, to routing.Partition, direction v1.Forward, p *partition.Poll, wait time.Duration, id string) (*v1.PartitionPollTasksResponse, bool, error) {
	peer, local, err := e.Peers.Owner(to)
	if err != nil {
		return nil, local, err
	}
	var kinds []string
	if p.OnlyKinds {
		kinds = p.Kinds
	}
	resp, err := peer.PartitionPollTasks(ctx, &v1.PartitionPollTasksRequest{
		Header: &v1.PartitionHeader{Partition: to.Number, Forward: direction, Source: r.ID().Number},
		PollId: id, Waited: int64(p.Waited),
		Request: &v1.PollTasksRequest{
			Namespace: to.Namespace, Queue: to.Queue, Identity: p.Identity, MaxTasks: int32(p.Max), MaxTasksPerKey: p.MaxPerKey,
			Wait: durationpb.New(wait), LeaseTime: leaseTimeProto(p.LeaseTime), HeartbeatSeconds: p.Heartbeat, WorkerVersion: p.Version,
			Kinds: kinds, OnlyKinds: p.OnlyKinds, Isolates: p.Isolates, PollId: callerOf(p).id, AbandonSeconds: int32(p.Ref.AbandonSeconds),
			JournalVersion: callerOf(p).journalVersion, Batches: p.Batches,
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

// cancelForwarded ends a forwarded poll where it is, so that nothing that it is given meanwhile is
// lost on the way.
func (e *Engine) cancelForwarded(r *runner.Runner, l *forwardedCall) partition.Event {
	ctx, cancel := context.WithTimeout(r.Alive(), cancelTime)
	defer cancel()
	to, _ := r.ID().Parent()
	peer, _, err := e.Peers.Owner(to)
	if err == nil {
		_, err = peer.CancelPoll(ctx, &v1.CancelPollRequest{Namespace: to.Namespace, Queue: to.Queue, Partition: to.Number, PollId: l.id})
	}
	if err != nil {
		l.breakOff()
	}
	return partition.ForwardCancelled{}
}

func (e *Engine) pollChild(r *runner.Runner, p *partition.Poll, offer *partition.Offer) partition.Event {
	ctx, cancel := context.WithTimeout(r.Alive(), childPollTime)
	defer cancel()
	resp, _, err := e.pollAt(ctx, r, r.ID().Sibling(offer.Source), v1.Forward_FORWARD_TO_CHILD, p, 0, "")
	e.Forwarded("poll_child", len(resp.GetResponse().GetTasks()) > 0, err)
	return returned(partition.PollReturned{P: p, Offer: offer, Err: err}, resp)
}

func (e *Engine) offer(r *runner.Runner, f partition.OfferTasks) partition.Event {
	hold := e.options.Forwarding.OfferHold
	ctx, cancel := context.WithTimeout(r.Serving(), hold+forwardMargin)
	defer cancel()
	to, _ := r.ID().Parent()
	peer, local, err := e.Peers.Owner(to)
	var resp *v1.OfferTasksResponse
	if err == nil {
		age := max(e.Now()-f.Oldest, 0)
		resp, err = peer.OfferTasks(ctx, &v1.OfferTasksRequest{
			Namespace: to.Namespace, Queue: to.Queue, Partition: to.Number, Source: r.ID().Number,
			Tasks: int32(f.Tasks), Age: durationpb.New(time.Duration(age)), Hold: durationpb.New(hold), Priority: int32(f.Priority),
			NothingFor: f.NothingFor,
		})
	}
	e.Forwarded("offer", resp.GetTaken(), err)
	return partition.OfferReturned{Local: local, Taken: resp.GetTaken(), Renewal: f.Renewal, Err: err}
}

// maxOfferHold bounds what a child may ask for.
const maxOfferHold = 10 * time.Minute

// OfferTasks waits until a poll can be sent to a child that has tasks. An offer does not load a root: one
// that is not in memory has no pollers, and it tells its partitions when it is
// loaded.
func (e *Engine) OfferTasks(ctx context.Context, req *v1.OfferTasksRequest) (*v1.OfferTasksResponse, error) {
	id, err := background.Addressed(req)
	if err != nil {
		return nil, err
	}
	if err := background.CheckChild(id.Number, req.GetSource()); err != nil {
		return nil, err
	}
	c := &partition.Offer{Source: req.GetSource(), Oldest: e.Now() - int64(max(req.GetAge().AsDuration(), 0)), Priority: uint8(min(max(req.GetPriority(), 0), rows.MaxPriority))}
	c.NothingFor = req.GetNothingFor()
	var r *runner.Runner
	submit := func(to *runner.Runner) error {
		r = to
		return r.Submit(c, false)
	}
	if id.IsRoot() {
		if to := e.Present(id); to == nil || submit(to) != nil {
			return nil, background.ErrRootNotLoaded
		}
	} else if err := e.WithRunner(ctx, id, owner.ToUse, submit); err != nil {
		return nil, err
	}
	timer := time.NewTimer(min(max(req.GetHold().AsDuration(), 0), maxOfferHold))
	defer timer.Stop()
	select {
	case <-runner.Answered(c):
	case <-timer.C:
		r.Withdraw(c, partition.WithdrawOffer{Offer: c})
	case <-ctx.Done():
		r.Withdraw(c, partition.WithdrawOffer{Offer: c})
	}
	if c.Err != nil {
		return nil, c.Err
	}
	return &v1.OfferTasksResponse{Taken: c.Taken}, nil
}
