package dependrules

import "github.com/switchyard-dev/switchyard/internal/matching/rows"

// What a dependent does with the notes of its parents.

func (p *planner) report(e *Effect, w *rows.Wait, n *Note) {
	edge := &rows.Edge{Seq: w.Seq, Parent: n.From}
	if !p.get(edge) {
		disown(e, n)
		return
	}
	if n.Outcome == rows.OutcomePending || edge.Done {
		return
	}
	// A dead parent is completed if its worker was only late.
	if n.Outcome == rows.OutcomeRedriven || n.Outcome == rows.OutcomeCompleted {
		if p.revive(e, n.From); n.Outcome == rows.OutcomeRedriven {
			return
		}
	}
	// Partitions are purged at their own pace, and a task must not escape by dying or starting first. One that was
	// redriven, and so has a rows.OwnTime, is spared: it may have been dead during the purge.
	if n.Outcome == rows.EndingPurged.Outcome() && n.From.Queue == p.ID.Queue && e.held() && e.Task.Held.At >= 0 {
		e.Purge = true
	}
	if n.Outcome != rows.OutcomeCompleted && !w.IgnoreFailures && (e.held() || n.Outcome.Gone() && p.awaitsOther(e, n.From)) {
		e.Failure, e.Revival = failure(n.From, n.Outcome), nil
	}
	switch {
	case n.Outcome == rows.OutcomeDead && !w.IgnoreFailures:
		// The edge stays, so that the two keep their order if both are redriven.
		w.Dead = n.From
		return
	case n.Outcome == rows.OutcomeDead:
		e.Notes = append(e.Notes, unwatch(edge))
	case w.Dead == n.From:
		w.Dead = rows.Address{}
	}
	if edge.Done = true; edge.Joins > 0 {
		p.put(e, edge)
		w.Done++
	} else {
		p.delete(e, edge)
		w.Open--
	}
}

// killer returns the parent that the task is dead of after the effect, without its partition. ok is false if there is none.
func (p *planner) killer(e *Effect) (parent rows.Address, ok bool) {
	d := e.Failure
	if d == nil && e.Revival == nil && e.Task.State == rows.StoredDead {
		stored, _ := p.find(e.Task.ID).Death()
		d = &stored
	}
	if d == nil || !p.Revives || e.Purge {
		return parent, false
	}
	return rows.Address{Queue: d.Cause.ParentQueue, ID: d.Cause.ParentID}, d.Cause.ParentQueue != ""
}

func sameTask(a, b rows.Address) bool { return a.Queue == b.Queue && a.ID == b.ID }

// awaitsOther reports whether the task would come back with a parent other than this one. If this one is gone for good, it
// has to become the cause of the death, or the task would then run without it.
func (p *planner) awaitsOther(e *Effect, parent rows.Address) bool {
	killer, ok := p.killer(e)
	edge := &rows.Edge{Seq: e.Task.Seq, Parent: killer}
	return ok && !sameTask(killer, parent) && p.get(edge) && !edge.Done
}

// revive makes a task wait again if it has died of this parent, unless its deadline has passed.
func (p *planner) revive(e *Effect, parent rows.Address) {
	if killer, ok := p.killer(e); !ok || !sameTask(killer, parent) {
		return
	}
	if body := &p.find(e.Task.ID).Body; e.Task.Blocked() {
		e.Failure = nil
	} else if body.ExpiresAt == 0 || body.ExpiresAt > p.Now {
		e.Failure, e.Revival = nil, &Revival{body.RunAt, body.ExpiresAt}
	}
}

// redirect lets a task wait for the heir of a parent. Members have no unique values, so it is never one of those.
func (p *planner) redirect(e *Effect, w *rows.Wait, n *Note) {
	old, heir := &rows.Edge{Seq: w.Seq, Parent: n.From}, &rows.Edge{Seq: w.Seq, Token: w.Token, Parent: n.watched()}
	switch hasOld, hasHeir := p.get(old), p.get(heir); {
	case hasOld && hasHeir:
		p.delete(e, old)
		w.Open--
	case hasOld:
		p.delete(e, old)
		p.put(e, heir)
	case !hasHeir:
		disown(e, n)
	}
	if w.Dead == n.From {
		w.Dead = rows.Address{}
	}
}
