package explain

import (
	"context"
	"slices"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/diagnose/finding"
	"github.com/switchyard-dev/switchyard/internal/diagnose/lag"
)

const (
	// namedUsers limits the users of a limit that a finding names, and leastShare keeps out those that would show as 0%.
	namedUsers = 5
	leastShare = 0.005
	// listedUsers is the length at which the status of a limit cuts off its users.
	listedUsers = 100
)

// limitOf returns the limit or the breaker of a queue, or nil without a call if it has neither. heldBack says that something
// other than the workers keeps its tasks from starting.
func (x *Explainer) limitOf(ctx context.Context, row *v1.StoredQueue, heldBack bool) *lag.Limit {
	name := row.GetConfig().GetLimit()
	if name == "" && !row.GetConfig().GetBreaker() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, historyWait)
	defer cancel()
	got, err := x.queues.LimitOfQueue(ctx, row)
	l := &lag.Limit{Name: name, Concurrency: lag.NoLimit}
	if err != nil {
		l.Missing = reason.Of(err) == reason.LimitNotFound
		l.Unreached = !l.Missing
		l.Waiting = heldBack
		return l
	}
	status := got.GetStatus()
	l.Rated = len(got.GetConfig().GetRates()) > 0
	for _, rate := range got.GetConfig().GetRates() {
		if per := rate.GetPer().AsDuration(); l.Period == 0 || per < l.Period {
			l.Period = per
		}
	}
	l.Running = int64(status.GetRunning())
	l.Recovering = status.GetBreaker() == v1.BreakerState_BREAKER_STATE_RECOVERING
	if c := got.GetConfig(); c != nil && c.Concurrency != nil {
		l.Concurrency = int64(c.GetConcurrency())
	}
	if until := status.GetHeldUntil(); until != nil {
		l.HeldUntil = until.AsTime()
	}
	if at := status.GetStoppedAt(); at != nil {
		l.StoppedAt = at.AsTime()
	}
	addUsers(l, row, status.GetUsers(), access.Viewer(ctx))
	l.Waiting = slices.ContainsFunc(l.Own, func(u finding.LimitUser) bool { return u.Waiting })
	// Those that wait the longest have the smallest shares, and are the first to be cut off.
	if len(status.GetUsers()) >= listedUsers && status.GetWaiting() && heldBack {
		l.Waiting = true
	}
	return l
}

func addUsers(l *lag.Limit, row *v1.StoredQueue, users []*v1.LimitUser, viewer *access.Identity) {
	for _, p := range users {
		u := finding.LimitUser{
			Queue: p.GetQueue(), Key: p.GetFairnessKey(), Share: p.GetShare(), Rate: p.GetTasksPerSecond(), Most: p.GetMostPerSecond(),
			Waiting: p.GetWaiting(), Priority: p.GetPriority(),
		}
		if u.Queue == row.GetName() {
			l.Own = append(l.Own, u)
		} else {
			l.Others = append(l.Others, u)
		}
		if len(l.Named) < namedUsers && u.Share >= leastShare && viewer.May(access.Read, row.GetNamespace(), u.Queue) {
			l.Named = append(l.Named, u)
		}
	}
}

func limitUsersProto(users []finding.LimitUser) (out []*v1.LimitUser) {
	for _, u := range users {
		out = append(out, &v1.LimitUser{
			Queue: u.Queue, FairnessKey: u.Key, Share: u.Share, TasksPerSecond: u.Rate, MostPerSecond: u.Most, Waiting: u.Waiting, Priority: u.Priority,
		})
	}
	return out
}
