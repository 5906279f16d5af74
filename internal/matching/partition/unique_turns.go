package partition

import (
	"github.com/switchyard-dev/switchyard/internal/matching/feature/unique"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/unique/claims"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// A value can have several live tasks: after an add while one is running, and after a redrive. All but one are held, and a
// round decides which one runs next, and which are superseded. Package unique has the rules.

// takeTurns brings the tasks with the value of ref in line with the rules. A round must be deciding, and have read them.
// lapsed says that a claim expiry has asked for it, and not an add.
func (c *Partition) takeTurns(b *Batch, ref rows.TaskRef, lapsed bool) {
	name := ref.Constraints.UniqueName()
	claims := c.unique.Value(name).Claims.Live(c.uniqueNow())
	v := unique.Value{Stopping: c.stopping.values[name] > 0, Grouped: c.queue.Ordered && name.Key != ""}
	if len(claims) < 2 && !lapsed && !v.Stopping {
		return
	}
	ids, stored := map[uint64]routing.TaskID{}, map[uint64]*rows.StoredTask{}
	var all []rows.StoredTask
	for i := range claims {
		seq := claims[i].Seq
		t := rows.StoredTask{Seq: seq, State: rows.StoredLeased}
		if l := c.leases.bySeq[seq]; l != nil {
			t.Constraints, t.AddedAt = l.Constraints, l.AddedAt
		} else if found := c.unique.Current(&claims[i], c.lookups.ChangedSince); found != nil {
			t = found.StoredTask
		} else {
			// The task has changed since the read, so the next round tries again.
			c.unique.PutExpiry(&b.Batch, rows.ClaimExpiry{At: c.time(), ClaimRef: claims[i].ClaimRef})
			return
		}
		ids[seq], stored[seq], all = claims[i].Task.ID, &t, append(all, t)
		v.Tasks = append(v.Tasks, unique.Task{
			Seq: seq, Latest: t.Constraints.Has(rows.FlagLatest), First: t.Constraints.Has(rows.FlagFirst),
			Running: t.State == rows.StoredLeased, Started: t.Started(), Returned: t.Attempt == 0 && (t.Started() || t.Constraints.Origin != 0 || t.Held.Reasons&rows.HeldRevived != 0),
			Held:    t.Held.Reasons&rows.HeldByValue != 0,
			Blocked: t.Blocked(), Watched: c.watches.bySeq[seq] > 0, Confirmed: c.watches.confirmed[seq], Stepped: t.Constraints.Has(rows.FlagSteps),
		})
	}
	ranks := unique.Rank(all)
	for i := range v.Tasks {
		v.Tasks[i].Age = ranks[v.Tasks[i].Seq]
	}
	for _, step := range v.Steps(c.m.Tagged) {
		switch t := stored[step.Seq]; step.Action {
		case unique.Outdate:
			c.outdate(b, c.leases.bySeq[step.Seq])
		case unique.Supersede:
			c.supersede(b, t, ids[step.Heir])
		case unique.HandOver:
			c.holdForValue(b, t)
			c.putOutcome(b, &rows.OutcomeRow{Seq: t.Seq, ID: t.ID, Outcome: rows.OutcomeOutdated, Heir: ids[step.Heir]})
		case unique.Verify:
			c.holdToVerify(b, t)
		case unique.Hold:
			c.holdForValue(b, t)
		case unique.Release:
			c.giveTurn(b, c.unique.Task(step.Seq))
		}
	}
}

// giveTurn releases a task that is held for its value.
func (c *Partition) giveTurn(b *Batch, t *claims.Task) {
	if c.queue.TimeToLive > 0 && t.NeedsTimeToLive() {
		if !t.Whole {
			c.unique.Reconsider(&b.Batch, t.Ref(), c.time())
			return
		}
		c.startTimeToLive(b, &t.StoredTask, t.Body.Append(nil))
	}
	c.unhold(b, &t.StoredTask, rows.HeldByValue)
}

// supersedeDead carries out the claim expiry of a completed task. It stays until a read finds nothing left to do.
func (c *Partition) supersedeDead(l rows.ClaimExpiry) {
	dead, look := c.unique.Dead(l.Name)
	again := false
	for _, t := range dead {
		if unique.Age(t.Seq, t.Constraints) < l.Age {
			again = true
			if !c.lookups.ChangedSince(look, t.Seq) {
				c.supersede(c.open(), &t, l.Heir)
			}
		}
	}
	if again {
		c.unique.KeepExpiry(l)
	} else {
		c.open().DeleteClaimExpiry(c.m.UID, l)
	}
}

// outdate marks a lease, so that its task is held if it comes back.
func (c *Partition) outdate(b *Batch, l *heldLease) {
	if !l.Constraints.Has(rows.FlagOutdated) {
		constraints := *l.Constraints
		constraints.Flags |= rows.FlagOutdated
		l.Constraints = &constraints
		b.PutRow(rows.SpaceLeases, c.m.UID, l.seq, &l.Lease)
	}
}

// supersede ends a waiting task that has no dependents, or a dead one whose heir is completed.
func (c *Partition) supersede(b *Batch, t *rows.StoredTask, heir routing.TaskID) {
	c.endStoredIn(b, t, rows.EndingSuperseded)
	b.PutID(c.m.UID, t.ID, &rows.IDRow{Seq: t.Seq, AddedAt: t.AddedAt, Loc: t.Loc, Ending: rows.EndingSuperseded, Into: heir, Sequence: t.Constraints.Sequence})
	c.stats.count(c.now, StatSuperseded, 1)
}

// holdForValue holds a waiting task, which keeps its time and attempts.
func (c *Partition) holdForValue(b *Batch, t *rows.StoredTask) {
	if t.Held.Reasons&rows.HeldByValue != 0 {
		return
	}
	h := rows.Held{Reasons: t.Held.Reasons&^rows.HeldByKey | rows.HeldByValue, At: t.At, Attempt: t.Attempt}
	if h.LastError = c.unique.Task(t.Seq).LastError; t.State == rows.StoredHeld {
		h.At = t.Held.At
	}
	c.unspare(t)
	c.leaveState(b, t)
	c.deferBody(b, t)
	c.hold(b, t.Seq, &h)
}
