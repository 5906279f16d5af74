package frontend

import (
	"cmp"
	"context"
	"slices"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/apierr"
)

// PlanQueues implements v1.QueueServiceServer.
func (f *Frontend) PlanQueues(ctx context.Context, req *v1.PlanQueuesRequest) (*v1.PlanQueuesResponse, error) {
	return serve(ctx, f, v1.QueueService_PlanQueues_FullMethodName, req, f.planQueues, func() error {
		if n := len(req.Queues); n > api.MaxDeclaredQueues {
			return tooLarge(reason.BatchTooLarge, "queues", api.MaxDeclaredQueues, "%d queues are declared, but at most %d are allowed at once", n, api.MaxDeclaredQueues)
		}
		return cmp.Or(f.limits.Load().namespace(&req.Namespace), f.require(feature.QueueFiles))
	})
}

func (f *Frontend) planQueues(ctx context.Context, req *v1.PlanQueuesRequest) (*v1.PlanQueuesResponse, error) {
	seen := map[string]bool{}
	for _, d := range req.Queues {
		if seen[d.GetName()] {
			return nil, apierr.OfDeclared(invalid(reason.InvalidQueueName, "queue", "queue %q is declared twice", d.Name), d.Name, "")
		}
		seen[d.GetName()] = true
		if err := f.checkDeclared(ctx, req.Namespace, d); err != nil {
			return nil, apierr.OfDeclared(err, d.GetName(), "")
		}
	}
	resp, err := f.backend.PlanQueues(ctx, req)
	if err != nil || req.Preview {
		return resp, err
	}
	for _, plan := range resp.Queues {
		if !changesAnything(plan) {
			continue
		}
		if err := needOn(access.Viewer(ctx), access.Manage, req.Namespace, plan.Name, "the change"); err != nil {
			return nil, apierr.OfDeclared(apierr.OfField(err, "queue"), plan.Name, "")
		}
	}
	return resp, nil
}

func changesAnything(plan *v1.QueuePlan) bool {
	const none = v1.PlannedChange_PLANNED_CHANGE_NONE
	return plan.Change != none || slices.ContainsFunc(plan.Schedules, func(s *v1.SchedulePlan) bool { return s.Change != none })
}

// checkDeclared makes the checks of CreateQueue and PutSchedule.
func (f *Frontend) checkDeclared(ctx context.Context, namespace string, d *v1.DeclaredQueue) error {
	l := f.limits.Load()
	err := cmp.Or(l.address(&namespace, d.GetName()), needOn(access.Viewer(ctx), access.Read, namespace, d.GetName(), "queue"), f.checkConfig(d.GetConfig()))
	if err != nil {
		return err
	}
	seen := map[string]bool{}
	for _, s := range d.Schedules {
		put := &v1.PutScheduleRequest{Namespace: namespace, Queue: d.Name, Name: s.GetName(), Spec: s.GetSpec()}
		err := f.checkPut(put)
		if err == nil && seen[put.Name] {
			err = invalid(reason.InvalidSchedule, "name", "schedule %q is declared twice", put.Name)
		}
		if err == nil {
			err = f.checkMisread(ctx, put)
		}
		if err != nil {
			return apierr.OfDeclared(err, d.Name, put.Name)
		}
		seen[put.Name] = true
	}
	return nil
}
