package dependrules

import (
	"cmp"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

func unwatch(e *rows.Edge) Note { return Note{Verb: Unwatch, To: e.Parent, Token: e.Token} }

func (s *Site) reportTo(w *rows.Watch, outcome rows.Outcome) Note {
	return Note{Verb: Report, To: w.Dependent, From: s.address(w.ID), Token: w.Token, Outcome: outcome}
}

// FollowUp plans the effects of the outcomes numbered from or higher, for about limit rows. next is where the next call
// starts. The plan is empty if there are no outcomes, or only postponed ones.
func FollowUp(s Site, from uint64, limit int) (plan Plan, next uint64, err error) {
	p, next := newPlanner(s), from
	p.check(rows.Each(s.View, s.UID, &rows.OutcomeRow{Number: from}, &rows.OutcomeRow{Number: rows.SeqEnd}, func(o *rows.OutcomeRow) bool {
		// Any effect may be skipped, so only what came before this page is certain to be done.
		if len(p.plan) == 0 {
			next = o.Number
		}
		if o.Outcome == rows.EndingSelected.Outcome() && s.Postpone != nil && s.Postpone(o) {
			if len(p.plan) == 0 {
				next++
			}
			limit--
			return limit > 0
		}
		e := p.effect(o.Seq)
		done := true
		switch o.Outcome {
		case rows.OutcomeOutdated:
			// It writes the rows of a second task, which no other effect of the plan may share.
			done, limit = p.handOver(e, o, limit), 0
		case rows.OutcomeDamaged:
			p.review(e, o)
		case rows.OutcomeRedriven:
			if done = !s.Revives || p.tell(e, o, &limit); done {
				p.review(e, o)
			}
		default:
			done = p.tell(e, o, &limit) && (!o.Outcome.Gone() || p.forget(e, &limit))
		}
		if !done {
			p.put(e, o)
			return false
		}
		p.delete(e, o)
		limit--
		return limit > 0
	}))
	return p.plan, next, p.err
}

// Probes returns an empty report to the first dependent of each dead task. dead must be sorted. A dependent that does not
// wait for the task answers with Unwatch, which removes the stale watches that release 1c08e9f6 left behind.
func Probes(s Site, dead []rows.StoredTask) (notes []Note, err error) {
	links := Links{View: s.View, UID: s.UID}
	for i := 0; i < len(dead) && err == nil; i++ {
		var linked bool
		if linked, err = links.Has(&dead[i]); linked && err == nil {
			err = rows.Each(s.View, s.UID, &rows.Watch{Seq: dead[i].Seq}, &rows.Watch{Seq: dead[i].Seq + 1}, func(w *rows.Watch) bool {
				notes = append(notes, s.reportTo(w, rows.OutcomePending))
				return false
			})
		}
	}
	return notes, err
}

// review re-examines a held task that might never get another note.
func (p *planner) review(e *Effect, o *rows.OutcomeRow) {
	f := p.find(o.ID)
	if f == nil || f.Seq != o.Seq || !f.Blocked() {
		return
	}
	e.Task = f.StoredTask
	switch w := (&rows.Wait{Seq: o.Seq}); {
	case !e.held():
	case o.Outcome == rows.OutcomeDamaged:
		e.Failure = &rows.Death{Error: api.DependencyFailed + ": the record of what the task waits for was damaged", Cause: rows.Cause{Kind: rows.CauseDependency}}
	case !p.get(w) || w.Left() == 0:
		p.release(e)
	}
}

// handOver passes the dependents of an outdated task to its heir, and returns whether the limit was enough for all of them.
// The task is held meanwhile. If the heir is no longer fit, the partition chooses again.
func (p *planner) handOver(e *Effect, o *rows.OutcomeRow, limit int) bool {
	f, heir := p.find(o.ID), p.find(o.Heir)
	if f == nil || f.Seq != o.Seq || f.Held.Reasons&rows.HeldByValue == 0 {
		return true
	}
	e.Task, e.Reconsider = f.StoredTask, true
	if heir == nil || heir.Gone || heir.State == rows.StoredDead || heir.Blocked() {
		return true
	}
	e.Heir = heir.Seq
	p.check(rows.Each(p.View, p.UID, &rows.Watch{Seq: o.Seq, Token: o.Next}, &rows.Watch{Seq: o.Seq + 1}, func(w *rows.Watch) bool {
		o.Next = w.Token
		if limit--; limit < 0 {
			return false
		}
		p.delete(e, w)
		e.Watches--
		note := p.reportTo(w, rows.OutcomeCompleted) // right for a dependent that waits for the heir already
		if moved := (&rows.Watch{Seq: heir.Seq, ID: heir.ID, Token: w.Token, Dependent: w.Dependent, Since: p.NextSeq}); !p.get(moved) {
			p.put(e, moved)
			e.Inherited++
			note.Verb, note.Outcome, note.Heir = Redirect, rows.OutcomePending, heir.ID
		}
		e.Notes = append(e.Notes, note)
		return true
	}))
	e.Reconsider = limit >= 0
	return limit >= 0
}

// tell reports an outcome to the task's dependents, and returns whether the limit was enough for all of them.
func (p *planner) tell(e *Effect, o *rows.OutcomeRow, limit *int) bool {
	kept := &rows.Kept{Seq: o.Seq}
	hasResult := o.Outcome == rows.OutcomeCompleted && p.Results && p.get(kept) && kept.HasResult()
	p.check(rows.Each(p.View, p.UID, &rows.Watch{Seq: o.Seq, Token: o.Next}, &rows.Watch{Seq: o.Seq + 1}, func(w *rows.Watch) bool {
		o.Next = w.Token
		if *limit--; *limit < 0 {
			return false
		}
		if hasResult {
			p.put(e, &rows.ResultReader{Seq: o.Seq, Token: w.Token, Dependent: w.Dependent, Since: p.Now})
		}
		if o.Outcome.Gone() {
			p.delete(e, w)
			e.Watches--
		} else if w.Since > o.Number {
			// The task may have been redriven before this dependent was added. If not, the reply has said that it is dead.
			return true
		}
		e.Notes = append(e.Notes, p.reportTo(w, o.Outcome))
		return true
	}))
	return *limit >= 0
}

// forget removes the rows of a dependent that has ended, and returns whether the limit was enough for all of them.
func (p *planner) forget(e *Effect, limit *int) bool {
	seq := e.Task.Seq
	p.delete(e, &rows.Wait{Seq: seq})
	p.check(rows.Each(p.View, p.UID, &rows.Edge{Seq: seq}, &rows.Edge{Seq: seq + 1}, func(edge *rows.Edge) bool {
		if *limit--; *limit >= 0 {
			if p.delete(e, edge); !edge.Done {
				e.Notes = append(e.Notes, unwatch(edge))
			}
		}
		return *limit >= 0
	}))
	return *limit >= 0
}

// LastNotes is a page of the notes that a partition must send before it is deleted. The zero value is
// the position before the first page.
type LastNotes struct {
	Notes []Note
	watch rows.Watch
	edge  rows.Edge
}

// Next returns the following page, which has no notes at the end. The rows must not change between pages.
func (l LastNotes) Next(s Site, limit int) (LastNotes, error) {
	// A completed task must not count as deleted just because its dependents have not been told yet.
	known := map[uint64]rows.Outcome{}
	outcomes := rows.Each(s.View, s.UID, &rows.OutcomeRow{}, &rows.OutcomeRow{Number: rows.SeqEnd}, func(o *rows.OutcomeRow) bool {
		if o.Outcome.Gone() {
			known[o.Seq] = o.Outcome
		}
		return true
	})
	next := LastNotes{watch: l.watch, edge: l.edge}
	// Each scan begins with the last row of the page before.
	watches := rows.Each(s.View, s.UID, &l.watch, &rows.Watch{Seq: rows.SeqEnd}, func(w *rows.Watch) bool {
		if next.watch = *w; *w != l.watch {
			next.Notes = append(next.Notes, s.reportTo(w, max(known[w.Seq], rows.OutcomeDeleted)))
		}
		return len(next.Notes) < limit
	})
	edges := rows.Each(s.View, s.UID, &l.edge, &rows.Edge{Seq: rows.SeqEnd}, func(e *rows.Edge) bool {
		if next.edge = *e; *e != l.edge {
			next.Notes = append(next.Notes, unwatch(e))
		}
		return len(next.Notes) < limit
	})
	return next, cmp.Or(outcomes, watches, edges)
}
