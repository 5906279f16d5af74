package depend_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/matching/depend"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/partitiontest"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

const uid, seq, token = 1, 2, 3

var (
	self     = rows.Address{Queue: "q", ID: routing.TaskID{1}}
	parent   = rows.Address{Queue: "parents", ID: routing.TaskID{2}}
	member   = rows.Address{Queue: "members", ID: routing.TaskID{3}}
	byParent = rows.Cause{Kind: rows.CauseDependency, ParentQueue: parent.Queue, ParentID: parent.ID}

	cancelled = rows.EndingCancelled.Outcome()
)

// siteWith returns a partition in which the task self is held for its dependencies, and has these rows.
func siteWith(t *testing.T, records ...rows.Row) depend.Site {
	var b rows.Batch
	deferred := rows.Location{Deferred: true}
	b.PutBody(deferred, uid, seq, (&rows.Body{ID: self.ID, Constraints: &rows.Constraints{Flags: rows.FlagWaits}}).Append(nil))
	b.PutID(uid, self.ID, &rows.IDRow{Seq: seq, Loc: deferred})
	b.PutRow(rows.SpaceHeld, uid, seq, &rows.Held{Reasons: rows.HeldByDependency})
	for _, r := range records {
		b.Change(rows.Put(uid, r))
	}
	store := &partitiontest.Store{}
	require.NoError(t, (&rows.Write{Ops: b.Args}).Apply(store))
	return depend.Site{View: store, ID: routing.Root("default", self.Queue), UID: uid, NextSeq: 10}
}

func causeOf(d *rows.Death) rows.Cause {
	if d == nil {
		return rows.Cause{}
	}
	return d.Cause
}

func verbsOf(notes []depend.Note) (verbs []depend.Verb) {
	for _, n := range notes {
		verbs = append(verbs, n.Verb)
	}
	return verbs
}

func TestReceive_aReportDecidesWhatHappensToTheDependent(t *testing.T) {
	unwatch := []depend.Verb{depend.Unwatch}
	for name, c := range map[string]struct {
		wait    rows.Wait
		report  rows.Outcome
		release bool
		cause   rows.Cause
		notes   []depend.Verb
	}{
		"last parent completed":     {wait: rows.Wait{Token: token, Open: 1}, report: rows.OutcomeCompleted, release: true},
		"another parent is left":    {wait: rows.Wait{Token: token, Open: 2}, report: rows.OutcomeCompleted},
		"the batch is open":         {wait: rows.Wait{Token: token, Open: 1, Batch: true, Size: -1}, report: rows.OutcomeCompleted},
		"parent died":               {wait: rows.Wait{Token: token, Open: 2}, report: rows.OutcomeDead, cause: byParent},
		"parent cancelled":          {wait: rows.Wait{Token: token, Open: 1}, report: cancelled, cause: byParent},
		"death ignored":             {wait: rows.Wait{Token: token, Open: 1, IgnoreFailures: true}, report: rows.OutcomeDead, release: true, notes: unwatch},
		"cancellation ignored":      {wait: rows.Wait{Token: token, Open: 1, IgnoreFailures: true}, report: cancelled, release: true},
		"only a probe":              {wait: rows.Wait{Token: token, Open: 1}, report: rows.OutcomePending},
		"meant for an earlier task": {wait: rows.Wait{Token: token + 1, Open: 1}, report: rows.OutcomeDead, notes: unwatch},
	} {
		t.Run(name, func(t *testing.T) {
			c.wait.Seq = seq
			site := siteWith(t, &c.wait, &rows.Edge{Seq: seq, Token: c.wait.Token, Parent: parent})
			_, answers, err := depend.Receive(site, []depend.Note{{Verb: depend.Report, To: self, From: parent, Token: token, Outcome: c.report}})
			require.NoError(t, err)
			e := answers[0].Effect
			require.Equal(t, []any{c.release, c.cause, c.notes}, []any{e.Release, causeOf(e.Failure), verbsOf(e.Notes)})
		})
	}
}

func TestReceive_answersTheNotesOfABatch(t *testing.T) {
	join := depend.Note{Verb: depend.Join, To: self, From: member}
	closeAt := func(size int64) depend.Note { return depend.Note{Verb: depend.Close, To: self, Size: size} }
	for name, c := range map[string]struct {
		wait    rows.Wait
		note    depend.Note
		want    depend.Verdict
		release bool
	}{
		"join":                    {rows.Wait{Batch: true, Size: 2, Joined: 1, Rank: 5}, join, depend.Accepted, false},
		"join a full batch":       {rows.Wait{Batch: true, Size: 2, Joined: 2, Rank: 5}, join, depend.Full, false},
		"join at the same rank":   {rows.Wait{Batch: true, Size: 2}, join, depend.Cycle, false},
		"join a plain dependent":  {rows.Wait{Open: 1}, join, depend.NoBatch, false},
		"join an unknown task":    {rows.Wait{}, depend.Note{Verb: depend.Join, To: parent}, depend.Unknown, false},
		"close with members left": {rows.Wait{Batch: true, Size: -1, Joined: 2, Done: 1}, closeAt(2), depend.Accepted, false},
		"close when all are done": {rows.Wait{Batch: true, Size: -1, Joined: 2, Done: 2}, closeAt(2), depend.Accepted, true},
		"close below the members": {rows.Wait{Batch: true, Size: -1, Joined: 2}, closeAt(1), depend.TooSmall, false},
		"raise the size":          {rows.Wait{Batch: true, Size: 2}, closeAt(3), depend.TooLarge, false},
	} {
		t.Run(name, func(t *testing.T) {
			c.wait.Seq = seq
			_, answers, err := depend.Receive(siteWith(t, &c.wait), []depend.Note{c.note})
			require.NoError(t, err)
			require.Equal(t, []any{c.want, c.release}, []any{answers[0].Verdict, answers[0].Effect.Release})
		})
	}
}

func TestRegistration_decidesTheFirstStateFromTheParent(t *testing.T) {
	for name, c := range map[string]struct {
		parent rows.Outcome
		ignore bool
		held   bool
		cause  rows.Cause
	}{
		"pending":            {parent: rows.OutcomePending, held: true},
		"completed":          {parent: rows.OutcomeCompleted},
		"dead":               {parent: rows.OutcomeDead, held: true, cause: byParent},
		"cancelled":          {parent: cancelled, cause: byParent},
		"dead, but ignored":  {parent: rows.OutcomeDead, ignore: true},
		"ended, but ignored": {parent: cancelled, ignore: true},
	} {
		r := depend.Registration{Needs: depend.Needs{After: []depend.Ref{{Address: parent}}, IgnoreFailures: c.ignore}}
		r.Learn(depend.Watch, depend.Reply{Verdict: depend.Accepted, Task: parent, Outcome: c.parent})
		require.Equal(t, []any{c.held, c.held, c.cause}, []any{r.Held(), len(r.Undo()) == 1, causeOf(r.Failure)}, name)
	}
}

func TestFollowUp_passesOnWhatHappenedToATask(t *testing.T) {
	for name, c := range map[string]struct {
		what    rows.Outcome
		open    int64
		notes   []depend.Verb
		watches int
		release bool
		cause   rows.Cause
	}{
		"died":                    {what: rows.OutcomeDead, open: 1, notes: []depend.Verb{depend.Report}},
		"cancelled":               {what: cancelled, open: 1, notes: []depend.Verb{depend.Report, depend.Unwatch}, watches: -1},
		"redriven":                {what: rows.OutcomeRedriven, open: 1},
		"redriven with no parent": {what: rows.OutcomeRedriven, release: true},
		"damaged":                 {what: rows.OutcomeDamaged, cause: rows.Cause{Kind: rows.CauseDependency}},
	} {
		t.Run(name, func(t *testing.T) {
			plan, _, err := depend.FollowUp(siteWith(t,
				&rows.Wait{Seq: seq, Open: c.open}, &rows.Edge{Seq: seq, Parent: parent}, &rows.Watch{Seq: seq, ID: self.ID, Token: token, Dependent: member},
				&rows.OutcomeRow{Number: 5, Seq: seq, ID: self.ID, Outcome: c.what}), 0, 100)
			require.NoError(t, err)
			require.Len(t, plan, 1)
			e := plan[0]
			require.Equal(t, []any{c.notes, c.watches, c.release, c.cause}, []any{verbsOf(e.Notes), e.Watches, e.Release, causeOf(e.Failure)})
		})
	}
}
