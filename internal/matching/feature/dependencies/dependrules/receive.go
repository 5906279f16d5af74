package dependrules

import "github.com/switchyard-dev/switchyard/internal/matching/rows"

// Answer is the reply to a note. It is valid only if its effect is applied.
type Answer struct {
	Reply
	Effect *Effect
}

// Receive plans what notes do, and answers each of them.
func Receive(s Site, notes []Note) (Plan, []Answer, error) {
	// The partition can make no other plan meanwhile, and a note takes about eight reads.
	s.View = rows.ReadAhead(s.View, len(notes), func(v rows.View, i int) {
		try := s
		try.View = v
		_, _, _ = Receive(try, notes[i:i+1])
	})
	p := newPlanner(s)
	answers := make([]Answer, len(notes))
	for i := range notes {
		n := &notes[i]
		switch f := p.addressee(n); {
		case f == nil:
			answers[i] = Answer{Reply{Verdict: Unknown}, p.effect(0)}
			disown(p.effect(0), n)
		case f.Gone:
			// Its outcome takes care of any rows that it still has.
			answers[i] = Answer{Ended(n.Verb, s.address(f.ID), f.Ended), p.effect(0)}
			if s.Revives {
				answers[i].SetAge(f.AddedAt, f.Lasts())
			}
			if disown(p.effect(0), n); n.Verb == Watch && f.Kept.HasResult() {
				p.put(p.effect(0), &rows.ResultReader{Seq: f.Seq, Token: n.Token, Dependent: n.From, Since: s.Now})
			}
		default:
			e := p.effect(f.Seq)
			e.Task = f.StoredTask
			answers[i] = Answer{p.receive(e, n), e}
		}
	}
	return p.plan, answers, p.err
}

// addressee returns the task that a note is for, or nil. A new dependent of a superseded task waits for its heir.
func (p *planner) addressee(n *Note) *rows.Found {
	f := p.find(n.To.ID)
	for hops := 0; n.Verb == Watch && f != nil && f.Ended == rows.EndingSuperseded; hops++ {
		if hops == rows.MaxHeirs {
			return nil
		}
		f = p.find(f.Heir)
	}
	return f
}

func (p *planner) receive(e *Effect, n *Note) Reply {
	w := rows.Wait{Seq: e.Task.Seq}
	waits := e.Task.Constraints.Has(rows.FlagWaits) && p.get(&w)
	before := w
	r := Reply{Verdict: Accepted, Task: p.address(e.Task.ID), Token: w.Token, Size: max(w.Size, w.Joined)}
	// A task that waits for nothing any more cannot be part of a cycle.
	if w.Left() != 0 {
		r.Rank = w.Rank
	}
	if e.Task.State == rows.StoredDead {
		r.Outcome = rows.OutcomeDead
	}
	switch mine := waits && n.Token == w.Token; {
	case n.Verb == Watch:
		r.Verdict = p.watch(e, n)
	case n.Verb == Unwatch:
		if watch := (&rows.Watch{Seq: w.Seq, Token: n.Token}); p.get(watch) {
			p.delete(e, watch)
			e.Watches--
		}
	case n.Verb == Report && mine:
		p.report(e, &w, n)
	case n.Verb == Redirect && mine:
		p.redirect(e, &w, n)
	case n.FromParent():
		disown(e, n)
	case !w.Batch:
		r.Verdict = NoBatch
	case n.Verb == Join:
		r.Verdict = p.join(e, &w, n)
	case n.Verb == Leave && mine:
		p.leave(e, &w, n)
	case n.Verb == Close && n.Size < w.Joined:
		r.Verdict, r.Size = TooSmall, w.Joined
	case n.Verb == Close && w.Size >= 0 && n.Size > w.Size: // The final task may have started already.
		r.Verdict = TooLarge
	case n.Verb == Close:
		w.Size = n.Size
	}
	if w != before {
		if p.put(e, &w); w.Left() == 0 {
			p.release(e)
		}
	}
	return r
}

// disown answers a report that nobody waits for, from a task that still exists. Its watch is left from an add that was
// cut short or sent it twice, and would keep the dead task out of its dead-letter queue.
func disown(e *Effect, n *Note) {
	if n.FromParent() && !n.Outcome.Gone() {
		e.Notes = append(e.Notes, Note{Verb: Unwatch, To: n.watched(), Token: n.Token})
	}
}

func (p *planner) watch(e *Effect, n *Note) Verdict {
	w := &rows.Watch{Seq: e.Task.Seq, ID: e.Task.ID, Token: n.Token, Dependent: n.From, Since: p.NextSeq}
	switch {
	case p.get(w), n.IgnoreFailures && e.Task.State == rows.StoredDead:
	case p.Crowded:
		return Crowded
	default:
		p.put(e, w)
		e.Watches++
		// The task's death has been reported already, so nothing else would find out if this add never stores its task.
		// The outcome is left out: by the time the note arrives, the dependent may have been redriven.
		if e.Task.State == rows.StoredDead {
			e.Notes = append(e.Notes, p.reportTo(w, rows.OutcomePending))
		}
	}
	return Accepted
}

// join admits a member even if the final task is dead: an early failure must not keep the rest from being added.
func (p *planner) join(e *Effect, w *rows.Wait, n *Note) Verdict {
	edge := &rows.Edge{Seq: w.Seq, Token: w.Token, Parent: n.From}
	again := p.get(edge)
	switch {
	case !again && w.Joined == w.Size:
		return Full
	case n.Rank >= w.Rank, again && edge.Joins == 0: // In the second case, the final task names it in after.
		return Cycle
	case p.Ordered && n.From.Queue == p.ID.Queue && n.Key != "" && n.Key == e.Task.Constraints.Key:
		return SameGroup
	case !again:
		w.Joined++
	}
	edge.Parent = n.From
	edge.Joins++
	p.put(e, edge)
	return Accepted
}

// leave frees the place of a member, unless another add of it may have succeeded.
func (p *planner) leave(e *Effect, w *rows.Wait, n *Note) {
	switch edge := (&rows.Edge{Seq: w.Seq, Parent: n.From}); {
	case !p.get(edge), edge.Done:
	case edge.Joins > 1:
		edge.Joins--
		p.put(e, edge)
	default:
		p.delete(e, edge)
		w.Joined--
	}
}
