package dependrules_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/matching/feature/dependencies/dependrules"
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
func siteWith(t *testing.T, records ...rows.Row) dependrules.Site {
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
	return dependrules.Site{View: store, ID: routing.Root("default", self.Queue), UID: uid, NextSeq: 10}
}

func causeOf(d *rows.Death) rows.Cause {
	if d == nil {
		return rows.Cause{}
	}
	return d.Cause
}

func verbsOf(notes []dependrules.Note) (verbs []dependrules.Verb) {
	for _, n := range notes {
		verbs = append(verbs, n.Verb)
	}
	return verbs
}

func TestReceive_aReportDecidesWhatHappensToTheDependent(t *testing.T) {
	unwatch := []dependrules.Verb{dependrules.Unwatch}
	for name, c := range map[string]struct {
		wait    rows.Wait
		report  rows.Outcome
		release bool
		cause   rows.Cause
		notes   []dependrules.Verb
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
			_, answers, err := dependrules.Receive(site, []dependrules.Note{{Verb: dependrules.Report, To: self, From: parent, Token: token, Outcome: c.report}})
			require.NoError(t, err)
			e := answers[0].Effect
			require.Equal(t, []any{c.release, c.cause, c.notes}, []any{e.Release, causeOf(e.Failure), verbsOf(e.Notes)})
		})
	}
}

func TestReceive_answersTheNotesOfABatch(t *testing.T) {
	join := dependrules.Note{Verb: dependrules.Join, To: self, From: member}
	closeAt := func(size int64) dependrules.Note {
		return dependrules.Note{Verb: dependrules.Close, To: self, Size: size}
	}
	for name, c := range map[string]struct {
		wait    rows.Wait
		note    dependrules.Note
		want    dependrules.Verdict
		release bool
	}{
		"join":                    {rows.Wait{Batch: true, Size: 2, Joined: 1, Rank: 5}, join, dependrules.Accepted, false},
		"join a full batch":       {rows.Wait{Batch: true, Size: 2, Joined: 2, Rank: 5}, join, dependrules.Full, false},
		"join at the same rank":   {rows.Wait{Batch: true, Size: 2}, join, dependrules.Cycle, false},
		"join a plain dependent":  {rows.Wait{Open: 1}, join, dependrules.NoBatch, false},
		"join an unknown task":    {rows.Wait{}, dependrules.Note{Verb: dependrules.Join, To: parent}, dependrules.Unknown, false},
		"close with members left": {rows.Wait{Batch: true, Size: -1, Joined: 2, Done: 1}, closeAt(2), dependrules.Accepted, false},
		"close when all are done": {rows.Wait{Batch: true, Size: -1, Joined: 2, Done: 2}, closeAt(2), dependrules.Accepted, true},
		"close below the members": {rows.Wait{Batch: true, Size: -1, Joined: 2}, closeAt(1), dependrules.TooSmall, false},
		"raise the size":          {rows.Wait{Batch: true, Size: 2}, closeAt(3), dependrules.TooLarge, false},
	} {
		t.Run(name, func(t *testing.T) {
			c.wait.Seq = seq
			_, answers, err := dependrules.Receive(siteWith(t, &c.wait), []dependrules.Note{c.note})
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
		r := dependrules.Registration{Needs: dependrules.Needs{After: []dependrules.Ref{{Address: parent}}, IgnoreFailures: c.ignore}}
		r.Learn(dependrules.Watch, dependrules.Reply{Verdict: dependrules.Accepted, Task: parent, Outcome: c.parent})
		require.Equal(t, []any{c.held, c.held, c.cause}, []any{r.Held(), len(r.Undo()) == 1, causeOf(r.Failure)}, name)
	}
}

func TestFollowUp_passesOnWhatHappenedToATask(t *testing.T) {
	for name, c := range map[string]struct {
		what    rows.Outcome
		open    int64
		notes   []dependrules.Verb
		watches int
		release bool
		cause   rows.Cause
	}{
		"died":                    {what: rows.OutcomeDead, open: 1, notes: []dependrules.Verb{dependrules.Report}},
		"cancelled":               {what: cancelled, open: 1, notes: []dependrules.Verb{dependrules.Report, dependrules.Unwatch}, watches: -1},
		"redriven":                {what: rows.OutcomeRedriven, open: 1},
		"redriven with no parent": {what: rows.OutcomeRedriven, release: true},
		"damaged":                 {what: rows.OutcomeDamaged, cause: rows.Cause{Kind: rows.CauseDependency}},
	} {
		t.Run(name, func(t *testing.T) {
			plan, _, err := dependrules.FollowUp(siteWith(t,
				&rows.Wait{Seq: seq, Open: c.open}, &rows.Edge{Seq: seq, Parent: parent}, &rows.Watch{Seq: seq, ID: self.ID, Token: token, Dependent: member},
				&rows.OutcomeRow{Number: 5, Seq: seq, ID: self.ID, Outcome: c.what}), 0, 100)
			require.NoError(t, err)
			require.Len(t, plan, 1)
			e := plan[0]
			require.Equal(t, []any{c.notes, c.watches, c.release, c.cause}, []any{verbsOf(e.Notes), e.Watches, e.Release, causeOf(e.Failure)})
		})
	}
}
