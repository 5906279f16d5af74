package switchyard

import (
	"context"
	"iter"
	"strings"
	"time"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/rpc"
	"github.com/switchyard-dev/switchyard/internal/client/wire"
)

// Limits manages the limits in the namespace of a client. A limit has a
// provider's quota, and paces all queues that name it in QueueConfig.Limit.
type Limits struct{ c *Client }

// Limits returns the interface for managing limits.
func (c *Client) Limits() Limits { return Limits{c} }

// LimitConfig has the settings of a limit. It needs at least one of them.
type LimitConfig struct {
	// Rates has at most 8. Two can have the same name if their periods differ, and
	// a cost then counts in both.
	Rates []Rate
	// Concurrency is the maximum number of running tasks in all of its queues, such
	// as Limit(10). 0 stops delivery, and nil means no limit.
	Concurrency *int
	// Breaker stops the limit when task after task fails, and delivers only single
	// probes until one succeeds.
	Breaker bool
}

// Rate is a quota that no window of its period exceeds.
type Rate struct {
	// Name says what is counted, such as "requests" or "tokens". A Cost refers to it.
	Name string
	// Amount is at least 1.
	Amount float64
	// Per is the period, 1 s to 31 days.
	Per time.Duration
}

func (c LimitConfig) proto() *v1.LimitConfig {
	out := &v1.LimitConfig{Concurrency: limitProto(c.Concurrency), Breaker: c.Breaker}
	for _, r := range c.Rates {
		out.Rates = append(out.Rates, &v1.LimitRate{Name: r.Name, Amount: r.Amount, Per: wire.Duration(r.Per)})
	}
	return out
}

func rateOf(r *v1.LimitRate) Rate {
	return Rate{Name: r.GetName(), Amount: r.GetAmount(), Per: r.GetPer().AsDuration()}
}

// LimitInfo describes a limit and its use.
type LimitInfo struct {
	Namespace, Name      string
	Config               LimitConfig
	CreatedAt, UpdatedAt time.Time
	// Queues has the first 1000 that use it.
	Queues []string
	// Rates has the use of each rate of Config.
	Rates []RateUse
	// Running counts its running tasks. A batch that is one request counts once.
	Running int
	// Waiting reports whether tasks wait for it, although workers are free.
	Waiting bool
	// HeldUntil is zero unless it is held; see HoldLimit.
	HeldUntil time.Time
	// Breaker is the state of its breaker. StoppedAt is zero unless that is BreakerStopped.
	Breaker   BreakerState
	StoppedAt time.Time
	// Users are those that have used it or waited for it in about the last minute,
	// the largest share first. There are at most 100.
	Users []LimitUser
}

// RateUse says how much of a rate's amount counts against the present window.
type RateUse struct {
	Rate
	Used float64
}

// BreakerState says what a breaker lets through. Later versions may add states.
type BreakerState string

// The states of a breaker.
const (
	// BreakerOff means that there is no breaker.
	BreakerOff BreakerState = ""
	// BreakerPassing delivers all that the rates allow.
	BreakerPassing BreakerState = "passing"
	// BreakerStopped delivers only single probes.
	BreakerStopped BreakerState = "stopped"
	// BreakerRecovering lets a growing number of tasks run.
	BreakerRecovering BreakerState = "recovering"
)

// LimitUser stands for the tasks of one fairness key in one queue.
type LimitUser struct {
	Queue, FairnessKey string
	// Share is its part of all recent use, 0 to 1.
	Share          float64
	TasksPerSecond float64
	// Waiting reports whether some of its tasks wait for the limit, although workers are free.
	Waiting bool
	// MostPerSecond is how many tasks like these the rates allow if nobody else uses
	// them, or 0 if no rate limits them.
	MostPerSecond float64
	// Priority is the most urgent one that its tasks have had lately.
	Priority int
}

func limitInfoOf(l *v1.Limit) LimitInfo {
	status := l.GetStatus()
	out := LimitInfo{
		Namespace: l.GetNamespace(), Name: l.GetName(), CreatedAt: timeOf(l.GetCreatedAt()), UpdatedAt: timeOf(l.GetUpdatedAt()), Queues: l.GetQueues(),
		Running: int(status.GetRunning()), Waiting: status.GetWaiting(), HeldUntil: timeOf(status.GetHeldUntil()), StoppedAt: timeOf(status.GetStoppedAt()),
	}
	if c := l.GetConfig(); c != nil {
		out.Config = LimitConfig{Concurrency: limitOf(c.Concurrency), Breaker: c.Breaker}
	}
	for _, r := range l.GetConfig().GetRates() {
		out.Config.Rates = append(out.Config.Rates, rateOf(r))
	}
	for _, use := range status.GetRates() {
		out.Rates = append(out.Rates, RateUse{Rate: rateOf(use.GetRate()), Used: use.GetUsed()})
	}
	if state := status.GetBreaker(); state != v1.BreakerState_BREAKER_STATE_UNSPECIFIED {
		out.Breaker = BreakerState(strings.ToLower(strings.TrimPrefix(state.String(), "BREAKER_STATE_")))
	}
	out.Users = limitUsersOf(status.GetUsers())
	return out
}

func limitUsersOf(users []*v1.LimitUser) (out []LimitUser) {
	for _, u := range users {
		out = append(out, LimitUser{
			Queue: u.GetQueue(), FairnessKey: u.GetFairnessKey(), Share: u.GetShare(), TasksPerSecond: u.GetTasksPerSecond(),
			Waiting: u.GetWaiting(), MostPerSecond: u.GetMostPerSecond(), Priority: int(u.GetPriority()),
		})
	}
	return out
}

// Put creates a limit, or replaces all its settings. What was used of its rates
// still counts, so a program can call it at each start. It logs the server's warnings.
func (l Limits) Put(ctx context.Context, name string, config LimitConfig) (LimitInfo, error) {
	var response *v1.PutLimitResponse
	err := l.call(ctx, "put limit", name, func(ctx context.Context, _ bool) (err error) {
		response, err = l.c.rpc.Queues.PutLimit(ctx, &v1.PutLimitRequest{Namespace: l.c.opts.namespace, Name: name, Config: config.proto()})
		return err
	})
	for _, warning := range response.GetWarnings() {
		l.c.opts.logger.Warn("a setting of a limit may not do what is intended", "limit", name, "warning", warning)
	}
	return limitInfoOf(response.GetLimit()), err
}

// Get returns a limit, and says who uses it. The error is ErrLimitNotFound if there is none.
func (l Limits) Get(ctx context.Context, name string) (LimitInfo, error) {
	var response *v1.GetLimitResponse
	err := l.call(ctx, "get limit", name, func(ctx context.Context, _ bool) (err error) {
		response, err = l.c.rpc.Queues.GetLimit(ctx, &v1.GetLimitRequest{Namespace: l.c.opts.namespace, Name: name})
		return err
	})
	return limitInfoOf(response.GetLimit()), err
}

// List iterates over all limits, ordered by name. It ends after an error.
func (l Limits) List(ctx context.Context) iter.Seq2[LimitInfo, error] {
	return pages(func(string) (page []LimitInfo, next string, err error) {
		err = l.call(ctx, "list the limits of namespace", l.c.opts.namespace, func(ctx context.Context, _ bool) error {
			response, err := l.c.rpc.Queues.ListLimits(ctx, &v1.ListLimitsRequest{Namespace: l.c.opts.namespace})
			for _, limit := range response.GetLimits() {
				page = append(page, limitInfoOf(limit))
			}
			return err
		})
		return page, "", err
	})
}

// Delete deletes a limit. While queues use it, Delete fails with ErrLimitInUse,
// unless force is set. Those queues then deliver nothing until it exists again,
// or they no longer name it.
func (l Limits) Delete(ctx context.Context, name string, force bool) error {
	return l.call(ctx, "delete limit", name, func(ctx context.Context, repeated bool) error {
		_, err := l.c.rpc.Queues.DeleteLimit(ctx, &v1.DeleteLimitRequest{Namespace: l.c.opts.namespace, Name: name, Force: force})
		if repeated && Reason(err) == reason.LimitNotFound { // by the first try
			return nil
		}
		return err
	})
}

// Resume ends the hold of a limit, and lets its breaker pass tasks again.
func (l Limits) Resume(ctx context.Context, name string) (LimitInfo, error) {
	var response *v1.ResumeLimitResponse
	err := l.call(ctx, "resume limit", name, func(ctx context.Context, _ bool) (err error) {
		response, err = l.c.rpc.Queues.ResumeLimit(ctx, &v1.ResumeLimitRequest{Namespace: l.c.opts.namespace, Name: name})
		return err
	})
	return limitInfoOf(response.GetLimit()), err
}

func (l Limits) call(ctx context.Context, op, name string, call func(ctx context.Context, repeated bool) error) error {
	if err := l.c.rpc.Require(ctx, rpc.FeatureLimits, "limits"); err != nil {
		return err
	}
	return l.c.rpc.Do(ctx, op, quote(name), call)
}
