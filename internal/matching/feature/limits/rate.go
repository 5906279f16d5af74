package limits

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/limits/allowance"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/owner"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/runner"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

// Service serves all partitions of a node.
type Service struct {
	*owner.Table
}

// New returns the service of a node.
func New(t *owner.Table) *Service {
	return &Service{Table: t}
}

// allowanceTime bounds a question about an allowance. Polls that do not wait wait for it.
const allowanceTime = 2 * time.Second

func reportProto(r allowance.Report) *v1.AllowanceReport {
	return &v1.AllowanceReport{Uid: r.UID, Used: r.Used, Returned: r.Returned}
}

func reportOf(r *v1.AllowanceReport) allowance.Report {
	return allowance.Report{UID: r.GetUid(), Used: r.GetUsed(), Returned: r.GetReturned()}
}

// AskAllowance asks the root for an allowance.
func (svc *Service) AskAllowance(r *runner.Runner, q allowance.Ask) partition.Event {
	ctx, cancel := context.WithTimeout(r.Alive(), allowanceTime)
	defer cancel()
	var resp *v1.TakeAllowanceResponse
	peer, _, err := svc.Peers.Owner(r.ID().Sibling(0))
	if err == nil {
		resp, err = peer.TakeAllowance(ctx, &v1.TakeAllowanceRequest{
			Namespace: r.ID().Namespace, Queue: r.ID().Queue, Source: r.ID().Number, Report: reportProto(q.Report),
			Rate: q.Rate, Granted: q.Granted, Want: int32(min(q.Want, maxWant)), Polls: q.Polls,
		})
	}
	if resp.GetOtherLimit() {
		_, _ = r.Reload(ctx) // the root has done so too
	}
	return partition.AllowanceAnswered{Err: err, Answer: allowance.Answer{
		Granted: resp.GetGranted(), Wait: resp.GetWait().AsDuration(), Return: resp.GetReturnRest(), OtherLimit: resp.GetOtherLimit(),
	}}
}

// maxWant is the most that a partition asks for at once.
const maxWant = 1 << 20

// TakeAllowance grants a part of the queue's rate limit. A partition without polls does not load the root, like an offer:
// otherwise the two would keep each other in memory.
func (svc *Service) TakeAllowance(ctx context.Context, req *v1.TakeAllowanceRequest) (*v1.TakeAllowanceResponse, error) {
	id := routing.Root(req.GetNamespace(), req.GetQueue())
	if err := background.CheckNumber(req.GetSource()); err != nil {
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
		to, err := svc.askRoot(ctx, id, t, ask.Polls)
		if err != nil {
			return nil, err
		}
		if t.Answer.OtherLimit && !again {
			_, _ = to.Reload(ctx) // the partition that asks may have heard of a new limit first
			continue
		}
		a := t.Answer
		return &v1.TakeAllowanceResponse{Granted: a.Granted, Wait: durationpb.New(a.Wait), ReturnRest: a.Return, OtherLimit: a.OtherLimit}, nil
	}
}

// askRoot has a root answer a question, and returns the root. Only polls are a reason to load it.
func (svc *Service) askRoot(ctx context.Context, id routing.Partition, t partition.AnyRequest, polls bool) (to *runner.Runner, err error) {
	submit := func(r *runner.Runner) error { to = r; return r.Submit(t, polls) }
	if !polls {
		if r := svc.Present(id); r == nil || submit(r) != nil {
			return nil, background.ErrRootNotLoaded
		}
	} else if err := svc.WithRunner(ctx, id, owner.ToUse, submit); err != nil {
		return nil, err
	}
	return to, runner.Wait(ctx, t)
}

// RecallAllowance asks another partition to return what it does not use.
func (svc *Service) RecallAllowance(r *runner.Runner, recall partition.RecallAllowance) partition.Event {
	ctx, cancel := context.WithTimeout(r.Alive(), background.StoreTimeout)
	defer cancel()
	returned := partition.AllowanceReturned{From: recall.From}
	if recall.From >= r.Counts().GetRead() {
		returned.Gone = true
		return returned
	}
	peer, _, err := svc.Peers.Owner(r.ID().Sibling(recall.From))
	if err == nil {
		var resp *v1.ReturnAllowanceResponse
		resp, err = peer.ReturnAllowance(ctx, &v1.ReturnAllowanceRequest{Namespace: r.ID().Namespace, Queue: r.ID().Queue, Partition: recall.From, All: recall.All})
		returned.Report = reportOf(resp.GetReport())
	}
	returned.Err = err
	return returned
}

// ReturnAllowance gives back what a partition does not use. It loads the partition, which fences its earlier owners.
func (svc *Service) ReturnAllowance(ctx context.Context, req *v1.ReturnAllowanceRequest) (*v1.ReturnAllowanceResponse, error) {
	id, err := background.Addressed(req)
	if err != nil {
		return nil, err
	}
	t := &partition.ReturnAllowance{All: req.GetAll()}
	if err := svc.WithRunner(ctx, id, owner.ToUse, func(to *runner.Runner) error { return to.Submit(t, false) }); err != nil {
		return nil, err
	}
	if err := runner.Wait(ctx, t); err != nil {
		return nil, err
	}
	return &v1.ReturnAllowanceResponse{Report: reportProto(t.Report)}, nil
}
