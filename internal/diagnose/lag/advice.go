package lag

import (
	"cmp"
	"math"
	"time"

	"github.com/switchyard-dev/switchyard/internal/diagnose/finding"
)

const (
	// soonDone is the time within which a backlog has to drain for its limit to be left alone.
	soonDone = 10 * time.Minute
	// notableShare is the share of failed attempts that is reported even if no task waits because of them.
	notableShare = 0.05
)

func (q *queue) report(f finding.Finding, remedies ...finding.Remedy) {
	f.Remedies = append(f.Remedies, remedies...)
	q.Findings = append(q.Findings, f)
}

// advise adds the findings that hold whatever the cause is, and the remedies. The first remedy is the next step, so the
// order matters.
func (q *queue) advise() {
	if q.Silent.Tasks > 0 && !q.stranded() {
		q.report(q.Silent.Finding())
	}
	q.judgeLimit()
	q.judgeHolds()
	q.judgeRetries()
	q.judgeKinds()
	q.judgeExpiry()
	if u := q.Unheard; u.Tasks > 0 {
		d := u.For.Truncate(time.Second)
		q.report(finding.Finding{Cause: finding.NoHeartbeat, Tasks: u.Tasks, Time: d},
			finding.Remedy{Action: finding.ListUnheard, Time: d}, finding.Remedy{Action: finding.ReleaseUnheard, Time: d})
	}
	// Workers keep making room that is taken again at once, so a full queue is rarely seen exactly at its limit.
	if limit := q.MaxLength; limit > 0 && q.Ready+q.Held-q.Dependents+q.Delayed >= limit-limit/50 {
		full := finding.Finding{Cause: finding.FullRejecting, Tasks: limit}
		if q.DropOldest {
			full.Cause = finding.FullDropping
		}
		q.report(full)
	}
	if q.Operation != nil {
		q.report(*q.Operation)
	}
	if share := q.FailRate / (q.FailRate + q.CompleteRate); share >= notableShare && q.Cause != Failures && !q.Paused {
		q.report(finding.Finding{Cause: finding.AttemptsFailing, Share: share}, finding.Remedy{Action: finding.ShowErrors})
	}
	quiet := q.Cause == None || q.Cause == Held || q.Cause == Blocked || q.Cause == Expired || q.Cause == Retrying
	if q.Suspended > 0 && quiet && !finding.Has(q.Findings, finding.TasksSuspended) {
		q.report(q.suspended())
	}
	if q.Dead > 0 && quiet && !finding.Has(q.Findings, finding.TasksDead) {
		q.report(finding.Finding{Cause: finding.TasksDead, Tasks: q.Dead}, finding.Remedy{Action: finding.ShowErrors})
	}
	q.judgeDeaths()
	// Silent workers use up concurrency and the slots of their keys, and raising those limits would not help.
	if first := &q.Findings[0]; q.Silent.Tasks == 0 || q.Cause != ConcurrencyLimit && q.Cause != Held && (q.Cause != Stalled || q.Leased > 0) {
		first.Remedies = append(first.Remedies, q.remedies(first.Cause)...)
	}
}

// NotableFailures counts the failed attempts of some minutes. Minutes in which failures were rare are left out, or old
// dead tasks would keep a healthy queue in trouble forever.
func NotableFailures(minutes []Minute) (failed int64) {
	for i := range minutes {
		if m := &minutes[i]; m.Failed >= notableShare*attempts(m.Work) {
			failed += int64(m.Failed)
		}
	}
	return failed
}

// judgeDeaths keeps a queue in trouble after its failures have stopped, as long as their tasks are dead. The times of the
// deaths are unknown, so the failed attempts of the last hour stand for them.
func (q *queue) judgeDeaths() {
	if q.Paused {
		return
	}
	q.Died = min(q.Dead, NotableFailures(q.minutes))
	known := q.Cause == Failures || q.Cause == Blocked || finding.Has(q.Findings, finding.AttemptsFailing) || finding.Has(q.Findings, finding.Redriving)
	if q.Died > 0 && !known {
		q.report(finding.Finding{Cause: finding.RecentFailures})
	}
}

// remedies returns what removes the cause, or shows more about it.
func (q *queue) remedies(first finding.Cause) []finding.Remedy {
	do := func(a finding.Action, value float64) []finding.Remedy {
		return []finding.Remedy{{Action: a, Value: value}}
	}
	// A higher limit has to exceed what is added, and leave some room for the backlog.
	need := 1.25 * min(q.Inflow, q.AddRate)
	switch {
	case q.limited != None:
		return nil // The finding has its own.
	case q.Cause == Paused && q.Move != "":
		return []finding.Remedy{{Action: finding.AwaitMove, Operation: q.Move}}
	case q.Cause == Paused:
		return do(finding.Resume, 0)
	case q.Cause == NoWorkers:
		return do(finding.StartWorker, 0)
	case (q.Cause == RateLimit || q.Cause == ConcurrencyLimit) && q.DoneIn > 0 && q.DoneIn <= soonDone:
		return nil
	case first == finding.RateLimit:
		limit := cmp.Or(2*q.RateLimit, 1)
		if need > limit {
			limit = math.Ceil(need)
		}
		return do(finding.RaiseRateLimit, limit)
	case first == finding.ConcurrencyLimit:
		limit := max(2*float64(q.Concurrency), 1)
		if q.CompleteRate > 0 {
			limit = max(limit, math.Ceil(limit/2*need/q.CompleteRate))
		}
		return do(finding.RaiseConcurrency, min(limit, math.MaxInt32))
	case first == finding.KeysStopped:
		return do(finding.RaiseKeyConcurrency, 1)
	case first == finding.TasksBlocked:
		return do(finding.ListDead, 0)
	case q.Cause == RateLimit, q.Cause == NoWorkerOfKind, q.Cause == WorkersGone, q.Cause == Blocked:
		return do(finding.ShowQueue, 0)
	case q.Cause == Failures, q.Cause == Stalled:
		return []finding.Remedy{q.showAttempts()}
	case q.Cause == DeadLetters:
		all := do(finding.ShowErrors, 0)
		for _, origin := range q.Origins {
			all = append(all, finding.Remedy{Action: finding.SendBack, To: origin, SkipHandled: q.LettersHaveHandlers})
		}
		return all
	case q.Cause == Expired:
		return do(finding.ListExpired, 0)
	case first == finding.TasksDead, first == finding.TasksRetrying, q.Cause == Held && q.Dead+q.Retrying > 0:
		// A failed task keeps its key, and holds up its dependents.
		return do(finding.ShowErrors, 0)
	case q.Cause == Held:
		return do(finding.ListHeld, 0)
	}
	return nil
}

// showAttempts returns the remedy that shows the attempts that fail, hang or are released.
func (q *queue) showAttempts() finding.Remedy {
	switch {
	case q.PutBack:
		return finding.Remedy{Action: finding.ListReleased}
	case q.Cause == Stalled:
		return finding.Remedy{Action: finding.ListLeased}
	}
	return finding.Remedy{Action: finding.ShowErrors}
}
