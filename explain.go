package switchyard

import (
	"context"
	"math"
	"strings"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// WaitCause is something that keeps tasks from starting. Later versions of the
// server may report causes that are not listed here.
type WaitCause string

// The causes of a wait. docs/explain.md describes them.
const (
	WaitTime              WaitCause = "time"
	WaitPaused            WaitCause = "paused"
	WaitRateLimit         WaitCause = "rate_limit"
	WaitFairnessRateLimit WaitCause = "fairness_rate_limit"
	WaitConcurrency       WaitCause = "concurrency"
	WaitKeyConcurrency    WaitCause = "key_concurrency"
	WaitGroup             WaitCause = "group"
	WaitDependency        WaitCause = "dependency"
	WaitRunAgain          WaitCause = "run_again"
	WaitBacklog           WaitCause = "backlog"
	WaitWorkersBusy       WaitCause = "workers_busy"
	WaitNoWorker          WaitCause = "no_worker"
	WaitNoWorkerOfKind    WaitCause = "no_worker_of_kind"
	WaitDead              WaitCause = "dead"
	WaitExpires           WaitCause = "expires"
	WaitFailures          WaitCause = "failures"
	WaitSilentWorkers     WaitCause = "silent_workers"
	WaitSleep             WaitCause = "sleep"
	WaitSignal            WaitCause = "signal"
	WaitChildren          WaitCause = "children"
)

// Estimate says when something will happen if the present rates continue.
type Estimate struct {
	// Wait is the time from now. With AtLeast, it is a lower bound.
	Wait    time.Duration
	AtLeast bool
	// Never is why it will not happen unless something changes, or empty.
	Never WaitCause
}

// WaitReason is one of the things that hold a task.
type WaitReason struct {
	Cause WaitCause
	// Text is for people. Its wording may change.
	Text string
	// TaskID is the task of the same queue to look at next, if there is one.
	TaskID   string
	Remedies []Remedy
	// Limit is the name of the limit for which it waits, or empty. LimitUsers has
	// those who use the most of it, in the queues that the caller may read.
	Limit      string
	LimitUsers []LimitUser
}

// Remedy is a change that makes a task start sooner.
type Remedy struct {
	// Text is for people. Command is the command line that makes the change, if
	// there is one.
	Text, Command string
	// Start is when the task would start after this change alone.
	Start Estimate
}

// TaskExplanation says why a task waits, and when it will start.
type TaskExplanation struct {
	State TaskState
	// Reasons has the most important one first. It is empty if nothing holds the
	// task. A leased task has one if its worker is silent, or may hang or have died.
	Reasons []WaitReason
	// Start is nil if a worker has the task, or if it has ended.
	Start *Estimate
	// WhatIfStart is the start after the change given to ExplainWhatIf.
	WhatIfStart *Estimate
	// TasksAhead is the number of ready tasks in its partition that go before
	// it. With AheadEstimated, it is extrapolated from samples.
	TasksAhead     int64
	AheadEstimated bool
}

// WhatIf is a change that a forecast assumes. The zero value changes nothing.
type WhatIf struct {
	// MoreWorkers is the number of workers to add, or to take away if it is
	// negative. They are assumed to be like the present ones.
	MoreWorkers int
	// RateLimit replaces the queue's rate limit, in tasks per second.
	// math.Inf(1) removes it.
	RateLimit *float64
}

func (w WhatIf) proto() *v1.WhatIf {
	// The server refuses what is out of range, so it must not wrap around into it.
	p := &v1.WhatIf{MoreWorkers: int32(min(max(w.MoreWorkers, math.MinInt32), math.MaxInt32)), RateLimit: w.RateLimit}
	if math.IsInf(p.GetRateLimit(), 1) {
		p.RateLimit, p.NoRateLimit = nil, true
	}
	return p
}

// Explain says what keeps a task from starting, when it will start at the
// present rates, and what would change that. It changes nothing. If the task is
// not known, the error is ErrTaskNotFound.
//
// The server reads thousands of rows for it, so it is meant for people who look
// into a delay, and not for every task.
func (c *Client) Explain(ctx context.Context, queue, id string, opts ...FindOption) (*TaskExplanation, error) {
	return c.explain(ctx, &v1.ExplainTaskRequest{Namespace: c.opts.namespace, Queue: queue, Id: id, Key: keyOf(opts)})
}

// ExplainWhatIf is like Explain, and also says when the task would start after
// a change.
func (c *Client) ExplainWhatIf(ctx context.Context, queue, id string, change WhatIf, opts ...FindOption) (*TaskExplanation, error) {
	return c.explain(ctx, &v1.ExplainTaskRequest{Namespace: c.opts.namespace, Queue: queue, Id: id, Key: keyOf(opts), WhatIf: change.proto()})
}

// QueueForecast says when the tasks that wait for a worker or for their key
// will all have started, including those that arrive until then.
type QueueForecast struct {
	// Present is how things are, and Changed how they would be.
	Present, Changed QueueOutcome
}

// QueueOutcome is the result of one simulation of a queue.
type QueueOutcome struct {
	CaughtUp Estimate
	// LimitedBy is what would have to change for it to be sooner. It is empty if
	// nothing waits.
	LimitedBy WaitCause
	Workers   int
}

// Forecast says when a queue will have caught up, as it is and after a change.
// It changes nothing. It returns ErrQueueNotFound if there is no such queue.
func (q Queues) Forecast(ctx context.Context, name string, change WhatIf) (*QueueForecast, error) {
	outcome := func(o *v1.QueueForecast_Outcome) QueueOutcome {
		return QueueOutcome{estimateOf(o.GetCaughtUp()), waitCauseOf(o.GetLimitedBy()), int(o.GetWorkers())}
	}
	var out *QueueForecast
	err := q.c.rpc.Do(ctx, "forecast queue", quote(name), func(ctx context.Context, _ bool) error {
		r, err := q.c.rpc.Queues.ExplainQueue(ctx, &v1.ExplainQueueRequest{Namespace: q.c.opts.namespace, Queue: name, WhatIf: change.proto()})
		if err == nil {
			out = &QueueForecast{outcome(r.GetForecast().GetPresent()), outcome(r.GetForecast().GetChanged())}
		}
		return err
	})
	return out, err
}

func (c *Client) explain(ctx context.Context, request *v1.ExplainTaskRequest) (*TaskExplanation, error) {
	var r *v1.ExplainTaskResponse
	err := c.rpc.Do(ctx, "explain task", request.Id+" of queue "+quote(request.Queue), func(ctx context.Context, _ bool) (err error) {
		r, err = c.rpc.Tasks.ExplainTask(ctx, request)
		return err
	})
	if err != nil {
		return nil, err
	}
	e := &TaskExplanation{State: taskStateOf(r.GetState()), TasksAhead: r.GetTasksAhead(), AheadEstimated: r.GetTasksAheadEstimated()}
	if r.GetStart() != nil {
		e.Start = new(estimateOf(r.GetStart()))
	}
	if r.GetWhatIfStart() != nil {
		e.WhatIfStart = new(estimateOf(r.GetWhatIfStart()))
	}
	for _, p := range r.GetReasons() {
		reason := WaitReason{Cause: waitCauseOf(p.GetCause()), Text: p.GetText(), TaskID: p.GetTaskId()}
		for _, m := range p.GetRemedies() {
			reason.Remedies = append(reason.Remedies, Remedy{m.GetText(), m.GetCommand(), estimateOf(m.GetStart())})
		}
		for _, f := range p.GetFindings() {
			if f.GetLimit() != "" {
				reason.Limit = f.GetLimit()
				reason.LimitUsers = append(reason.LimitUsers, limitUsersOf(f.GetLimitUsers())...)
			}
		}
		e.Reasons = append(e.Reasons, reason)
	}
	return e, nil
}

func estimateOf(e *v1.Estimate) Estimate {
	return Estimate{e.GetWait().AsDuration(), e.GetAtLeast(), waitCauseOf(e.GetNeverBecause())}
}

func waitCauseOf(c v1.WaitCause) WaitCause {
	if c == v1.WaitCause_WAIT_CAUSE_UNSPECIFIED {
		return ""
	}
	return WaitCause(strings.ToLower(strings.TrimPrefix(c.String(), "WAIT_CAUSE_")))
}
