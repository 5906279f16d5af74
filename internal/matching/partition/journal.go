package partition

import (
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/partition/timers"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// stepper is the partition's part of steps, signals, children and logs. Package journal has the rules, and memory has nothing
// of a journal but the time of the first timer. This file has what happens at the hooks.
type stepper struct{ *Partition }

func (c *Partition) stepper() stepper { return stepper{c} }

func (c stepper) added(b *Batch, t rows.TaskRef, journal []rows.Step) {
	if len(journal) > 0 {
		c.countBytes(int(b.PutJournal(c.m.UID, t.Seq, journal)))
	}
	if t.Constraints.Has(rows.FlagGathered) {
		b.Change(rows.Put(c.m.UID, &rows.Gathered{Seq: t.Seq, ID: t.ID, Caller: *t.Constraints.GetCaller()}))
	}
}

// report tells the caller of a gathered task that it has died or ended.
func (c stepper) report(b *Batch, t rows.TaskRef, outcome rows.Outcome, result *rows.Value, failure rows.ErrorParts) {
	if !t.Constraints.Has(rows.FlagGathered) {
		return
	}
	if caller := t.Constraints.GetCaller(); caller != nil {
		r := rows.Report{Caller: *caller, Child: t.ID, Outcome: outcome, Value: result.Pack(), Error: failure}
		c.post(b, caller.Stream(), new(r.Message()))
	}
	if outcome.Gone() {
		b.Change(rows.Delete(c.m.UID, &rows.Gathered{Seq: t.Seq}))
	}
}

func (c stepper) ended(b *Batch, t rows.TaskRef, how rows.Ending) {
	if !t.Constraints.Has(rows.FlagSteps | rows.FlagLogged) {
		return
	}
	if how != rows.EndingNone && t.Constraints.Has(rows.FlagSteps) {
		c.putJournalTimer(b, &rows.JournalTimer{At: c.time(), Seq: t.Seq, Kind: rows.TimerCancel})
	}
	c.removeAfter(b, t.Seq, rows.OutcomeWindow)
}

// purged has the journal of a task removed as soon as its children have been cancelled.
func (c stepper) purged(b *Batch, t rows.TaskRef) {
	if t.Constraints.Has(rows.FlagSteps | rows.FlagLogged) {
		c.putJournalTimer(b, &rows.JournalTimer{At: c.time(), Seq: t.Seq, Kind: rows.TimerRemove})
	}
}

// removeAfter has a journal removed after a time in nanoseconds, together with the others of that second.
func (c stepper) removeAfter(b *Batch, seq uint64, d int64) {
	at := c.time() + max(d, 0) + forgetLag
	c.putJournalTimer(b, &rows.JournalTimer{At: at - at%forgetLag, Seq: seq, Kind: rows.TimerRemove})
}

// suspend holds a task whose lease has just ended, and whose wait has not.
func (c stepper) suspend(b *Batch, l *heldLease) {
	c.acquit(b, l.seq)
	c.moveBody(b, l)
	c.hold(b, l.seq, &rows.Held{Reasons: rows.HeldByWait, At: l.WaitsUntil() + rows.OwnTime, Attempt: l.Attempt - 1, LastError: l.LastError})
	c.countRun(b, l)
	c.wakeAwaits(l.ID, ForProgress)
}

// goOn makes a task ready whose worker has released it after a step. That is like a wait that is over at once.
func (c stepper) goOn(b *Batch, l *heldLease) *timers.Timer {
	c.countRun(b, l)
	c.stats.count(c.now, StatResumed, 1)
	if l.continued { // In its old place, it could keep all others waiting for ever.
		return c.reschedule(b, l, l.Attempt-1, c.time(), l.LastError)
	}
	return c.putBack(b, l)
}

// countRun counts a run that has reached a wait. To forecasts, it is as good as a completed one.
func (c stepper) countRun(b *Batch, l *heldLease) {
	c.countLeaseEnd(b, l, rows.KindCounts{})
	c.meter.Ran(c.ranFor(l))
	c.history.Finished(l.Identity, c.now, false)
	c.stats.completedAt = c.now
	c.stats.count(c.now, StatSuspended, 1)
}

// redrive runs a dead task again. With the name of a step, it does so from there, and also for any other task that CanRewind. That
// takes a journal timer, since only the holder of a journal's lock may edit it.
func (c stepper) redrive(b *Batch, f *rows.Found, from string) {
	if from != "" {
		b.Change(rows.Put(c.m.UID, &rows.RewindTo{Seq: f.Seq, Name: from}))
	}
	if f.State == rows.StoredDead {
		c.revive(b, &f.StoredTask, nil)
		return
	}
	c.leaveState(b, &f.StoredTask)
	reasons := f.Held.Reasons&^rows.HeldByWait | rows.HeldToRewind
	c.hold(b, f.Seq, &rows.Held{Reasons: reasons, At: c.time() + rows.OwnTime, Attempt: f.Attempt, LastError: f.LastError})
}

func (c stepper) putJournalTimer(b *Batch, timer *rows.JournalTimer) {
	b.Change(rows.Put(c.m.UID, timer))
	c.m.FirstJournalTimer = earliest(c.m.FirstJournalTimer, timer.At)
	c.journalTimersSince = earliest(c.journalTimersSince, timer.At)
}

// dueAt returns when the job FireJournalTimers is needed, by the wall clock.
func (c stepper) dueAt() int64 {
	if c.m.FirstJournalTimer == 0 {
		return rows.Never
	}
	// The drift differs a little in each turn, and must not cause a write each time.
	return c.m.FirstJournalTimer + int64(time.Duration(c.drift).Round(time.Second))
}

func startJournalTimers(c *Partition) {
	if c.m.FirstJournalTimer != 0 && c.m.FirstJournalTimer <= c.time() && !c.closing {
		c.needJob(Job{Kind: FireJournalTimers}, NoNews)
	}
}

func journalTimerWake(c *Partition) int64 {
	if c.m.FirstJournalTimer > c.time() {
		return c.m.FirstJournalTimer - c.time()
	}
	return rows.Never
}

// ReviewJournalTimers begins a round of the job FireJournalTimers. When it is answered, a read sees all journal timers that were added before.
type ReviewJournalTimers struct {
	Request
	First int64 // result; see rows.Meta.FirstJournalTimer
}

func (r *ReviewJournalTimers) step(c *Partition) {
	r.First = c.m.FirstJournalTimer
	c.journalTimersSince = 0
	c.answerOnceDurable(r)
}
