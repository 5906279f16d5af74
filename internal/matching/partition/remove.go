package partition

import (
	"github.com/switchyard-dev/switchyard/internal/matching/feature/dependencies/dependrules"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/timers"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Removing and redriving tasks starts with a lookup in the store, because most tasks are only there. The lookup happens
// outside the partition, while that goes on working:
//
//  1. BeginLookup is answered when everything done before is durable, so the lookup will see it.
//  2. The caller reads the store.
//  3. It sends Remove or Redrive with what it found, or EndLookup if there is nothing to do. The partition skips the
//     tasks that changed since step 1 and marks them, and the caller looks them up again.

// BeginLookup begins a lookup. One of Remove, Redrive and EndLookup must follow.
type BeginLookup struct {
	Request
	Number uint64 // result: for the field Look of the event that follows
}

func (r *BeginLookup) step(c *Partition) {
	r.Number = c.lookups.Begin()
	c.answerOnceDurable(r)
}

// touch records that a task has changed, if a lookup or the read of a line may have missed that.
func (c *Partition) touch(seq uint64) {
	c.touchLine(seq)
	if c.gate != nil {
		c.gate.Changed(seq)
	}
	c.lookups.Touch(seq)
}

// EndLookup ends a lookup after which there is nothing to change.
type EndLookup struct{}

func (EndLookup) step(c *Partition) {
	if c.failure == nil {
		c.lookups.End()
	}
}

// Barrier is answered when everything done before is durable and visible to reads of the store.
type Barrier struct {
	Request
	// Placement, if set, makes the partition refuse all further adds under older placements.
	Placement int64
}

func (r *Barrier) step(c *Partition) {
	// Barriers can overtake each other, and a placement that was confirmed must stay confirmed.
	c.placement = max(c.placement, r.Placement)
	c.answerOnceDurable(r)
}

// Remove ends tasks in any state. They count as cancelled, unless Complete is set.
type Remove struct {
	Request
	Look     uint64            // BeginLookup.Number
	Tasks    []rows.StoredTask // found by the lookup; result: Changed
	Complete []Completion      // one for each task
	Purge    bool              // their dependents in the same queue are removed too
	Removed  int               // result
}

func (r *Remove) step(c *Partition) { c.remove(r) }

func (c *Partition) remove(r *Remove) {
	for i := range r.Tasks {
		t := &r.Tasks[i]
		if t.Changed = c.lookups.ChangedSince(r.Look, t.Seq); t.Changed {
			continue
		}
		// A completion after the lease has expired comes this way, because the task may be in any state by then.
		if r.Complete != nil {
			c.completeStored(t, &r.Complete[i])
			c.stats.count(c.now, StatCompleted, 1)
		} else if r.Purge {
			c.endStored(t, rows.EndingPurged)
		} else {
			c.endStored(t, rows.EndingCancelled)
		}
		r.Removed++
	}
	c.lookups.End()
	c.answerOnceDurable(r)
}

// completeStored completes a task that has not changed since a lookup found it, and is not leased.
func (c *Partition) completeStored(t *rows.StoredTask, done *Completion) {
	b := c.open()
	c.countKind(b, done.Kind, rows.KindCounts{Completed: 1}) // The run was counted when its lease expired.
	c.beginWithdrawal(b, t.Seq, t.Cause.Handler)
	if !c.keeps(done.Result, done.Options) {
		c.noteUnkept(done.Options.KeepCompleted, rows.EndingNone)
		c.endStoredIn(b, t, rows.EndingNone)
		return
	}
	c.unspare(t)
	c.leaveState(b, t)
	b.DeleteRow(rows.SpaceLate, c.m.UID, t.Seq)
	c.keep(b, t, done)
}

// endStored ends a task that has not changed since a lookup found it.
func (c *Partition) endStored(t *rows.StoredTask, how rows.Ending) { c.endStoredIn(c.open(), t, how) }

// endStoredIn is endStored as a part of a larger change.
func (c *Partition) endStoredIn(b *Batch, t *rows.StoredTask, how rows.Ending) {
	var last rows.Attempt
	if t.State == rows.StoredLeased {
		if l := c.leases.bySeq[t.Seq]; l != nil { // Otherwise leaveState fails.
			last = c.runningAttempt(l)
		}
		c.keepSlot(b, t.Seq, c.handlesEnding(t, how))
	} else if c.handlesEnding(t, how) {
		c.postFailure(b, t.Ref(), t.Loc, cancellation(t.Attempt))
	}
	c.unspare(t)
	c.leaveState(b, t)
	c.forgetLateLease(b, t)
	c.erase(b, t, last, how)
}

// Redrive makes dead tasks ready again, with all their attempts.
type Redrive struct {
	Request
	Look     uint64            // BeginLookup.Number
	Tasks    []rows.StoredTask // found by the lookup; result: Changed
	Redriven int               // result
}

func (r *Redrive) step(c *Partition) { c.redrive(r) }

func (c *Partition) redrive(r *Redrive) {
	var back []*timers.Timer
	for i := range r.Tasks {
		t := &r.Tasks[i]
		if t.Changed = c.lookups.ChangedSince(r.Look, t.Seq); t.Changed || t.State != rows.StoredDead {
			continue
		}
		back = append(back, c.revive(c.open(), t, nil))
		r.Redriven++
	}
	c.lookups.End()
	c.answerReturned(r, back)
}

// revive redrives a dead task that has not changed since a lookup found it. It returns its timer, unless it is held. A task that
// comes back with its parent has a Revival, and keeps its times. Any other one counts as started, and has none.
func (c *Partition) revive(b *Batch, t *rows.StoredTask, r *dependrules.Revival) (u *timers.Timer) {
	c.leaveState(b, t)
	c.archiveAttempts(b, t.Seq, t.EndedAttempts(), &rows.Redrive{At: c.wall, Attempts: t.Attempt})
	c.forgetFailures(b, t)
	c.countBytes(-t.ErrorSize)
	h := rows.Held{At: c.time() + rows.OwnTime}
	if r != nil {
		if h.At, h.Reasons = r.RunAt, rows.HeldRevived; r.ExpiresAt != 0 {
			c.expires(b, r.ExpiresAt, t.ID, t.Seq)
		}
	}
	// Only the store knows whether it still has parents, or whether its value is taken. If not, its outcome and its claim expiry release it.
	if t.Constraints.Has(rows.FlagWaits) {
		h.Reasons |= rows.HeldByDependency
	}
	if t.Constraints.GetUnique() != "" && c.m.Tagged {
		h.Reasons |= rows.HeldByValue
	}
	if t.Constraints.Has(rows.FlagSteps) && r == nil {
		h.Reasons |= rows.HeldToRewind
	}
	h.Reasons |= c.beginWithdrawal(b, t.Seq, t.Cause.Handler)
	if h.Reasons != 0 {
		c.hold(b, t.Seq, &h)
	} else {
		// The task is due immediately. It goes through the timer index because its body is not in memory, and reading the
		// bodies of due tasks is what timers do.
		u = c.schedule(b, t.Seq, h.At, rows.Scheduled{})
	}
	if !h.Aside() || !c.m.Tagged {
		c.spareReturned(t.Seq)
	}
	c.onRedriven(b, t.Ref(), t.AddedAt, r)
	return u
}

// Drop closes the partition and makes it refuse new tasks, because it is no longer used, or because its rows are about
// to be deleted. Without Force, it has no effect if there are tasks.
type Drop struct {
	Request
	Force bool
	// Retire says that the queue goes on without the partition, so its unique windows and results still matter.
	Retire bool
	Tasks  int64 // result: the number of tasks that prevented it, dead ones included; 0 if it was carried out
	Young  bool  // result: the statistics or the ids of ended tasks may still be needed, see rows.Meta.Young
}

func (r *Drop) step(c *Partition) { c.drop(r) }

func (c *Partition) drop(d *Drop) {
	// Deciding and closing in one step leaves no moment at which a task could be added to a partition that goes away.
	if t := c.m.Counts.Tasks(); t > 0 && !d.Force {
		d.Tasks = t
	} else if (d.Retire && (c.unique.MayHaveWindows() || c.stopping.len() > 0 || c.m.Kept.Tasks > 0 || c.m.FirstJournalTimer != 0 || c.withdrawals.nextAt != 0)) || (!d.Force && (c.sending("") || c.owesHandlers() || len(c.schedules.byName) > 0)) {
		d.Tasks = 1 // Windows, slots, results, messages and schedules are not counted.
	} else {
		c.close()
		c.dropped = true
		d.Young = c.m.Young(c.early()) || c.m.StatsHour != 0
	}
	c.answerOnceDurable(d)
}
