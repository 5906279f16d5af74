package matching

import (
	"cmp"
	"context"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/owner"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/runner"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

// The costs of tasks under a named limit: at their adds, and while they run.

const (
	costWithoutLimit = "cost has no effect, because the queue has no limit"
	costForgotten    = "the cost was not corrected, because the partition or its limit has changed since the call"
)

var errTooManyCalls = reason.New(codes.InvalidArgument, reason.InvalidCost, map[string]string{"field": "cost"},
	"the task's own cost and its calls since its last step exceed a rate's amount, so it would repeat them after each wait for the limit; "+
		"make each call in a step of its own, and give the task a cost of 0")

// refuseCosts returns results for the tasks whose costs do not suit a limit, which may be empty. It returns nil if there are none.
func (e *Engine) refuseCosts(ctx context.Context, namespace, limit string, tasks []*v1.TaskSpec) (refused []*v1.AddTasksResponse_Result, _ error) {
	if limit == "" {
		return nil, nil
	}
	checker := e.CheckerOf(namespace, limit)
	for i, t := range tasks {
		refusal, err := checker.Check(ctx, t.GetCost(), true)
		if err != nil {
			return nil, err
		}
		if refusal == nil {
			continue
		}
		if refused == nil {
			refused = make([]*v1.AddTasksResponse_Result, len(tasks))
		}
		refused[i] = &v1.AddTasksResponse_Result{Id: t.GetId(), Error: reason.Item(refusal)}
	}
	return refused, nil
}

// checkCost refuses one that does not suit a limit, which may be empty. With mustFit, it may not exceed a rate's amount.
func (e *Engine) checkCost(ctx context.Context, namespace, limit string, cost map[string]float64, mustFit bool) error {
	if limit == "" {
		return nil
	}
	refusal, err := e.CheckerOf(namespace, limit).Check(ctx, cost, mustFit)
	return cmp.Or(err, refusal)
}

// costRequest is a request about the cost of a leased task.
type costRequest interface {
	GetNamespace() string
	GetQueue() string
	GetLeaseToken() []byte
	GetCost() map[string]float64
}

// checkLease returns an error if the lease of a request is over.
func (e *Engine) checkLease(ctx context.Context, h *v1.PartitionHeader, req costRequest) error {
	c := &partition.Settle{Kind: partition.SettleReport}
	c.Make(1)
	errs, err := e.end(ctx, h, req.GetNamespace(), req.GetQueue(), c, func(int) []byte { return req.GetLeaseToken() })
	if err == nil && errs != nil {
		return reason.FromItem(errs[0])
	}
	return err
}

// withCost checks the lease and the cost of a request, and runs fn with its partition.
func (e *Engine) withCost(ctx context.Context, h *v1.PartitionHeader, req costRequest, mustFit bool, fn func(*runner.Runner, routing.Token) error) error {
	id, err := background.PartitionOf(h, req.GetNamespace(), req.GetQueue())
	if err != nil {
		return err
	}
	if err := e.checkLease(ctx, h, req); err != nil {
		return err
	}
	token, _ := routing.ParseToken(req.GetLeaseToken()) // It has passed checkLease.
	return e.WithRunner(ctx, id, owner.ToUse, func(r *runner.Runner) error {
		if err := e.checkCost(ctx, id.Namespace, r.Settings().NamedLimit, req.GetCost(), mustFit); err != nil {
			return err
		}
		return fn(r, token)
	})
}

func (e *Engine) PartitionTakeCost(ctx context.Context, preq *v1.PartitionTakeCostRequest) (*v1.PartitionTakeCostResponse, error) {
	req := preq.GetRequest()
	resp := &v1.TakeCostResponse{}
	err := e.withCost(ctx, preq.GetHeader(), req, true, func(r *runner.Runner, token routing.Token) error {
		take := &partition.TakeCost{Seq: token.Seq, Nonce: token.Nonce, Cost: req.GetCost(), Wait: req.GetWait().AsDuration()}
		if err := r.Do(ctx, take); err != nil {
			return err
		}
		if take.Futile {
			return errTooManyCalls
		}
		resp.Taken = take.Taken
		if take.NoLimit {
			resp.Warning = costWithoutLimit
		}
		return nil
	})
	if err == nil && !resp.Taken {
		err = e.checkLease(ctx, preq.GetHeader(), req)
	}
	if err != nil {
		return nil, err
	}
	return &v1.PartitionTakeCostResponse{Response: resp}, nil
}

func (e *Engine) PartitionCorrectCost(ctx context.Context, preq *v1.PartitionCorrectCostRequest) (*v1.PartitionCorrectCostResponse, error) {
	req := preq.GetRequest()
	resp := &v1.CorrectCostResponse{}
	err := e.withCost(ctx, preq.GetHeader(), req, false, func(r *runner.Runner, token routing.Token) error {
		correct := &partition.CorrectCost{Seq: token.Seq, Nonce: token.Nonce, Cost: req.GetCost()}
		if err := r.Do(ctx, correct); err != nil {
			return err
		}
		if r.Settings().NamedLimit == "" {
			resp.Warning = costWithoutLimit
		} else if !correct.Corrected {
			resp.Warning = costForgotten
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return &v1.PartitionCorrectCostResponse{Response: resp}, nil
}
