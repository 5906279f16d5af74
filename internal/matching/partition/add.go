package partition

import (
	"github.com/switchyard-dev/switchyard/internal/matching/feature/unique"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/ready"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Add adds tasks. Items whose Result is NeedsLookup afterwards were not added: the caller looks up their ids in the
// store, sets Looked and Known, and sends the same Add again.
type Add struct {
	Request
	Items []AddItem
	One   [1]AddItem // memory for Items, since most calls have one
	// Placement is the version of the placement by which the caller found this partition to be the home of the items.
	Placement int64
	// Reserved is the part of Bounds.RefusesAt that other partitions have used, or may use.
	Reserved int64
	// ReservedDependents is the same for Bounds.Dependents.
	ReservedDependents int64
	// HeldElsewhere is the part of Reserved that is held tasks.
	HeldElsewhere int64
	// Results: an item is Full because of the queue's length, or because of Bounds.Dependents.
	Refused, Crowded bool
	Overflowed       bool // result: the partition has more tasks than Bounds.DropAbove
	// Stored is set by the caller once some of the items may be durable.
	Stored bool
}

func (a *Add) step(c *Partition) { c.add(a) }

// AddItem is one task to add.
type AddItem struct {
	ID routing.TaskID
	// Body is the task as rows.Body.Append encodes it. The partition keeps it and changes the time in it, so the caller
	// must not use the memory again.
	Body    []byte
	AddedAt int64 // unix nanoseconds; the partition may set a later one
	RunAt   int64 // unix nanoseconds; 0: at once
	// Constraints are those in Body. If they are nil, the partition reads them from there.
	Constraints *rows.Constraints
	// Rule applies if the task has a unique value. nil stands for the zero Rule.
	Rule *unique.Rule
	Into *rows.Original // result: the task that stands for one that was Merged
	// Arrival is set if the task comes from an outbox.
	Arrival *Arrival
	Relayed Relayed
	// Dependencies is set if the task names others, or begins a batch.
	Dependencies *Dependencies
	// Hold says what the task has to wait for, apart from its time and its key.
	Hold rows.HoldReasons
	// Journal has the entries with which the task begins.
	Journal []rows.Step
	// DeadlineIgnored is a result: Into has kept its own deadline, because it starts after that of the item.
	DeadlineIgnored bool
	// QueueTTL says that the time to live in Body is the queue's.
	QueueTTL bool
	// Stray says that the partition is not the home of the task's key, and accepts it because it still holds that key.
	Stray bool
	// Moves is how often the homes of keys have changed in the life of the queue.
	Moves uint32
	Seq   uint64 // result: the sequence number in the partition

	// Looked says that the caller has looked up the id, and Known whether it belongs to an earlier add of the task; see
	// rows.IDKnown. generation is when the partition asked for that.
	Looked     bool
	generation uint64
	Known      bool
	Result     addResult
	// Tried says that this call has added the task itself, perhaps in a write that failed. If the task is found to
	// exist when the call is repeated, it was still this call that added it.
	Tried bool
}

// Anew prepares a repetition of the call, possibly with another owner of the partition. What was decided and found so
// far may rest on writes that have failed since, or miss some that have arrived.
func (a *Add) Anew() {
	a.Refused, a.Crowded = false, false
	for i := range a.Items {
		a.Items[i].anew()
	}
}

func (it *AddItem) anew() {
	it.Result, it.Looked = NeedsLookup, false
	it.Into = nil
	if l := it.Dependencies; l != nil {
		*l = Dependencies{Needs: l.Needs}
	}
}

type addResult uint8

// The results of adding a task.
const (
	// NeedsLookup means that memory does not know whether the id is new. It is also the state before the first try.
	NeedsLookup addResult = iota
	added
	// AlreadyAdded means that a task with this id exists, or existed within the deduplication window.
	AlreadyAdded
	// Elsewhere is set by the caller for a task that it adds to another partition.
	Elsewhere
	// Full means that the task was refused because the queue has no room.
	Full
	// Merged means that another task with the same unique value stands for this one.
	Merged
	// DependencyRefused means that the task was refused because of one that it names; see dependrules.Registration.Refusal.
	DependencyRefused
	// TooEarly means that a moved task has to be sent again, behind one of its key that needs another id.
	TooEarly
	// TooLate means that the task was refused because it has expired; see Relayed.RefuseExpired.
	TooLate
)

func (c *Partition) add(a *Add) {
	if c.dropped {
		c.answerNow(a, ErrDropped)
		return
	}
	if a.Placement < c.placement {
		c.answerNow(a, ErrOldPlacement)
		return
	}
	if c.tooManyKeys(a) {
		c.answerNow(a, ErrTooManyKeys)
		return
	}
	n, behind := 0, false
	var clashed map[string]bool // the keys of moved tasks whose ids are taken
	noteClash := func(it *AddItem) {
		if it.Result == AlreadyAdded && it.moved() && it.Constraints.GetKey() != "" {
			if clashed == nil {
				clashed = map[string]bool{}
			}
			clashed[it.Constraints.GetKey()] = true
		}
	}
	for i := range a.Items {
		it := &a.Items[i]
		// When a call is sent again after a lookup, the other items have been added already.
		if it.Result != NeedsLookup {
			noteClash(it)
			continue
		}
		// A task must not overtake one of its key that has to wait for a lookup.
		if known, sure := c.knowsID(it); it.awaitsRegistration(sure && !known) || !sure || behind && it.Constraints != nil {
			behind = behind || it.Constraints != nil
			it.Looked, it.generation = false, c.ids.generation
			continue
		} else if known {
			it.Result = AlreadyAdded
			noteClash(it)
			continue
		} else if clashed[it.Constraints.GetKey()] {
			it.Result = TooEarly
			continue
		}
		if it.Dependencies != nil && !c.admitDependent(it) {
			it.Result = DependencyRefused
			continue
		}
		c.noteRelayed(it)
		if it.Constraints.GetUnique() != "" {
			if decided, sure := c.merge(it); decided || !sure {
				behind, it.generation = !sure, c.ids.generation
				continue
			}
		}
		if c.tooLate(it) {
			it.Result = TooLate
			continue
		}
		if c.refuses(a, it) {
			continue
		}
		if it.Constraints.GetUnique() == "" {
			c.addHeld(it)
		} else {
			c.addUnique(it)
		}
		it.Result, it.Tried = added, true
		n++
	}
	c.stats.count(c.now, StatAdded, n)
	a.Overflowed = c.bounds.DropAbove > 0 && c.m.Droppable() > c.bounds.DropAbove
	// Even if nothing was added: "already added" may rest on an earlier add that is not durable yet, and the producer
	// would not send the task again.
	c.answerOnceDurable(a)
}

// knowsID reports whether a task with this id was added before. Unless sure is set, that takes a lookup in the store.
func (c *Partition) knowsID(it *AddItem) (known, sure bool) {
	if at, ok := c.ids.get(it.ID); ok {
		if it.moved() {
			return knowsMovedID(it, at)
		}
		if c.early()-at < rows.DedupWindow {
			return true, true
		}
		// The id is old enough to be used again, but only if its task has ended, which memory does not know.
		return it.Known, it.Looked
	}
	if !c.ids.mayBeStored(it.ID) {
		return false, true
	}
	// The lookup was made outside the partition, and the id may have been added since. Such an id is still among the
	// recent ones, of which the last two generations are kept, and would have been found above. If more generations
	// have passed, it may have been dropped again, and the lookup proves nothing.
	if it.Looked && it.generation+1 >= c.ids.generation {
		return it.Known, true
	}
	return false, false
}

// addHeld adds an item whose Hold is decided. The queue's time to live does not run while a task waits for others.
func (c *Partition) addHeld(it *AddItem) {
	if !it.QueueTTL || it.Hold == 0 {
		c.addOne(it)
		return
	}
	// The item is decided anew if this write fails, so it keeps its own body.
	body := it.Body
	it.Body = rows.BodyWithExpiry(body, 0)
	c.addOne(it)
	it.Body = body
}

func (c *Partition) addOne(it *AddItem) {
	b := c.open() // before any change; see open
	seq := c.m.NextSeq
	c.m.NextSeq++
	it.Seq = seq
	if a := it.Arrival; a != nil && a.DeadLetter && a.Cause.Kind != 0 {
		it.Body = rows.BodyWithCause(it.Body, a.Cause)
	}
	if it.Constraints == nil {
		it.Constraints = rows.BodyConstraints(it.Body)
	}
	priority, key, weight := rows.BodyShare(it.Body)
	c.stats.countPriority(c.now, priority, StatAdded, 1)
	// A delayed task gets its turn when it comes due. A pass from today would put it ahead of everything that was added
	// in the meantime.
	loc := rows.Location{Deferred: true}
	expiresAt := rows.BodyExpiresAt(it.Body)
	start := c.startOf(it.Constraints, it.RunAt, expiresAt)
	delayed := start > c.wall
	hold := it.Hold | c.beginWithdrawal(b, seq, it.formerHandler())
	couldStart := !delayed && hold == 0 && !it.arrivesDead()
	blocked := it.Constraints.GetKey() != "" && c.joinKey(b, it, priority, couldStart)
	if couldStart && !blocked {
		loc = rows.Location{Priority: priority, Pass: c.ready.AssignPass(&b.Batch, priority, key, weight)}
	}
	// Nobody knows when a dependent will add to the work, and a task for tomorrow does not add to today's.
	if it.Hold == 0 && start < c.wall+arrivesWithin {
		c.meter.Added(c.now, priority, key, weight, blocked)
	}
	c.stamp(it)
	c.m.Bytes += int64(len(it.Body))
	stored := b.PutBody(loc, c.m.UID, seq, it.Body)
	rows.SetBodyAddedAt(stored, it.AddedAt)
	rows.SetBodyAddedAt(it.Body, it.AddedAt) // this copy goes to the worker
	b.PutID(c.m.UID, it.ID, &rows.IDRow{Seq: seq, AddedAt: it.AddedAt, Loc: loc, Sequence: it.Constraints.GetSequence()})
	c.ids.add(it.ID, it.AddedAt)
	if expiresAt != 0 {
		c.expires(b, expiresAt, it.ID, seq)
	}
	c.onAdded(b, it.ref(seq), it)
	c.received(b, it.receipt())
	if it.Arrival != nil && it.Arrival.DeadLetter {
		c.m.NoteLetter(seq)
	}
	if it.arrivesDead() {
		c.countBytes(len(it.Arrival.Dead.LastError))
		t := it.ref(seq)
		if it.Arrival.Cause != (rows.Cause{}) {
			c.putDead(b, t, it.Arrival.Dead) // It was dead before.
		} else {
			c.die(b, t, it.Arrival.Dead, rows.ErrorParts{})
		}
		return
	}
	if it.Dependencies != nil && it.Dependencies.Registration.Failure != nil {
		c.failDependent(b, it.ref(seq), it.Dependencies.Registration.Failure, false)
		return
	}
	if hold != 0 {
		c.hold(b, seq, &rows.Held{Reasons: hold, At: start})
		return
	}
	if blocked {
		c.holdForKey(b, &ready.Task{Seq: seq, Body: it.Body, Outside: true}, it.ref(seq))
		return
	}
	if delayed {
		c.schedule(b, seq, start, rows.Scheduled{})
		return
	}
	c.m.Count(priority, 1)
	// The task is ready before it is durable. A poll that gets it is answered only after its lease, which is in this
	// batch or a later one.
	c.ready.AddFresh(ready.Task{Seq: seq, Loc: loc, ReadyAt: it.AddedAt, Body: it.Body, Batch: b.number}, key, weight, c.turn())
}

// stamp settles the time at which an item counts as added.
func (c *Partition) stamp(it *AddItem) int64 {
	// Later tasks must not seem older than earlier ones, even if the previous owner's clock was ahead of this one. But
	// a time in the future is not passed on, or one wrong clock would spoil the times of all tasks to come.
	it.AddedAt = max(it.AddedAt, min(c.m.LastAdded, c.wall))
	c.m.LastAdded = it.AddedAt
	return it.AddedAt
}
