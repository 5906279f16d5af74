package frontend

import (
	"cmp"
	"context"
	"math"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

func (f *Frontend) ExplainTask(ctx context.Context, req *v1.ExplainTaskRequest) (*v1.ExplainTaskResponse, error) {
	return serve(ctx, f, v1.TaskService_ExplainTask_FullMethodName, req, f.backend.ExplainTask, func() error {
		return cmp.Or(f.limits.Load().address(&req.Namespace, req.Queue), checkID("id", &req.Id), checkKey("key", req.Key), checkWhatIf(req.WhatIf))
	})
}

// checkWhatIf checks the change that a forecast is to assume, if there is one.
func checkWhatIf(w *v1.WhatIf) error {
	const most = api.MaxWhatIfWorkers
	switch rate := w.GetRateLimit(); {
	case w == nil:
	case w.Workers != nil && w.MoreWorkers != 0:
		return invalid(reason.InvalidRequest, "what_if.more_workers", "workers and more_workers cannot be combined")
	case w.GetWorkers() < 0 || w.GetWorkers() > most:
		return invalid(reason.InvalidRequest, "what_if.workers", "workers is %d; it must be between 0 and %d", w.GetWorkers(), most)
	case w.MoreWorkers < -most || w.MoreWorkers > most:
		return invalid(reason.InvalidRequest, "what_if.more_workers", "more_workers is %d; it must be between %d and %d", w.MoreWorkers, -most, most)
	case w.RateLimit != nil && w.NoRateLimit:
		return invalid(reason.InvalidRequest, "what_if.no_rate_limit", "rate_limit and no_rate_limit cannot be combined")
	case !(rate >= 0) || math.IsInf(rate, 1):
		return invalid(reason.InvalidRequest, "what_if.rate_limit", "rate_limit is %v; it must be a number of tasks per second, 0 or more", rate)
	}
	return nil
}
