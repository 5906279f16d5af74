package partition

import (
	"github.com/switchyard-dev/switchyard/internal/matching/partition/ready"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// ApplyEdits carries out what package journal has decided. Its caller lets nobody else edit these journals until it is answered.
type ApplyEdits struct {
	Request
	// Look is BeginLookup.Number, or 0 if all edits are made under leases.
	Look  uint64
	Edits []*rows.JournalEdit
	// NextJournalTimer ends a round that ReviewJournalTimers has begun, unless it is nil. It is the time of the first timer that the round has not
	// dealt with, or 0.
	NextJournalTimer *int64
}

func (r *ApplyEdits) step(c *Partition) {
	stale := false
	for _, e := range r.Edits {
		t := &e.Task
		if r.Look != 0 {
			t.Changed = c.lookups.ChangedSince(r.Look, t.Seq)
		} else {
			l := c.leases.bySeq[t.Seq]
			t.Changed = l == nil || l.Nonce != e.Nonce
		}
		stale = stale || t.Changed
		if !t.Changed {
			c.stepper().apply(c.open(), e)
		}
	}
	if r.Look != 0 {
		c.lookups.End()
	}
	if r.NextJournalTimer != nil && !stale {
		b := c.open()
		// That time is stored with the meta row, which takes a write.
		b.Change(rows.Delete(c.m.UID, &rows.JournalTimer{}))
		c.m.FirstJournalTimer = earliest(*r.NextJournalTimer, c.journalTimersSince)
	}
	c.answerOnceDurable(r)
}

func (c stepper) apply(b *Batch, e *rows.JournalEdit) {
	t := &e.Task
	if t.State == rows.StoredLeased && e.FirstAttempt && c.notesFirstStarts {
		l := c.leases.bySeq[t.Seq]
		e.NoteFirstStart(c.m.UID, c.wall-(c.now-l.StartedAt), l.Constraints.Has(rows.FlagSteps))
	}
	for _, change := range e.Changes {
		b.Change(change)
	}
	if e.DeleteAll {
		b.DeleteJournal(c.m.UID, t.Seq)
	}
	for i := range e.Messages {
		c.post(b, rows.TaskStream(e.Messages[i].Queue), &e.Messages[i].Message)
	}
	c.countBytes(int(e.Bytes))
	c.stats.count(c.now, StatStep, e.Steps)
	c.stats.count(c.now, StatSignal, e.Signals)
	if e.Logged {
		c.wakeAwaits(t.ID, ForLog)
	}
	if e.Progressed {
		c.wakeAwaits(t.ID, ForProgress)
	}
	switch {
	case t.State == rows.StoredLeased:
		c.changeLease(b, c.leases.bySeq[t.Seq], e)
	case e.Flags != 0:
		t.Constraints = t.Constraints.With(e.Flags)
		c.storeBody(b, t, e.Body)
		c.touch(t.Seq)
	case e.Resume:
		c.resume(b, t, e.Body)
	case e.Redrive:
		c.revive(b, t, nil)
	}
}

func (c stepper) changeLease(b *Batch, l *heldLease, e *rows.JournalEdit) {
	if len(e.Changes) > 0 && !e.Logged {
		c.endWait(b, l)
	}
	was := l.Lease
	if e.Body != nil {
		c.storeLeasedBody(b, l, e.Body)
		l.Constraints = l.Constraints.With(e.Flags)
	}
	if e.FirstAttempt {
		c.firstAttempt(b, l)
		c.acquit(b, l.seq) // Its crashes count anew too.
		l.advanced = true
		l.charge.Stepped()
		l.continued = l.continued || e.Continued
	}
	if e.StepFailed && l.Attempt > 1 {
		l.SetRestartsAttempts()
	}
	if e.WaitUntil != nil && *e.WaitUntil != l.WaitsUntil() {
		l.SetWait(*e.WaitUntil)
	}
	if l.Lease != was {
		c.touch(l.seq)
		b.PutRow(rows.SpaceLeases, c.m.UID, l.seq, &l.Lease)
	}
}

// storeLeasedBody replaces the body of a leased task. The caller writes the lease.
func (c *Partition) storeLeasedBody(b *Batch, l *heldLease, body []byte) {
	b.ReplaceBody(l.Loc, c.m.UID, l.seq, int(l.Size), body)
	c.leases.dropBody(l)
	c.replaced.update(l.seq, body, b)
	c.countBytes(len(body) - int(l.Size))
	l.Size = int32(len(body))
}

// firstAttempt lets the attempts of a leased task count anew.
func (c stepper) firstAttempt(b *Batch, l *heldLease) {
	c.archiveAttempts(b, l.seq, l.Attempt-1, nil)
	b.DeleteAttempts(c.m.UID, l.seq, l.Attempt-1)
	c.countBytes(-len(l.LastError))
	l.Attempt = 1
	l.LastError = ""
}

// endAttempt ends a lease after which the task may run again. If a step has failed for good, the handler gets all attempts to deal with
// that. The count restarts only now, so that a task that dies of the failure keeps its history.
func (c *Partition) endAttempt(b *Batch, l *heldLease) {
	c.endLease(b, l)
	if l.RestartsAttempts() {
		c.stepper().firstAttempt(b, l)
	}
}

// resume lets a suspended task go on.
func (c stepper) resume(b *Batch, t *rows.StoredTask, body []byte) {
	h := t.Held
	if h.Reasons&rows.HeldByWait != 0 {
		c.stats.count(c.now, StatResumed, 1)
	}
	c.leaveState(b, t)
	h.At = c.time() + rows.OwnTime
	h.Reasons &^= rows.HeldByWait | rows.HeldToRewind
	if h.Reasons != 0 {
		c.hold(b, t.Seq, &h)
		return
	}
	c.spareUnblocked(t)
	overtakes := c.timers.MayBeDue(h.At) || !c.roomForDue() || c.frozen()
	u := c.schedule(b, t.Seq, h.At, rows.Scheduled{Attempt: h.Attempt, LastError: h.LastError})
	// With the body at hand, a waiting poll can get the task in this very write.
	if !overtakes && c.timers.Take(u) {
		c.cameDue(ready.CameDue(u, body, c.drift))
	}
}
