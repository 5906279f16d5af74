package frontend

import (
	"cmp"
	"context"
	"time"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
)

func (f *Frontend) PutLimit(ctx context.Context, req *v1.PutLimitRequest) (*v1.PutLimitResponse, error) {
	return serve(ctx, f, v1.QueueService_PutLimit_FullMethodName, req, f.backend.PutLimit, func() error {
		return cmp.Or(f.checkLimitName(&req.Namespace, req.Name), checkLimitConfig(req.Config))
	})
}

func (f *Frontend) GetLimit(ctx context.Context, req *v1.GetLimitRequest) (*v1.GetLimitResponse, error) {
	return serve(ctx, f, v1.QueueService_GetLimit_FullMethodName, req, f.backend.GetLimit, func() error { return f.checkLimitName(&req.Namespace, req.Name) })
}

func (f *Frontend) ListLimits(ctx context.Context, req *v1.ListLimitsRequest) (*v1.ListLimitsResponse, error) {
	return serve(ctx, f, v1.QueueService_ListLimits_FullMethodName, req, f.backend.ListLimits, func() error {
		return cmp.Or(f.limits.Load().namespace(&req.Namespace), f.require(feature.Limits))
	})
}

func (f *Frontend) DeleteLimit(ctx context.Context, req *v1.DeleteLimitRequest) (*v1.DeleteLimitResponse, error) {
	return serve(ctx, f, v1.QueueService_DeleteLimit_FullMethodName, req, f.backend.DeleteLimit, func() error { return f.checkLimitName(&req.Namespace, req.Name) })
}

func (f *Frontend) ResumeLimit(ctx context.Context, req *v1.ResumeLimitRequest) (*v1.ResumeLimitResponse, error) {
	return serve(ctx, f, v1.QueueService_ResumeLimit_FullMethodName, req, f.backend.ResumeLimit, func() error { return f.checkLimitName(&req.Namespace, req.Name) })
}

func (f *Frontend) TakeCost(ctx context.Context, req *v1.TakeCostRequest) (*v1.TakeCostResponse, error) {
	return serve(ctx, f, v1.TaskService_TakeCost_FullMethodName, req, f.backend.TakeCost, func() error {
		l := f.limits.Load()
		if req.Wait != nil {
			if err := checkDuration(reason.InvalidDuration, "wait", req.Wait, 0, api.MaxTakeWait); err != nil {
				return err
			}
		}
		return cmp.Or(f.checkCostCall(&req.Namespace, req.Queue, req.LeaseToken, req.Cost), l.waiting(ctx, "wait", &req.Wait, api.DefaultTakeWait, 0))
	})
}

func (f *Frontend) CorrectCost(ctx context.Context, req *v1.CorrectCostRequest) (*v1.CorrectCostResponse, error) {
	return serve(ctx, f, v1.TaskService_CorrectCost_FullMethodName, req, f.backend.CorrectCost, func() error {
		if len(req.Cost) == 0 {
			return invalid(reason.InvalidCost, "cost", "the cost is empty; name the rates to correct")
		}
		return f.checkCostCall(&req.Namespace, req.Queue, req.LeaseToken, req.Cost)
	})
}

func (f *Frontend) checkCostCall(namespace *string, queue string, token []byte, cost map[string]float64) error {
	return cmp.Or(f.limits.Load().address(namespace, queue), f.require(feature.Limits), checkToken(token), checkCost(cost))
}

func (f *Frontend) checkLimitName(namespace *string, name string) error {
	l := f.limits.Load()
	return cmp.Or(l.namespace(namespace), f.require(feature.Limits), l.checkName(reason.InvalidLimit, "name", name))
}

func checkLimitConfig(c *v1.LimitConfig) error {
	switch {
	case c == nil || (len(c.Rates) == 0 && c.Concurrency == nil && !c.Breaker):
		return invalid(reason.InvalidLimit, "config", "the limit would limit nothing; give it a rate, a concurrency or a breaker")
	case len(c.ProtoReflect().GetUnknown()) > 0:
		return invalid(reason.InvalidLimit, "config", "the limit has a setting that this server does not support; upgrade the server")
	case c.GetConcurrency() < 0:
		return invalid(reason.InvalidConcurrency, "concurrency", "concurrency is %d; it must not be negative; leave it out for no limit", c.GetConcurrency())
	case len(c.Rates) > api.MaxLimitRates:
		return tooLarge(reason.InvalidRateLimit, "rates", api.MaxLimitRates, "the limit has %d rates, but at most %d are allowed", len(c.Rates), api.MaxLimitRates)
	}
	type identity struct {
		name string
		per  time.Duration
	}
	seen := map[identity]bool{}
	for _, rate := range c.Rates {
		if err := checkLimitRate(rate); err != nil {
			return err
		}
		id := identity{rate.Name, rate.Per.AsDuration()}
		if seen[id] {
			return invalid(reason.InvalidRateLimit, "rates", "the rate %q is listed twice for a period of %v", id.name, id.per)
		}
		seen[id] = true
	}
	return nil
}

func checkLimitRate(rate *v1.LimitRate) error {
	if err := checkRateName(reason.InvalidRateLimit, "rates.name", rate.GetName()); err != nil {
		return err
	}
	if !(rate.Amount >= 1 && rate.Amount <= api.MaxRateAmount) { // NaN fails too
		return invalid(reason.InvalidRateLimit, "rates.amount", "the rate %q allows %v; that must be between 1 and %g; a concurrency of 0 stops a limit", rate.Name, rate.Amount, api.MaxRateAmount)
	}
	if rate.Per == nil {
		return invalid(reason.InvalidRateLimit, "rates.per", "the rate %q has no period", rate.Name)
	}
	return checkDuration(reason.InvalidRateLimit, "rates.per", rate.Per, api.MinRatePeriod, api.MaxRatePeriod)
}

func checkRateName(r, field, name string) error {
	valid := name != "" && len(name) <= api.MaxRateNameBytes
	for i := range len(name) {
		valid = valid && charClass[name[i]]&charName != 0
	}
	if !valid {
		return invalid(r, field, "%q is not the name of a rate; use 1 to %d letters, digits and . _ ~ -", shorten(name), api.MaxRateNameBytes)
	}
	return nil
}

// checkCost checks what can be without the limit. The owner of the task's partition checks the rest.
func checkCost(cost map[string]float64) error {
	if len(cost) > api.MaxLimitRates {
		return tooLarge(reason.InvalidCost, "cost", api.MaxLimitRates, "the cost names %d rates, but a limit has at most %d", len(cost), api.MaxLimitRates)
	}
	for name, amount := range cost {
		if err := checkRateName(reason.InvalidCost, "cost", name); err != nil {
			return err
		}
		if !(amount >= 0 && amount <= api.MaxRateAmount) { // NaN fails too
			return invalid(reason.InvalidCost, "cost", "the cost in %s is %v; it must be between 0 and %g", name, amount, api.MaxRateAmount)
		}
	}
	return nil
}

// checkQueueLimit checks the limit and the breaker in a queue's configuration.
func (l *limits) checkQueueLimit(c *v1.QueueConfig) error {
	if !c.GetBreaker() {
		c.Breaker = nil
	}
	if c.GetLimit() == "" {
		c.Limit = nil
	} else if err := l.checkName(reason.InvalidLimit, "limit", c.GetLimit()); err != nil {
		return err
	}
	if c.Limit == nil && c.Breaker == nil {
		return nil
	}
	return Require(l.level, feature.Limits)
}

func (l *limits) checkPollBatches(batches map[string]int32) error {
	if len(batches) > api.MaxBatchKinds {
		return tooLarge(reason.InvalidMaxTasks, "batches", api.MaxBatchKinds, "the poll has batches of %d kinds, but at most %d are allowed", len(batches), api.MaxBatchKinds)
	}
	for kind, size := range batches {
		if err := l.checkKind(kind); err != nil {
			return err
		}
		if size < 1 || size > api.MaxBatchTasks {
			return tooLarge(reason.InvalidMaxTasks, "batches", api.MaxBatchTasks, "a batch of kind %q has %d tasks; that must be between 1 and %d", kind, size, api.MaxBatchTasks)
		}
	}
	return nil
}
