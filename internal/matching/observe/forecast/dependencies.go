package forecast

import (
	"slices"

	"github.com/switchyard-dev/switchyard/internal/diagnose/finding"
)

// Removal is a dependency that is gone, with the IDs of the running operations that may have removed it.
type Removal struct {
	Parent
	Operations []string
}

// name makes a finding and its reason point to another task.
func (sc *Scene) name(r *Reason, f finding.Finding, p Parent) {
	if f.Task = p.ID; p.Queue == sc.Queue {
		r.TaskID = p.ID
	} else {
		f.Queue = p.Queue
	}
	r.report(f)
}

// explainDependencies fills in what the task depends on, and what holds that up.
func (sc *Scene) explainDependencies(r *Reason, start Estimate) {
	if sc.explainHandler(r) {
		return
	}
	if p := sc.Blocked; p != nil {
		sc.name(r, finding.Finding{Cause: finding.ParentDead}, *p)
		r.suggest(p.Queue, finding.Remedy{Action: finding.Redrive, Task: p.ID})
		return
	}
	last, end := lastToEnd(sc.Parents)
	if p := sc.Removed; p != nil && end.Never == NoCause {
		sc.name(r, finding.Finding{Cause: finding.ParentRemoved}, p.Parent)
		if r.TaskID = ""; len(p.Operations) == 1 {
			r.suggest(p.Queue, finding.Remedy{Action: finding.StopOperation, Operation: p.Operations[0]})
		}
		return
	}
	f := finding.Finding{Cause: finding.Dependencies, Tasks: sc.task.Open - sc.task.Missing}
	if t := sc.task; t.Missing > 0 {
		r.report(finding.Finding{Cause: finding.BatchUnfilled, Tasks: t.Missing})
		defer r.suggest(sc.Queue, finding.Remedy{Action: finding.CloseBatch, Task: t.ID, Value: float64(t.Joined)})
		if f.Tasks <= 0 {
			return
		}
	}
	if f.Tasks < 0 {
		f = finding.Finding{Cause: finding.BatchOpen}
	}
	// A task in another queue is named only if it was surveyed, because the caller may not be allowed to read the others.
	if last != nil {
		sc.name(r, f, Parent{last.Queue, last.task.ID})
		last.addObstacle(r)
	} else if i := slices.IndexFunc(sc.task.Parents, func(p Parent) bool { return p.Queue == sc.Queue }); i >= 0 {
		sc.name(r, f, sc.task.Parents[i])
	} else {
		r.report(f)
	}
	// Hurrying the dependency is pointless if the task has to wait as long for something else.
	if end.Never == NoCause && !sc.estimate(change{without: causeSet(0).with(Dependency)}).before(start) {
		r.Remedies = nil
	}
}

// lastToEnd returns the scene whose task ends last, or nil if there are none.
func lastToEnd(all []*Scene) (last *Scene, end Estimate) {
	for _, p := range all {
		if e := p.end(change{}); last == nil || (end.Never == NoCause && (e.Never != NoCause || e.Wait > end.Wait)) {
			last, end = p, e
		}
	}
	return last, end
}

// addObstacle adds what holds up the scene's task to the reason of a task that waits for it. An ordinary wait for its
// turn is not an obstacle.
func (sc *Scene) addObstacle(r *Reason) {
	var own Reason
	switch {
	case sc.task.Leased:
		own, _ = sc.LeasedTask()
	case sc.Wait != nil:
		own.Cause = sc.Wait.Cause
		sc.explainWait(&own)
	default:
		causes := append(sc.under(change{}).blocks(), sc.gates()...)
		if i := slices.IndexFunc(causes, func(c Cause) bool { return c != Backlog && (c != KeyConcurrency || sc.task.Line.Slots <= 0) }); i >= 0 {
			own = sc.reason(causes[i], sc.estimate(change{}))
		}
	}
	if len(own.Findings) == 0 {
		return
	}
	own.Findings[0].Nested = true
	r.Findings = append(r.Findings, own.Findings...)
	for _, m := range own.Remedies {
		// The waiting task starts later than this one, by an amount that was not simulated.
		if m.Start.AtLeast = m.Start.Never == NoCause; !m.Start.AtLeast {
			m.Start.Never = Dependency
		}
		r.Remedies = append(r.Remedies, m)
	}
}

// Death has the facts that decide how a dead task is best redriven.
type Death struct {
	Key string
	// Parent is the dependency whose failure killed it, if any. ParentDead is set if that task is still dead, and
	// ParentGone if it has left its queue.
	Parent                 *Parent
	ParentDead, ParentGone bool
}

// DeadTask returns the reasons of a dead task. The last one has the remedies. It needs no surveys.
func (sc *Scene) DeadTask(id string, d Death) []Reason {
	reasons := []Reason{{Cause: Dead, Findings: []finding.Finding{{Cause: finding.Dead}}}}
	if d.Parent != nil {
		reasons = append(reasons, Reason{Cause: Dependency})
		sc.name(&reasons[1], finding.Finding{Cause: finding.ParentFailed}, *d.Parent)
	}
	r, redrive := &reasons[len(reasons)-1], finding.Remedy{Action: finding.Redrive, Task: id, WithoutParent: d.ParentGone}
	if d.Key != "" && sc.Limits.Ordered && sc.Limits.SkipDead {
		// A skipped task joins the end of its group, so alone it would overtake the tasks that died before it.
		redrive.Action, redrive.Task, redrive.Key = finding.RedriveGroup, "", d.Key
	}
	r.suggest(sc.Queue, redrive)
	if d.ParentDead {
		// The dependent goes first: once its parent completes, a dead dependent leaves for the dead-letter queue.
		r.Remedies[0].Start = Estimate{Never: Dependency}
		r.suggest(d.Parent.Queue, finding.Remedy{Action: finding.Redrive, Task: d.Parent.ID})
	}
	return reasons
}
