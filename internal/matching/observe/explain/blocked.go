package explain

import (
	"context"
	"slices"
	"sync"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/diagnose/lag"
	"github.com/switchyard-dev/switchyard/internal/matching/observe/trend"
)

const (
	// One call of Confirm explains at most confirmedAtOnce queues, within confirmTime. A verdict stands for confirmedFor.
	confirmedAtOnce = 10
	confirmTime     = time.Second
	confirmedFor    = time.Minute
)

// blockedCache has the verdicts on the queues that seemed blocked at the last call of Confirm.
type blockedCache struct {
	mu       sync.Mutex
	verdicts map[trend.Name]blockedVerdict
}

type blockedVerdict struct {
	asked time.Time
	// summary is empty unless the queue is blocked.
	summary string
	known   bool
}

// Confirm checks the problems that the history has only estimated. It drops those that are none, and marks those that it
// has not got to yet as secondary.
func (x *Explainer) Confirm(ctx context.Context, all []lag.QueueProblem) []lag.QueueProblem {
	all = x.confirmLimits(ctx, all)
	c := &x.blocked
	c.mu.Lock()
	defer c.mu.Unlock()
	verdicts := map[trend.Name]blockedVerdict{}
	var due []trend.Name
	for _, p := range all {
		if !p.Estimated {
			continue
		}
		name := trend.Name{Namespace: p.Namespace, Queue: p.Queue}
		verdicts[name] = c.verdicts[name]
		if time.Since(verdicts[name].asked) > confirmedFor {
			due = append(due, name)
		}
	}
	c.verdicts = verdicts
	slices.SortFunc(due, func(a, b trend.Name) int { return verdicts[a].asked.Compare(verdicts[b].asked) })
	ctx, cancel := context.WithTimeout(ctx, confirmTime)
	defer cancel()
	for _, name := range due[:min(len(due), confirmedAtOnce)] {
		if ctx.Err() == nil {
			verdicts[name] = x.askBlocked(ctx, name, verdicts[name])
		}
	}
	var kept []lag.QueueProblem
	for _, p := range all {
		switch v := verdicts[trend.Name{Namespace: p.Namespace, Queue: p.Queue}]; {
		case !p.Estimated:
		case !v.known:
			p.Secondary = true
		case v.summary == "":
			continue
		default:
			p.Summary = v.summary
		}
		kept = append(kept, p)
	}
	return kept
}

// askBlocked keeps the verdict from before if the queue cannot be explained.
func (x *Explainer) askBlocked(ctx context.Context, name trend.Name, v blockedVerdict) blockedVerdict {
	v.asked = time.Now()
	resp, err := x.ExplainQueue(ctx, &v1.ExplainQueueRequest{Namespace: name.Namespace, Queue: name.Queue})
	if err != nil {
		return v
	}
	v.known = true
	v.summary = ""
	if e := resp.GetExplanation(); e.GetCause() == v1.QueueExplanation_CAUSE_BLOCKED {
		v.summary = e.GetFindings()[0].GetText()
	}
	return v
}
