package forecast

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/internal/diagnose/finding"
	"github.com/switchyard-dev/switchyard/internal/matching/observe/meter"
)

// unknown is the start after a remedy whose effect cannot be simulated.
var unknown = Estimate{AtLeast: true}

// Letter describes a task that died in another queue.
type Letter struct {
	// Origin is that queue, or empty if the caller may not see it.
	Origin, Key string
	// OfDependency is set if it died because a dependency failed.
	OfDependency bool
}

func (r *Reason) report(f finding.Finding) { r.Findings = append(r.Findings, f) }

// suggest adds a remedy in a queue without simulating it.
func (r *Reason) suggest(queue string, m finding.Remedy) {
	m.Queue = queue
	r.Remedies = append(r.Remedies, Remedy{m, unknown})
}

// reason returns the findings of a cause, and the remedies that help. start is when the task starts without them.
func (sc *Scene) reason(cause Cause, start Estimate) Reason {
	t, b, r := sc.task, sc.Basis(), Reason{Cause: cause}
	// A remedy has to bring the start forward, unless nothing can while this cause remains. The tasks of silent workers
	// are always worth taking back, and a running task may hold up its group for any length of time.
	needed := cause == SilentWorkers || cause == Group && t.Line.HeadState == HeadLeased && start.AtLeast || slices.Contains(sc.under(change{}).blocks(), cause)
	try := func(m finding.Remedy, c change) {
		if e := sc.estimate(c); e.before(start) || needed && e.Never != cause {
			m.Queue = sc.Queue
			r.Remedies = append(r.Remedies, Remedy{m, e})
		}
	}
	removed := change{without: causeSet(0).with(cause)}
	switch cause {
	case Time:
		if sc.Hold != nil {
			r.report(*sc.Hold)
			break
		}
		if t.Attempts > 0 {
			r.report(finding.Finding{Cause: finding.Backoff, Attempt: int(t.Attempts) + 1, Time: Duration(t.Due)})
		} else {
			r.report(finding.Finding{Cause: finding.Delayed, Time: Duration(t.Due)})
		}
		try(finding.Remedy{Action: finding.RunNow, Task: t.ID}, removed)
	case Paused:
		r.report(finding.Finding{Cause: finding.Paused, Queue: sc.Queue})
		if sc.Move != "" {
			r.report(finding.Finding{Cause: finding.MovingOut})
			r.suggest(sc.Queue, finding.Remedy{Action: finding.AwaitMove, Operation: sc.Move})
		} else {
			try(finding.Remedy{Action: finding.Resume}, removed)
		}
	case RateLimit:
		r.report(finding.Finding{Cause: finding.RateLimit, Queue: sc.Queue, Rate: *sc.Limits.Rate})
		try(finding.Remedy{Action: finding.RemoveRateLimit}, removed)
	case Limit:
		sc.explainLimit(&r)
	case FairnessRateLimit:
		mine := sc.mine()
		rate := *mine.Rate * float64(max(sc.Limits.Partitions, 1))
		r.report(finding.Finding{Cause: finding.FairnessRateLimit, Name: mine.Key, Rate: rate})
		// A single key cannot be exempted from the limit, only given a higher one.
		if raised := max(math.Ceil(10*rate), 10); sc.Limits.hasRoomFor(mine.Key) {
			try(finding.Remedy{Action: finding.RaiseFairnessLimit, Key: mine.Key, Value: raised}, change{fairnessRate: &raised})
		}
	case Concurrency:
		r.report(finding.Finding{Cause: finding.ConcurrencyLimit, Queue: sc.Queue, Tasks: int64(*sc.Limits.Concurrency)})
		try(finding.Remedy{Action: finding.RemoveConcurrency}, removed)
	case KeyConcurrency:
		r.report(finding.Finding{Cause: finding.KeyConcurrency, Name: t.Key, Tasks: int64(t.Line.Slots)})
		ahead := t.Line.Admitted + t.Line.Before
		if sc.reportStopping(&r) {
			ahead--
		}
		if ahead > 0 {
			r.report(finding.Finding{Cause: finding.TasksAhead, Tasks: ahead, AtLeast: t.Line.Cut})
		}
		// The slot is about to be free, and a higher limit would only run the task beside the one that is stopping.
		if t.Stopping != "" && t.Line.Slots > 0 && ahead < int64(t.Line.Slots) {
			break
		}
		if _, has := sc.Limits.KeyOverrides[t.Key]; has || len(sc.Limits.KeyOverrides) < api.MaxKeyOverrides {
			// With far more slots than the workers can fill, the key's whole line would get ahead of all other keys.
			w := sc.under(removed)
			raised := min(w.slots(), max(int64(min(w.places, math.MaxInt32)), 2*int64(t.Line.Slots), 1))
			try(finding.Remedy{Action: finding.RaiseKeyOverride, Key: t.Key, Value: float64(raised)}, change{keySlots: raised})
		}
	case Group:
		sc.explainGroup(&r, try)
		sc.reportStopping(&r)
	case Dependency:
		sc.explainDependencies(&r, start)
	case Sleep, Signal, Children:
		sc.explainWait(&r)
	case Failures:
		f := sc.Trouble.Finding
		// Between two polls, a queue whose slots are held by silent workers looks merely stalled.
		if sc.Trouble.Mute && sc.Silence != nil {
			r.suggest(sc.Queue, finding.Remedy{Action: finding.ReleaseSilent})
		}
		for _, m := range f.Remedies {
			r.suggest(sc.Queue, m)
		}
		f.Remedies = nil
		r.report(f)
	case SilentWorkers:
		f := *sc.Silence
		f.Remedies = nil
		r.report(f)
		try(finding.Remedy{Action: finding.ReleaseSilent}, removed)
	case RunAgain:
		r.report(finding.Finding{Cause: finding.DuplicateRunning})
		sc.reportStopping(&r)
	case Backlog:
		r.report(finding.Finding{
			Cause: finding.TasksAhead, Tasks: int64(math.Round(t.Ahead)), About: t.AheadEstimated, AtLeast: sc.surveys[0].Partial, Partitions: sc.Limits.Partitions,
		})
		if start.Never == Backlog {
			r.report(finding.Finding{Cause: finding.Starved})
		}
		if t.Line == nil && sc.mine().Priority > 1 {
			try(finding.Remedy{Action: finding.Prioritize, Task: t.ID}, change{urgent: true})
		}
	case WorkersBusy:
		f := finding.Finding{Cause: finding.WorkersBusy, Workers: b.Workers, Tasks: int64(math.Round(b.Capacity))}
		if b.Measured {
			f.Time = Duration(b.RunTime)
		}
		r.report(f)
		try(finding.Remedy{Action: finding.AddWorkers, Value: float64(b.Workers)}, change{WhatIf: WhatIf{MoreWorkers: b.Workers}})
	case NoWorker:
		if sc.Letter != nil {
			sc.explainLetter(&r)
			break
		}
		r.report(finding.Finding{Cause: finding.NoWorkers, Queue: sc.Queue})
		try(finding.Remedy{Action: finding.StartWorker}, change{WhatIf: WhatIf{MoreWorkers: 1}})
	case NoWorkerOfKind:
		r.report(finding.Finding{Cause: finding.NoHandler, Name: sc.Kind})
		try(finding.Remedy{Action: finding.AddHandler}, removed)
	case Expires:
		r.report(finding.Finding{Cause: finding.WillExpire, Time: Duration(*t.Expires)})
	}
	return r
}

// reportStopping names the cancelled task that the task waits for, and reports whether there is one.
func (sc *Scene) reportStopping(r *Reason) bool {
	id := sc.task.Stopping
	if id != "" {
		r.report(finding.Finding{Cause: finding.StillStopping, Task: id})
		r.TaskID = cmp.Or(r.TaskID, id)
	}
	return id != ""
}

// explainGroup fills in the reason of a task that waits for earlier tasks of its group.
func (sc *Scene) explainGroup(r *Reason, try func(finding.Remedy, change)) {
	l, key := sc.task.Line, sc.task.Key
	f := finding.Finding{Cause: finding.BehindGroup, Name: key, Tasks: l.Admitted + l.Before, AtLeast: l.Cut, Task: l.Head}
	if l.Head == "" && sc.task.Stopping != "" {
		r.report(finding.Finding{Cause: finding.NextInGroup, Name: key})
		return
	}
	if l.Head == "" {
		// The task is first in its group, but a worker still holds later ones that it leased together with it.
		r.report(f)
		return
	}
	r.TaskID = l.Head
	switch l.HeadState {
	case HeadDead:
		f = finding.Finding{Cause: finding.GroupHeadDead, Name: key, Task: l.Head}
		try(finding.Remedy{Action: finding.Redrive, Task: l.Head}, change{headReady: true})
	case HeadTimed:
		try(finding.Remedy{Action: finding.RunNow, Task: l.Head}, change{headReady: true})
	}
	if r.report(f); sc.Head != nil {
		sc.Head.addObstacle(r)
	}
	if len(l.Delayed) > 0 {
		d := l.Delayed[0]
		r.report(finding.Finding{Cause: finding.MemberDelayed, Task: d.ID, Time: Duration(d.In)})
		try(finding.Remedy{Action: finding.RunNow, Task: d.ID}, change{memberDue: true})
	}
	// A release also frees the group, and loses no task.
	releasable := l.HeadState == HeadLeased && (sc.Silence != nil || sc.unheard.Tasks > 0)
	if l.Admitted+l.Before == 1 && !releasable {
		try(finding.Remedy{Action: finding.Cancel, Task: l.Head}, change{without: causeSet(0).with(Group)})
	}
}

// explainLetter fills in the reason of a dead letter in a queue without workers.
func (sc *Scene) explainLetter(r *Reason) {
	l := sc.Letter
	r.report(finding.Finding{Cause: finding.DeadLetter, Queue: l.Origin})
	switch {
	case sc.Move != "": // A second move would be refused.
		r.suggest(sc.Queue, finding.Remedy{Action: finding.AwaitMove, Operation: sc.Move})
	case l.Key != "" && !l.OfDependency: // Alone, it would overtake the earlier letters of its key.
		r.suggest(sc.Queue, finding.Remedy{Action: finding.SendBack, Key: l.Key, To: l.Origin})
	default:
		r.suggest(sc.Queue, finding.Remedy{Action: finding.SendBack, Task: sc.task.ID, To: l.Origin, WithoutParent: l.OfDependency})
	}
}

// doubtWorkers reports leases without a heartbeat in the first reason that assumes their workers are alive.
func (sc *Scene) doubtWorkers(reasons []Reason) {
	l := sc.task.Line
	i := slices.IndexFunc(reasons, func(r Reason) bool {
		return slices.Contains([]Cause{WorkersBusy, Backlog, Concurrency, Failures}, r.Cause) ||
			r.Cause == KeyConcurrency && l.Slots > 0 || r.Cause == Group && (l.HeadState == HeadLeased || l.Head == "")
	})
	if i < 0 || sc.unheard.Tasks == 0 {
		return
	}
	r, d := &reasons[i], sc.unheard.For.Truncate(time.Second)
	r.report(finding.Finding{Cause: finding.NoHeartbeat, Tasks: sc.unheard.Tasks, Time: d})
	// This goes first, because a limit is not to blame if dead workers use it up.
	r.Remedies = slices.Insert(r.Remedies, 0, Remedy{finding.Remedy{Action: finding.ReleaseUnheard, Queue: sc.Queue, Time: d}, unknown})
}

// leastOverdue is the shortest run, in seconds, that can count as overdue.
const leastOverdue = 10

// LeasedTask says why a leased task may not finish. ok is false if there is no sign of that.
func (sc *Scene) LeasedTask() (r Reason, ok bool) {
	t := sc.task
	r.Cause = Failures
	// Run times are not measured by kind. Kinds that differ widen the deviation, which raises the threshold.
	if mean := sc.runSum / sc.runs; t.Stuck > 0 {
		r.Cause = SilentWorkers
		r.report(finding.Finding{Cause: finding.WorkerSilent, Time: Duration(t.Stuck)})
	} else if sc.runs > 0 && t.Age > max(meter.Longest(mean, sc.runSquares/sc.runs), leastOverdue) {
		r.report(finding.Finding{Cause: finding.Overdue, Time: Duration(t.Age), Usual: Duration(mean)})
	}
	if t.Unheard > 0 {
		r.report(finding.Finding{Cause: finding.WorkerUnheard, Time: Duration(t.Unheard)})
	}
	r.suggest(sc.Queue, finding.Remedy{Action: finding.Release, Task: t.ID})
	return r, len(r.Findings) > 0
}
