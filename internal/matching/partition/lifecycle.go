package partition

import (
	"github.com/switchyard-dev/switchyard/internal/matching/feature/dependencies/dependrules"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/timers"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Every path that a task can take goes through the hooks in this file, so a feature that connects tasks need not know
// those paths. A hook runs for plain tasks too, and must cost them no more than a branch. It writes into the batch of
// its cause and never calls open, which could split one change over two batches.
//
// Before it is ready, a task passes these gates in order: the tasks that it waits for, its time, and its key.

func (it *AddItem) ref(seq uint64) rows.TaskRef {
	return rows.TaskRef{Seq: seq, ID: it.ID, Constraints: it.Constraints}
}

func (l *heldLease) ref() rows.TaskRef {
	return rows.TaskRef{Seq: l.seq, ID: l.ID, Constraints: l.Constraints}
}

// onAdded runs when a task has got its body and its id, just before it gets its first state.
func (c *Partition) onAdded(b *Batch, t rows.TaskRef, it *AddItem) {
	c.claimValue(b, t, it)
	c.storeDependencies(b, t, it)
	c.spareMoved(it)
	c.stepper().added(b, t, it.Journal)
	c.watchExpiry(t.Constraints, it.Body)
}

// onLeased runs when a lease has been granted. It does not run for the leases that a new owner loads.
func (c *Partition) onLeased(b *Batch, l *heldLease) {
	if l.Attempt == 1 {
		c.unique.Started(&b.Batch, l.ref(), l.AddedAt)
	}
	c.countLease(l.Constraints)
	c.supersedeLate(b, l)
	l.spared = c.m.Spared.Leave(l.seq)
}

// onLeaseEnded runs when a lease has ended in any way, before the task gets its next state or ends.
func (c *Partition) onLeaseEnded(b *Batch, l *heldLease) {
	c.endKeyLease(b, l.Constraints)
	if l.charge != nil {
		l.charge.End(c.now)
	}
	c.wakeAwaits(l.ID, ForLeaseEnd)
}

// onDied runs when a task has become dead.
func (c *Partition) onDied(b *Batch, t rows.TaskRef, row *rows.DeadRow) {
	c.noteDeath(row.DeadAt)
	c.acquit(b, t.Seq)
	c.unique.Died(&b.Batch, t, c.time())
	// With SkipDead, this may be what unblocks the group.
	c.wakeKey(b, t.Constraints)
	c.deadLetter(t.Seq)
	c.wakeAwaits(t.ID, ForEnd)
}

// onRedriven runs when a dead task has been scheduled or held again.
func (c *Partition) onRedriven(b *Batch, t rows.TaskRef, addedAt int64, r *dependrules.Revival) {
	c.stats.count(c.now, StatRedriven, 1)
	c.reviveClaim(b, t, addedAt, r)
	c.joinGroup(b, t)
	// Its parents may all have ended while it was dead, and then no further note would release it.
	c.noteOutcome(b, t, rows.OutcomeRedriven)
}

// onEnded runs when a task is gone for good, which includes the removal of a dead one. rows.EndingNone means completed.
func (c *Partition) onEnded(b *Batch, t rows.TaskRef, how rows.Ending) {
	c.dropCheckpoint(b, t.Seq)
	if c.gate != nil {
		c.gate.Forget(t.Seq)
	}
	c.stepper().ended(b, t, how)
	c.acquit(b, t.Seq)
	c.wakeAwaits(t.ID, ForEnd)
	c.leaveKey(b, t)
	if how == rows.EndingNone {
		c.unique.Completed(&b.Batch, t, c.time())
	} else {
		c.unique.Release(&b.Batch, t, c.time())
	}
	if how == rows.EndingSuperseded {
		how = rows.EndingNone // It still has dependents only if its heir is completed.
	}
	c.noteOutcome(b, t, how.Outcome())
}

// leaveState takes a task out of the state in which a lookup found it. It must not have changed since. The caller gives
// it another state or erases it, in the same batch.
func (c *Partition) leaveState(b *Batch, t *rows.StoredTask) {
	c.touch(t.Seq) // for other lookups
	c.leaveKeyState(b, t)
	// The task is exactly as it was found, so the rows and the counts to change follow from its state. It may be in
	// memory as well, and a read under way may still return it.
	switch t.State {
	case rows.StoredFresh:
		c.ready.RemoveFresh(t.Loc.Position(t.Seq), t.Key)
		c.hideFresh(t.Seq, b)
		c.m.Count(t.Loc.Priority, -1)
		c.lowAfter--
	case rows.StoredScheduled:
		c.unschedule(t.At, t.Seq)
		c.timers.Delete(&b.Batch, b.number, t.At, t.Seq, t.Attempt)
	case rows.StoredLeased:
		// All leases are in memory. If this one is not, memory and store disagree, and only loading the partition
		// again can help.
		l := c.leases.bySeq[t.Seq]
		if l == nil {
			panic("matching: stored lease is unknown to the owner of " + c.id.String())
		}
		c.endLease(b, l)
	case rows.StoredHeld:
		b.DeleteRow(rows.SpaceHeld, c.m.UID, t.Seq)
		if t.Held.Suspended() {
			b.Change(rows.Delete(c.m.UID, t.Held.JournalTimer(t.Seq)))
		}
		if c.m.Counts.Held--; t.Held.Aside() {
			c.m.Blocked = max(c.m.Blocked-1, 0)
		}
	case rows.StoredDead:
		b.DeleteRow(rows.SpaceDead, c.m.UID, t.Seq)
		c.unique.DeleteDead(&b.Batch, t.Ref())
		c.m.Counts.Dead--
	}
}

// deferBody moves the body of a task out of the backlog, as the states scheduled, held and dead require.
func (c *Partition) deferBody(b *Batch, t *rows.StoredTask) {
	if !t.Loc.Deferred {
		b.ParkBody(t.Loc, c.m.UID, t.Seq)
		b.moved += t.Size
		t.Loc = rows.Location{Deferred: true}
	}
}

// schedule lets a task without a state wait until at; see rows.OwnTime. Its body must be deferred.
func (c *Partition) schedule(b *Batch, seq uint64, at int64, row rows.Scheduled) *timers.Timer {
	row.Loc = rows.Location{Deferred: true}
	u := &timers.Timer{At: at, Seq: seq, Scheduled: row}
	c.timers.Add(&b.Batch, b.number, u)
	c.ready.MissedTimer(at, seq)
	return u
}

// hold lets a task without a state wait for other tasks. Its body must be deferred.
func (c *Partition) hold(b *Batch, seq uint64, row *rows.Held) {
	b.PutRow(rows.SpaceHeld, c.m.UID, seq, row)
	if row.Suspended() {
		c.stepper().putJournalTimer(b, row.JournalTimer(seq))
	}
	if c.m.Counts.Held++; row.Aside() {
		c.m.Blocked++
	}
	if row.Reasons&rows.HeldByValue != 0 {
		c.unique.Held(&b.Batch)
	}
}

// unhold removes one reason for which a task is held, if it has that reason. After the last one, the task goes on to
// the next gate. It must not have changed since a lookup found it.
func (c *Partition) unhold(b *Batch, t *rows.StoredTask, reason rows.HoldReasons) {
	h := t.Held
	if t.State != rows.StoredHeld || h.Reasons&reason == 0 {
		return
	}
	c.leaveState(b, t)
	if h.Reasons &^= reason; h.Reasons != 0 {
		c.hold(b, t.Seq, &h)
		return
	}
	c.spareUnblocked(t)
	// The time for which it was held does not count towards the age of the backlog.
	at := max(h.At, c.timerTimes().On(h.At))
	// Even a task that is due goes through the timer index, which reads its body and takes it to its key.
	c.schedule(b, t.Seq, at, rows.Scheduled{Attempt: h.Attempt, LastError: h.LastError})
}
