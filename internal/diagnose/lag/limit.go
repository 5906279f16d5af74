package lag

import (
	"time"

	"github.com/switchyard-dev/switchyard/internal/diagnose/finding"
)

// Limit is the named limit of a queue, or its own breaker, as that queue sees it.
type Limit struct {
	// Name is empty for a queue's own breaker.
	Name string
	// Missing says that it does not exist, and Unreached that its owner has not answered. Nothing else is known then.
	Missing, Unreached bool
	// HeldUntil and StoppedAt are zero unless it is held, or its breaker has stopped it.
	HeldUntil, StoppedAt time.Time
	Recovering           bool
	// Rated says that it has rates. Concurrency is NoLimit if it has none, and Running counts a batch once.
	Rated                bool
	Concurrency, Running int64
	// Period is the shortest one of its rates, or 0.
	Period time.Duration
	// Waiting says that tasks of this queue wait for it, although workers are free.
	Waiting bool
	// Own are the users in this queue, and Others the rest. They are only for estimates, because the caller may not be
	// allowed to see them. Named are the largest of those that it may see.
	Own, Others, Named []finding.LimitUser
}

// Shut reports whether the limit delivers nothing until somebody changes it. l may be nil.
func (l *Limit) Shut() bool { return l != nil && (l.Missing || l.Concurrency == 0) }

// Closed reports whether the limit delivers nothing but probes at present, however many tasks and workers there are.
func (l *Limit) Closed() bool { return l.Shut() || !l.HeldUntil.IsZero() || !l.StoppedAt.IsZero() }

// Full reports whether it is the concurrency that tasks wait for, if any do.
func (l *Limit) Full() bool {
	return l.Concurrency != NoLimit && (l.Running >= l.Concurrency || !l.Rated)
}

// Finding says in what way the limit holds tasks back, given that it does.
func (l *Limit) Finding(now time.Time) finding.Finding {
	f := finding.Finding{Limit: l.Name}
	var actions []finding.Action
	switch {
	case l.Missing:
		f.Cause = finding.LimitMissing
		actions = []finding.Action{finding.CreateLimit}
	case l.Unreached:
		f.Cause = finding.LimitUnreached
	case !l.HeldUntil.IsZero() && !l.Shut():
		f.Cause = finding.LimitHeld
		f.Until = l.HeldUntil
		f.Time = max(l.HeldUntil.Sub(now), 0)
	case !l.StoppedAt.IsZero() && !l.Shut():
		f.Cause = finding.BreakerStopped
		f.Time = max(now.Sub(l.StoppedAt), 0).Truncate(time.Second)
		actions = []finding.Action{finding.ShowErrors, finding.ResumeLimit}
	case l.Full():
		f.Cause = finding.LimitConcurrency
		f.Tasks = l.Concurrency
		f.Users = l.Named
		actions = []finding.Action{finding.ShowLimit}
	case l.Recovering:
		f.Cause = finding.BreakerRecovering
	default:
		f.Cause = finding.LimitUsedUp
		f.Users = l.Named
		actions = []finding.Action{finding.ShowLimit}
	}
	for _, a := range actions {
		// A queue's own breaker has no name by which to resume it.
		if l.Name != "" || a == finding.ShowErrors {
			f.Remedies = append(f.Remedies, finding.Remedy{Action: a, Limit: l.Name})
		}
	}
	return f
}

// Paces reports whether tasks wait for an open limit. An idle limit makes each task wait for a moment too, so it must have
// something that can run out.
func (l *Limit) Paces() bool {
	return l.Waiting && (l.Unreached || l.Rated || l.Concurrency != NoLimit || l.Recovering)
}

// limitCause returns the cause that stands for the named limit if that holds tasks back, or else None. These causes are those of a
// queue's own settings, which programs already know how to treat. The finding tells the two apart.
func (q *queue) limitCause() Cause {
	l := q.Limit
	switch {
	case l == nil, q.Paused, q.Hold.whole(), q.RateLimit == 0, q.Concurrency == 0, q.Ready == 0:
		return None
	case l.Missing:
		return Blocked
	case l.Shut():
		return ConcurrencyLimit
	case !l.HeldUntil.IsZero():
		return BackingOff
	case !l.StoppedAt.IsZero():
		return Failures
	case !l.Paces(), !q.waiting, q.Workers == 0, q.stalled, q.refused():
		return None
	case q.atRateLimit(), q.Concurrency > 0 && q.Leased+q.Silent.Tasks >= q.Concurrency:
		// A higher limit would not help this queue.
		return None
	case l.Full():
		return ConcurrencyLimit
	}
	return RateLimit
}

// onlyNamedLimit reports whether the queue has no rate limit but the named one, for which a partition could be waiting.
func (q *queue) onlyNamedLimit() bool {
	return q.Limit != nil && q.RateLimit == NoLimit && q.Throttle.Tasks == 0 && q.Hold.Keys == 0
}

// capByLimit keeps autoscalers from adding workers that would only wait.
func (q *queue) capByLimit() {
	if q.limited == None {
		return
	}
	q.CappedBy = q.limited
	q.Futile = true
	if q.Limit.Closed() && !q.Limit.Shut() {
		// The workers are needed again as soon as it opens, and a probe needs one.
		q.Wanted = max(q.Workers, 1)
	}
	q.Wanted = min(q.Wanted, max(q.Workers, 1))
}

// judgeLimit reports a limit that would keep tasks back if nothing else did.
func (q *queue) judgeLimit() {
	if q.Limit == nil || (!q.Limit.Closed() && !q.Limit.Unreached) {
		return
	}
	f := q.Limit.Finding(q.Now)
	if !finding.Has(q.Findings, f.Cause) {
		q.report(f)
	}
}

// LimitProblem returns the problem that the queues of a limit have because of it, if there is one. l may be nil.
func LimitProblem(l *Limit, now time.Time) (s Symptom, ok bool) {
	switch {
	case l == nil:
		return s, false
	case l.Missing:
		return Symptom{ProblemLimitMissing, l.Finding(now)}, true
	case !l.StoppedAt.IsZero():
		// A hold must not hide the stop.
		stopped := Limit{Name: l.Name, StoppedAt: l.StoppedAt, Concurrency: NoLimit}
		return Symptom{ProblemBreakerStopped, stopped.Finding(now)}, true
	}
	return s, false
}
