package partition

import (
	"math"
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Bounds limit the tasks of the whole queue; 0 means no limit. A partition knows neither its oldest tasks nor those of
// other partitions, so it only notices when a limit may be exceeded, and leaves the rest to jobs.
type Bounds struct {
	RefuseAt, DropAbove int64 // waiting tasks; see rows.Meta.Length
	Dependents          int64 // tasks that wait for parents or members
	DeadCount           int64
	DeadAge             time.Duration
	// OnlyRuns applies these two only to the dead tasks that have steps or were gathered.
	OnlyRuns bool
}

type bounds struct {
	Bounds
	seen struct{ droppable, dead int64 } // at the end of the last turn
	// oldestDeath is no later than any death that ExpireDead is not about to look at; wall clock.
	oldestDeath int64
}

func (c *Partition) setBounds(b Bounds) {
	// Resetting the state makes the jobs check all tasks again.
	if b != c.bounds.Bounds && c.id.Sticky == "" {
		c.bounds = bounds{Bounds: b}
	}
}

// RefusesAt returns the length at which a task finds no room, or 0. A task that an operator moves never displaces another.
func (b Bounds) RefusesAt(it *AddItem) int64 {
	if it.Arrival != nil && it.Arrival.Handler {
		return 0 // Producers could keep the queue full for ever.
	}
	if b.DropAbove > 0 && it.movedByOperator() {
		return b.DropAbove
	}
	return b.RefuseAt
}

// spareReturned keeps a task that an operator has made wait again from being dropped, and from displacing another.
func (c *Partition) spareReturned(seq uint64) {
	if c.bounds.DropAbove > 0 {
		c.m.Spared.Return(seq)
	}
}

// spareUnblocked does the same for a task that was held aside, or it would be the oldest at once. Nobody has asked for
// each of these, so their number is limited.
func (c *Partition) spareUnblocked(t *rows.StoredTask) {
	if c.m.Tagged && (t.Started() || c.m.Spared.Returned < c.bounds.Dependents) {
		c.spareReturned(t.Seq)
	}
}

// unspare must be called for a task that a lookup has found, before it dies or ends.
func (c *Partition) unspare(t *rows.StoredTask) {
	if t.State != rows.StoredLeased && t.State != rows.StoredDead && !(c.m.Tagged && t.Held.Aside()) {
		c.m.Spared.Leave(t.Seq)
	}
}

// spareMoved is spareReturned for a new task. It has found room, but other partitions may have taken the same room.
func (c *Partition) spareMoved(it *AddItem) {
	if c.bounds.DropAbove > 0 && it.movedByOperator() {
		c.m.Spared.Moved++
	}
}

// refuses marks a new task as Full if there is no room for it. The rest of its call is then refused too, so that none
// overtakes it. Dependents have a limit of their own, and so cannot keep out the tasks that they wait for.
func (c *Partition) refuses(a *Add, it *AddItem) bool {
	switch limit := c.bounds.RefusesAt(it); {
	case it.arrivesDead(): // It adds nothing to the length, and has nowhere else to go.
		return false
	case a.Refused || a.Crowded:
	case it.blocked() && c.m.Tagged:
		// A member that has parents must find room even if final tasks have taken all of it.
		if limit = c.bounds.Dependents; it.Dependencies.Needs.Batch != nil {
			limit += min(limit, math.MaxInt64-limit)
		}
		if it.Relayed.BlocksBatch {
			limit = withBatchReserve(limit)
		}
		a.Crowded = limit != 0 && c.m.Blocked >= limit-a.ReservedDependents
	case c.takesPlace(it):
	default:
		// The tasks of a group may all be held behind the final task that waits for this member.
		member := it.Dependencies != nil && it.Dependencies.Needs.Batch != nil
		if (member || it.Relayed.BlocksBatch) && c.queue.Ordered {
			limit += min(limit, c.m.Counts.Held-c.m.Dependents()+a.HeldElsewhere)
		}
		a.Refused = limit != 0 && c.m.Length() >= limit-a.Reserved
	}
	if !a.Refused && !a.Crowded {
		return false
	}
	it.Result = Full
	return true
}

// RetryFull makes the items undecided that were Full.
func (a *Add) RetryFull() {
	a.Refused, a.Crowded = false, false
	for i := range a.Items {
		if it := &a.Items[i]; it.Result == Full {
			it.anew()
		}
	}
}

// checkBounds starts the jobs that this turn's changes require.
func (c *Partition) checkBounds() {
	b, now := &c.bounds, &c.m.Counts
	if b.Bounds == (Bounds{}) {
		return
	}
	// The limits apply to the whole queue, so any growth may exceed them, however few tasks this partition has.
	if b.DropAbove > 0 && c.m.Droppable() > b.seen.droppable {
		c.needJob(Job{Kind: TrimWaiting}, 0)
	}
	if b.DeadCount > 0 && now.Dead > b.seen.dead {
		c.needJob(Job{Kind: TrimDead}, 0)
	}
	if c.deadDueAt() <= c.early() && !c.frozen() {
		// The job reports the oldest task that it leaves. Until then, the old time would call for another scan in
		// every turn.
		b.oldestDeath = rows.Never
		c.needJob(Job{Kind: ExpireDead}, 0)
	}
	b.seen.droppable, b.seen.dead = c.m.Droppable(), now.Dead
}

func (c *Partition) retentionWake() int64 {
	if at := c.deadDueAt(); at != rows.Never {
		return at - c.early()
	}
	return rows.Never
}

// OldestDeath is the earliest time of death among the tasks that ExpireDead kept, in unix nanoseconds.
type OldestDeath struct{ At int64 }

func (e OldestDeath) step(c *Partition) {
	if c.failure == nil {
		c.noteDeath(e.At)
	}
}

func (c *Partition) noteDeath(at int64) { c.bounds.oldestDeath = min(c.bounds.oldestDeath, at) }

// deadDueAt returns when a dead task may be too old, or rows.Never.
func (c *Partition) deadDueAt() int64 {
	b := &c.bounds
	// The last condition keeps the sum from overflowing.
	if b.DeadAge == 0 || c.m.Counts.Dead == 0 || b.oldestDeath > rows.Never-int64(b.DeadAge) {
		return rows.Never
	}
	return b.oldestDeath + int64(b.DeadAge)
}

// Trim is a Remove of either waiting or dead tasks that stops when only Keep of them are left. Workers may have made
// room since the lookup.
type Trim struct {
	Remove
	Keep int64
	// InOrder also stops it at a task that has changed, which may still be the oldest.
	InOrder bool
}

func (r *Trim) step(c *Partition) { c.trim(r) }

func (c *Partition) trim(r *Trim) {
	for i := range r.Tasks {
		t := &r.Tasks[i]
		left, seen, what := c.m.Droppable(), &c.bounds.seen.droppable, StatDropped
		if t.State == rows.StoredDead {
			left, seen, what = c.m.Counts.Dead, &c.bounds.seen.dead, StatDeadRemoved
		}
		if t.Changed = c.lookups.ChangedSince(r.Look, t.Seq); left <= r.Keep || t.Changed && r.InOrder {
			break
		}
		if !t.Changed {
			// To its dependents and to anyone who asks for it, a dropped task is the same as a cancelled one.
			spared := c.m.Spared
			c.endStored(t, rows.EndingCancelled)
			c.m.Spared = spared // Otherwise the drop would make no room.
			c.stats.count(c.now, what, 1)
			r.Removed++
			*seen-- // This must not hide a task that arrives in the same turn.
		}
	}
	c.lookups.End()
	c.answerOnceDurable(r)
}
