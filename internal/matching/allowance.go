package matching

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/allowance"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

// The messages by which partitions share the rate limit of their queue; package allowance has the protocol.

// allowanceTime bounds a question about an allowance. Polls that do not wait wait for it.
const allowanceTime = 2 * time.Second

func reportProto(r allowance.Report) *v1.AllowanceReport {
	return &v1.AllowanceReport{Uid: r.UID, Used: r.Used, Returned: r.Returned}
}

func reportOf(r *v1.AllowanceReport) allowance.Report {
	return allowance.Report{UID: r.GetUid(), Used: r.GetUsed(), Returned: r.GetReturned()}
}

// askAllowance asks the root for an allowance.
func (o *runner) askAllowance(q allowance.Ask) {
	ctx, cancel := context.WithTimeout(o.forwards, allowanceTime)
	defer cancel()
	var resp *v1.TakeAllowanceResponse
	peer, _, err := o.engine.peers.Owner(o.id.Sibling(0))
	if err == nil {
		resp, err = peer.TakeAllowance(ctx, &v1.TakeAllowanceRequest{
			Namespace: o.id.Namespace, Queue: o.id.Queue, Source: o.id.Number, Report: reportProto(q.Report),
			Rate: q.Rate, Granted: q.Granted, Want: int32(min(q.Want, maxWant)), Polls: q.Polls,
		})
	}
	if resp.GetOtherLimit() {
		o.engine.reread(ctx, o) // the root has done so too
	}
	o.internal(partition.AllowanceAnswered{Err: err, Answer: allowance.Answer{
		Granted: resp.GetGranted(), Wait: resp.GetWait().AsDuration(), Return: resp.GetReturnRest(), OtherLimit: resp.GetOtherLimit(),
	}})
}

// reread has a partition read its queue's row again, because another one knows another limit.
func (e *Engine) reread(ctx context.Context, o *runner) {
	q, err := e.GetRow(ctx, o.id.Namespace, o.id.Queue)
	if err != nil {
		e.log.Debug("cannot reload queue settings", "queue", o.id.Queue, "err", err)
		return
	}
	o.follow(ctx, q)
}

// maxWant is the most that a partition asks for at once.
const maxWant = 1 << 20

// TakeAllowance implements v1.MatchingServiceServer. A partition without polls does not load the root, like an offer:
// otherwise the two would keep each other in memory.
func (e *Engine) TakeAllowance(ctx context.Context, req *v1.TakeAllowanceRequest) (*v1.TakeAllowanceResponse, error) {
	id := routing.Root(req.GetNamespace(), req.GetQueue())
	if err := checkNumber(req.GetSource()); err != nil {
		return nil, err
	}
	r := reportOf(req.GetReport())
	if req.GetSource() == 0 || r.Used > req.GetGranted() || r.Returned > req.GetGranted()-r.Used {
		return nil, reason.New(codes.InvalidArgument, reason.InvalidForward, nil, "partition %d cannot have used %d and returned %d of %d",
			req.GetSource(), r.Used, r.Returned, req.GetGranted())
	}
	ask := allowance.Ask{
		Report: r, Rate: req.GetRate(), Granted: req.GetGranted(), Want: int(min(req.GetWant(), maxWant)), Polls: req.GetPolls(),
	}
	for again := false; ; again = true {
		t := &partition.TakeAllowance{From: req.GetSource(), Ask: ask}
		to, err := e.takeAllowance(ctx, id, t)
		if err != nil {
			return nil, err
		}
		if t.Answer.OtherLimit && !again {
			e.reread(ctx, to) // the partition that asks may have heard of a new limit first
			continue
		}
		a := t.Answer
		return &v1.TakeAllowanceResponse{Granted: a.Granted, Wait: durationpb.New(a.Wait), ReturnRest: a.Return, OtherLimit: a.OtherLimit}, nil
	}
}

// takeAllowance has a root answer a question, and returns the root.
func (e *Engine) takeAllowance(ctx context.Context, id routing.Partition, t *partition.TakeAllowance) (to *runner, err error) {
	expect(t)
	submit := func(o *runner) error { to = o; return o.submit(t, t.Ask.Polls) }
	if !t.Ask.Polls {
		if o := e.present(id); o == nil || submit(o) != nil {
			return nil, errRootNotLoaded
		}
	} else if err := e.retryUnloaded(ctx, id, false, submit); err != nil {
		return nil, err
	}
	select {
	case <-answerOf(t):
		return to, t.Err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// recallAllowance asks another partition to return what it does not use.
func (o *runner) recallAllowance(r partition.RecallAllowance) {
	ctx, cancel := context.WithTimeout(o.forwards, forceLoadTimeout)
	defer cancel()
	returned := partition.AllowanceReturned{From: r.From}
	if r.From >= o.partitionCounts().GetRead() {
		returned.Gone = true
		o.internal(returned)
		return
	}
	peer, _, err := o.engine.peers.Owner(o.id.Sibling(r.From))
	if err == nil {
		var resp *v1.ReturnAllowanceResponse
		resp, err = peer.ReturnAllowance(ctx, &v1.ReturnAllowanceRequest{Namespace: o.id.Namespace, Queue: o.id.Queue, Partition: r.From, All: r.All})
		returned.Report = reportOf(resp.GetReport())
	}
	returned.Err = err
	o.internal(returned)
}

// ReturnAllowance implements v1.MatchingServiceServer. It loads the partition, which fences its earlier owners.
func (e *Engine) ReturnAllowance(ctx context.Context, req *v1.ReturnAllowanceRequest) (*v1.ReturnAllowanceResponse, error) {
	id := routing.Partition{Namespace: req.GetNamespace(), Queue: req.GetQueue(), Number: req.GetPartition()}
	if err := checkNumber(id.Number); err != nil {
		return nil, err
	}
	t := &partition.ReturnAllowance{All: req.GetAll()}
	expect(t)
	if err := e.retryUnloaded(ctx, id, false, func(to *runner) error { return to.submit(t, false) }); err != nil {
		return nil, err
	}
	select {
	case <-answerOf(t):
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if t.Err != nil {
		return nil, t.Err
	}
	return &v1.ReturnAllowanceResponse{Report: reportProto(t.Report)}, nil
}
