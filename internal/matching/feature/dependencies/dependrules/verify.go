package dependrules

import "github.com/switchyard-dev/switchyard/internal/matching/rows"

// Inquiry returns a note whose reply shows whether the dependent of a watch exists. As a report, it is answered only by the
// partition's current owner, and only once the add with its token is over. So a dependent that is missing then never appears.
//
// It must change nothing, because it bypasses the outbox and may overtake a Redirect. Therefore it names no parent, which
// matches no edge, and has a final outcome, which provokes no Unwatch.
func Inquiry(w *rows.Watch) Note {
	return Note{Verb: Report, To: w.Dependent, Token: w.Token, Outcome: rows.OutcomeDeleted}
}

// Verification is some watches of one task, with what is known about their dependents.
type Verification struct {
	Seq     uint64
	Watches []rows.Watch
	// Replies has the reply to the Inquiry of each watch, or nil if there was none.
	Replies []*Reply
}

// BeginVerification reads the first watches of task seq.
func BeginVerification(v rows.View, uid, seq uint64, limit int) (Verification, error) {
	var watches []rows.Watch
	err := rows.Each(v, uid, &rows.Watch{Seq: seq}, &rows.Watch{Seq: seq + 1}, func(w *rows.Watch) bool {
		watches = append(watches, *w)
		return len(watches) < limit
	})
	return Verification{Seq: seq, Watches: watches, Replies: make([]*Reply, len(watches))}, err
}

// Verify plans the removal of the watches that have no dependent, and confirms the tasks that have one.
func Verify(s Site, all []Verification) (Plan, error) {
	p := newPlanner(s)
	for _, v := range all {
		p.verify(v)
	}
	return p.plan, p.err
}

func (p *planner) verify(v Verification) {
	e := p.effect(v.Seq)
	unanswered := false
	for i, w := range v.Watches {
		f := p.find(w.ID)
		if f == nil || f.Gone || f.Seq != v.Seq {
			break // Its outcome takes care of the watches.
		}
		e.Task = f.StoredTask
		reply := v.Replies[i]
		switch {
		case !p.get(&w): // It was removed during the inquiry.
		case reply == nil:
			unanswered = true
		case reply.Verdict == Accepted && reply.Token == w.Token:
			e.Confirmed = true
		default:
			p.delete(e, &w)
			e.Watches--
		}
	}
	e.Verified = e.Confirmed || !unanswered
}
