package partition

import (
	"fmt"

	"github.com/switchyard-dev/switchyard/internal/matching/feature/keys/keygate"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/ready"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// The last gate that a task passes is its key; package keygate has the rules. This file keeps the accounts, and puts
// tasks into line. key_lines.go takes them out again.
//
// A task has a slot if it is fresh, leased, or scheduled with the mark Admitted.

// keyOf returns the key of a task, or nil if it has none.
func (c *Partition) keyOf(constraints *rows.Constraints) *keygate.Key {
	if constraints.GetKey() == "" {
		return nil
	}
	return c.mustKey(constraints.Key)
}

func (c *Partition) mustKey(name string) *keygate.Key {
	k := c.keys.Get(name)
	// Without the counts, neither the limit nor the order could be kept.
	if k == nil {
		panic(fmt.Sprintf("matching: key %q has tasks but no row in %v", name, c.id))
	}
	return k
}

func (c *Partition) loadKeys(from *rows.Loaded) {
	c.keys.Load(from.Keys)
	// Counting leases here saves writing the key's row with every poll.
	for i := range from.Leases {
		c.countLease(from.Leases[i].Constraints)
	}
}

// tooManyKeys reports whether an add would start a key although Limits.Keys is reached. A call is refused as a whole or
// not at all, so that no task overtakes another one of its key.
func (c *Partition) tooManyKeys(a *Add) (refuse bool) {
	if c.keys.Len() < c.limits.Keys {
		return false
	}
	for i := range a.Items {
		it := &a.Items[i]
		// Part of the call may be stored already, so it is too late to refuse it.
		if it.Tried {
			return false
		}
		key := rows.BodyKey(it.Body)
		// More tasks for a known key are accepted, because the limit protects memory and they add no key to it.
		refuse = refuse || it.Result == NeedsLookup && len(key) > 0 && c.keys.Get(string(key)) == nil
	}
	return refuse
}

// joinKey counts a new task for its key, and completes its constraints. If the task could start now, it gets a slot or is
// blocked.
func (c *Partition) joinKey(b *Batch, it *AddItem, priority uint8, couldStart bool) (blocked bool) {
	// A group has a single lane, so that priority cannot reorder it.
	if it.Constraints.Lane = priority; c.queue.Ordered {
		it.Constraints.Lane = rows.GroupLane
	}
	// Between two changes of the number of partitions, a key can only go from a former home to its home.
	epoch := 2 * it.Moves
	if it.Stray && epoch > 0 {
		epoch--
	}
	k := c.keys.Add(it.Constraints, it.Seq, epoch)
	if base := c.queue.SequenceBase; base != 0 {
		k.Rebase(it.Constraints, it.Seq, epoch, base)
	}
	// The caller has encoded the body, outside the partition's turn, before the number was known.
	rows.NumberBody(it.Body, it.Constraints)
	// Even a task that cannot start yet takes its place now, or later ones would overtake it.
	c.joinGroup(b, it.ref(it.Seq))
	if couldStart && c.keys.MayPass(k, it.Constraints.Lane) {
		c.takeKeySlot(it.Constraints)
		return false
	}
	// A delayed or dependent task is not blocked yet. It meets its key when it comes due; see passesKey.
	return couldStart
}

// joinGroup gives a task its place in its group. A redriven task returns to the place that it had.
func (c *Partition) joinGroup(b *Batch, t rows.TaskRef) {
	if k := c.keyOf(t.Constraints); k != nil && k.Ordered() {
		c.putInLine(b, k, t, rows.GroupPlace(t.Seq), false)
	}
}

func (c *Partition) putInLine(b *Batch, k *keygate.Key, t rows.TaskRef, place rows.Location, untried bool) {
	b.PutInLine(c.m.UID, k.Name, place.Position(t.Seq), t.ID, untried)
	c.keys.Joined(k, place)
}

func (c *Partition) leaveGroup(b *Batch, k *keygate.Key, seq uint64) {
	b.DeleteFromLine(c.m.UID, k.Name, rows.GroupPlace(seq).Position(seq))
	// A delayed or dead head blocks its group without having a slot, so freeing slots is not enough to wake the key.
	c.keys.Wake(k, b.number)
}

// leaveKey takes a task that has ended out of the accounts.
func (c *Partition) leaveKey(b *Batch, t rows.TaskRef) {
	if k := c.keyOf(t.Constraints); k != nil {
		// Outside of groups, a task is in line only while it is held, and leaveKeyState has taken it out.
		if c.keys.Change(k).Tasks--; k.Ordered() {
			c.leaveGroup(b, k, t.Seq)
		}
	}
}

func (c *Partition) wakeKey(b *Batch, constraints *rows.Constraints) {
	if k := c.keyOf(constraints); k != nil {
		c.keys.Wake(k, b.number)
	}
}

func (c *Partition) takeKeySlot(constraints *rows.Constraints) {
	c.keys.Change(c.keyOf(constraints)).Lane(constraints.Lane).Admitted++
}

func (c *Partition) freeKeySlot(b *Batch, constraints *rows.Constraints) {
	if k := c.keyOf(constraints); k != nil {
		c.keys.Change(k).Lane(constraints.Lane).Admitted--
		c.keys.Wake(k, b.number)
		// The next read is likely to find a task, so it is worth waiting for; see linesMoving.
		c.lines.inVain = 0
	}
}

func (c *Partition) countLease(constraints *rows.Constraints) {
	if k := c.keyOf(constraints); k != nil {
		k.Lane(constraints.Lane).Leased++
	}
}

func (c *Partition) endKeyLease(b *Batch, constraints *rows.Constraints) {
	if k := c.keyOf(constraints); k != nil {
		lane := k.Lane(constraints.Lane)
		if lane.Leased--; lane.Leased == 0 {
			delete(c.leases.extendedAt, k.Name)
		}
		c.freeKeySlot(b, constraints)
	}
}

// regainKeySlot gives a released task its slot back, so that it keeps its place, and reports whether it has one. In a
// group the line keeps the place, and an earlier task may have been released too.
func (c *Partition) regainKeySlot(constraints *rows.Constraints) bool {
	if k := c.keyOf(constraints); k == nil || k.Ordered() {
		return false
	}
	c.takeKeySlot(constraints)
	return true
}

// leaveKeyState is the key's part of leaveState.
func (c *Partition) leaveKeyState(b *Batch, t *rows.StoredTask) {
	// Leased tasks are missing here because endKeyLease frees their slots, however the lease ends.
	switch k := c.keyOf(t.Constraints); {
	case k == nil:
	case t.State == rows.StoredFresh, t.State == rows.StoredScheduled && t.Admitted:
		c.freeKeySlot(b, t.Constraints)
	case t.State == rows.StoredHeld && t.Held.Reasons == rows.HeldByKey:
		c.keys.Change(k).Lane(t.Constraints.Lane).Waiting--
		// In a group, the task keeps its place through all of its states.
		if !k.Ordered() {
			b.DeleteFromLine(c.m.UID, k.Name, t.Held.Place.Position(t.Seq))
		}
		// While it waited, the task kept those of lower priorities from getting a slot.
		c.keys.Wake(k, b.number)
	}
}

// holdForKey lets a task without a state wait for a slot. Its body must be deferred.
func (c *Partition) holdForKey(b *Batch, t *ready.Task, ref rows.TaskRef) {
	k, lane := c.keyOf(ref.Constraints), ref.Constraints.Lane
	place := rows.GroupPlace(t.Seq)
	if !k.Ordered() {
		// A task that had a slot goes to the front.
		place = rows.Location{Priority: lane, Pass: t.Loc.Pass}
		if t.Outside {
			_, fairKey, weight := rows.BodyShare(t.Body)
			place.Pass = k.NextPass(lane, fairKey, c.ready.PassIncrement(fairKey, weight), c.m.NextSeq)
		}
		c.putInLine(b, k, ref, place, t.DueAt >= 0 && t.Attempt == 0)
	}
	c.hold(b, t.Seq, &rows.Held{Reasons: rows.HeldByKey, At: t.DueAt, Attempt: t.Attempt, LastError: t.LastError, Place: place})
	c.keys.Change(k).Lane(lane).Waiting++
	// A slot may be free already: in a group, only a read of the line can tell whether this task is the head.
	c.keys.Wake(k, b.number)
	c.stats.count(c.now, StatHeldByKey, 1)
}

// passesKey reports whether a task that has come due may become ready. If not, it is held.
func (c *Partition) passesKey(t *ready.Task) bool {
	if !t.Outside || len(rows.BodyKey(t.Body)) == 0 {
		return true
	}
	b, ref := c.open(), t.Ref()
	if !c.keys.MayPass(c.keyOf(ref.Constraints), ref.Constraints.Lane) {
		c.leaveReady(b, t)
		c.holdForKey(b, t, ref)
		return false
	}
	// A lookup that has read the old row would remove the task without freeing its slot.
	c.touch(t.Seq)
	c.takeKeySlot(ref.Constraints)
	t.Outside = false
	// The key's row now counts this slot. Without the mark, the next owner would make the task take a second one.
	b.PutTimer(c.m.UID, t.DueAt, t.Seq, &rows.Scheduled{Admitted: true, Attempt: t.Attempt, Loc: t.Loc, LastError: t.LastError})
	return true
}

// sentBack puts the next ready task back into line if its key allows no further lease, and reports whether it did.
func (c *Partition) sentBack(b *Batch, t *ready.Task, constraints *rows.Constraints) bool {
	if k := c.keyOf(constraints); k == nil || c.keys.MayLease(k, constraints.Lane) {
		return false
	}
	c.ready.Pop(t, false)
	c.leaveReady(b, t)
	if !t.Loc.Deferred {
		// Every body in the backlog counts as a ready task, so this one has to leave, and reads under way must not
		// bring it back.
		c.hideFresh(t.Seq, b)
		b.MoveBody(t.Loc, rows.Location{Deferred: true}, c.m.UID, t.Seq, t.Body)
	}
	c.holdForKey(b, t, t.Ref())
	return true
}
