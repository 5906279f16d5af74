package limits

import (
	"context"
	"math"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/limits/allowance"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/runner"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

// BorrowTokens asks the root for tokens of fairness keys.
func (svc *Service) BorrowTokens(r *runner.Runner, q allowance.Borrow) partition.Event {
	ctx, cancel := context.WithTimeout(r.Alive(), allowance.LoanTime)
	defer cancel()
	req := &v1.LendTokensRequest{Namespace: r.ID().Namespace, Queue: r.ID().Queue, Source: r.ID().Number, Serial: q.Serial, Polls: q.Polls}
	for _, x := range q.Repayments {
		req.Repayments = append(req.Repayments, &v1.LendTokensRequest_Repayment{Key: []byte(x.Key), Serial: x.Serial, Unused: int32(x.Unused)})
	}
	for _, x := range q.Wants {
		req.Wants = append(req.Wants, &v1.LendTokensRequest_Want{Key: []byte(x.Key), Weight: x.Weight, Tokens: int32(min(x.Tokens, maxWant))})
	}
	var resp *v1.LendTokensResponse
	peer, _, err := svc.Peers.Owner(r.ID().Sibling(0))
	if err == nil {
		resp, err = peer.LendTokens(ctx, req)
	}
	if resp.GetOtherLimit() {
		_, _ = r.Reload(ctx) // the root has done so too
	}
	lent := partition.TokensLent{Err: err}
	for _, x := range resp.GetLoans() {
		lent.Loans = append(lent.Loans, allowance.Loan{Tokens: int(x.GetTokens()), Wait: x.GetWait().AsDuration()})
	}
	return lent
}

// LendTokens lends tokens of the limits of fairness keys. Only polls load the root, as in TakeAllowance.
func (svc *Service) LendTokens(ctx context.Context, req *v1.LendTokensRequest) (*v1.LendTokensResponse, error) {
	if err := background.CheckNumber(req.GetSource()); err != nil {
		return nil, err
	}
	valid := req.GetSource() != 0 && max(len(req.GetWants()), len(req.GetRepayments())) <= allowance.MaxLoans
	t := &partition.LendTokens{From: req.GetSource(), Ask: allowance.Borrow{Serial: req.GetSerial(), Polls: req.GetPolls()}}
	for _, x := range req.GetRepayments() {
		t.Ask.Repayments = append(t.Ask.Repayments, allowance.Repayment{Key: string(x.GetKey()), Serial: x.GetSerial(), Unused: int(x.GetUnused())})
	}
	for _, x := range req.GetWants() {
		valid = valid && x.GetWeight() > 0 && !math.IsInf(x.GetWeight(), 0)
		t.Ask.Wants = append(t.Ask.Wants, allowance.Want{Key: string(x.GetKey()), Weight: x.GetWeight(), Tokens: int(x.GetTokens())})
	}
	if !valid {
		return nil, reason.New(codes.InvalidArgument, reason.InvalidForward, nil,
			"only other partitions than the root can borrow, for at most %d fairness keys with positive weights", allowance.MaxLoans)
	}
	root, err := svc.askRoot(ctx, routing.Root(req.GetNamespace(), req.GetQueue()), t, req.GetPolls())
	if err != nil {
		return nil, err
	}
	if t.OtherLimit {
		_, _ = root.Reload(ctx) // the partition that asks may have heard of a new limit first
	}
	resp := &v1.LendTokensResponse{OtherLimit: t.OtherLimit}
	for _, x := range t.Loans {
		resp.Loans = append(resp.Loans, &v1.LendTokensResponse_Loan{Tokens: int32(x.Tokens), Wait: durationpb.New(x.Wait)})
	}
	return resp, nil
}
