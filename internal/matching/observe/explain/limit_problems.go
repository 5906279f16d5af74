package explain

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/diagnose/lag"
	"github.com/switchyard-dev/switchyard/internal/matching/observe/trend"
)

const (
	// One call of Confirm looks up the limits of at most limitsAtOnce queues, within confirmTime. A verdict stands for limitsFor.
	limitsAtOnce = 100
	limitsFor    = 20 * time.Second
)

// limitCache has the verdicts on the queues whose limits were suspected at the last call of Confirm.
type limitCache struct {
	mu       sync.Mutex
	verdicts map[trend.Name]limitVerdict
}

type limitVerdict struct {
	asked time.Time
	known bool
	// problem is empty if the limit causes none.
	problem lag.Problem
	summary string
}

// confirmLimits replaces the history's suspicions of limits by the problems that these have. The history knows no settings of
// limits, so that queues without one pay nothing.
func (x *Explainer) confirmLimits(ctx context.Context, all []lag.QueueProblem) []lag.QueueProblem {
	c := &x.limits
	c.mu.Lock()
	defer c.mu.Unlock()
	verdicts := c.suspects(all)
	c.verdicts = verdicts
	names := slices.SortedFunc(maps.Keys(verdicts), func(a, b trend.Name) int { return verdicts[a].asked.Compare(verdicts[b].asked) })
	ctx, cancel := context.WithTimeout(ctx, confirmTime)
	defer cancel()
	for _, name := range names[:min(len(names), limitsAtOnce)] {
		if ctx.Err() == nil && time.Since(verdicts[name].asked) > limitsFor {
			verdicts[name] = x.askLimit(ctx, name, verdicts[name])
		}
	}
	all = slices.DeleteFunc(all, func(p lag.QueueProblem) bool { return p.Problem == lag.SuspectedLimit })
	for i, p := range all {
		if p.Problem == lag.ProblemBehind && verdicts[trend.Name{Namespace: p.Namespace, Queue: p.Queue}].problem != "" {
			all[i].Secondary = true
		}
	}
	for _, name := range names {
		switch v := verdicts[name]; {
		case !v.known:
			// An alert from before a change of the history's owner must not end for lack of an answer.
			for _, problem := range []lag.Problem{lag.ProblemBreakerStopped, lag.ProblemLimitMissing} {
				all = append(all, lag.QueueProblem{Problem: problem, Namespace: name.Namespace, Queue: name.Queue, Secondary: true})
			}
		case v.problem != "":
			all = append(all, lag.QueueProblem{Problem: v.problem, Namespace: name.Namespace, Queue: name.Queue, Summary: v.summary})
		}
	}
	return all
}

// suspects returns the queues whose limits are worth a look, with their last verdicts.
func (c *limitCache) suspects(all []lag.QueueProblem) map[trend.Name]limitVerdict {
	verdicts := map[trend.Name]limitVerdict{}
	// A breaker is still stopped while all tasks of its queue wait for their retries.
	for name, v := range c.verdicts {
		if v.problem != "" {
			verdicts[name] = v
		}
	}
	for _, p := range all {
		if p.Problem == lag.SuspectedLimit || p.Problem == lag.ProblemFailing || p.Problem == lag.ProblemNoWorkers {
			name := trend.Name{Namespace: p.Namespace, Queue: p.Queue}
			verdicts[name] = c.verdicts[name]
		}
	}
	return verdicts
}

// askLimit keeps the verdict from before if the queue or its limit cannot be reached.
func (x *Explainer) askLimit(ctx context.Context, name trend.Name, before limitVerdict) limitVerdict {
	before.asked = time.Now()
	row, err := x.queues.GetRow(ctx, name.Namespace, name.Queue)
	if err != nil && reason.Of(err) != reason.QueueNotFound {
		return before
	}
	l := x.limitOf(ctx, row, false)
	if l != nil && l.Unreached {
		return before
	}
	v := limitVerdict{asked: before.asked, known: true}
	if s, ok := lag.LimitProblem(l, time.Unix(0, x.queues.Now())); ok {
		v.problem = s.Problem
		v.summary = s.Finding.Text()
	}
	return v
}
