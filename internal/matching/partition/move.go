package partition

import "github.com/switchyard-dev/switchyard/internal/matching/rows"

// Move sends tasks in any state to another queue. They end here in the write that puts them into the outbox.
type Move struct {
	Request
	Look  uint64            // BeginLookup.Number
	Tasks []rows.StoredTask // found by the lookup; result: Changed
	Specs [][]byte          // for each task, the body of its message
	// Departures has one for each task if they leave as dead letters.
	Departures []rows.Departure
	Queue      string
	Moved      int // result: how many of the first tasks were moved
}

func (r *Move) step(c *Partition) { c.move(r) }

func (c *Partition) move(m *Move) {
	for i := range m.Tasks {
		t := &m.Tasks[i]
		// The lookup has found no dependent, but one may have been added since.
		if t.Changed = c.lookups.ChangedSince(m.Look, t.Seq) || c.watches.bySeq[t.Seq] > 0; t.Changed {
			break // The others must not overtake it.
		}
		b := c.open()
		if c.moveOut(b, t, m.Queue, m.Specs[i]); m.Departures != nil && c.m.Tagged {
			b.PutID(c.m.UID, t.ID, &rows.IDRow{Seq: t.Seq, AddedAt: t.AddedAt, Loc: t.Loc, Ending: rows.EndingMoved,
				Sequence: t.Constraints.GetSequence(), Departure: &m.Departures[i]})
		}
		m.Moved++
	}
	c.lookups.End()
	c.answerOnceDurable(m)
}

// moveOut ends a task that has not changed since a lookup found it, and posts spec to another queue.
func (c *Partition) moveOut(b *Batch, t *rows.StoredTask, queue string, spec []byte) {
	c.endStoredIn(b, t, rows.EndingMoved)
	c.post(b, rows.TaskStream(queue), &rows.Message{Kind: rows.MessageMove, ID: t.ID, Body: spec, Cause: t.Cause})
	c.stats.count(c.now, StatMoved, 1)
}

// deadLetter starts moving dead tasks, from a sequence number on, if the queue has a dead-letter queue. That takes a
// job, because their bodies are not in memory.
func (c *Partition) deadLetter(from uint64) {
	if c.queue.DeadLetterQueue != "" && c.id.Sticky == "" {
		c.needJob(Job{Kind: MoveDead}, from)
	}
}

// Arrival describes a task that comes from an outbox.
type Arrival struct {
	Receipt *rows.Receipt
	// Moved says that the task has been in a queue before, perhaps this one. Only a task that still exists keeps it
	// from using its id.
	Moved bool
	// Handler marks a failure handler. It counts as Moved, so that it is never dropped.
	Handler bool
	// Caller is set for a child.
	Caller *rows.Caller
	// Dead, if set, makes the task dead at once.
	Dead *rows.DeadRow
	// DeadLetter says that the task comes because it has died in another queue.
	DeadLetter bool
	Cause      rows.Cause // of that death, if it was recorded
	// seen is when the id was last added, as far as memory knew when it asked for a lookup.
	seen int64
}

func (it *AddItem) moved() bool { return it.Arrival != nil && it.Arrival.Moved }

func (it *AddItem) movedByOperator() bool {
	return it.moved() && !it.Arrival.DeadLetter && !it.arrivesDead()
}

func (it *AddItem) arrivesDead() bool { return it.Arrival != nil && it.Arrival.Dead != nil }

// receipt returns what has to be stored with any effect of the item, or nil.
func (it *AddItem) receipt() *rows.Receipt {
	if it.Arrival == nil {
		return nil
	}
	return it.Arrival.Receipt
}

// LookupTime returns the time for rows.IDKnown. For a moved task, every deduplication window counts as over.
func (it *AddItem) LookupTime(now int64) int64 {
	if it.moved() {
		return rows.Never
	}
	return now
}

// knowsMovedID is knowsID for a moved task whose id was recently added, at the given time.
func knowsMovedID(it *AddItem, at int64) (known, sure bool) {
	// The lookup proves nothing if the id was added again after it. Each add has a later time, so that this shows.
	sure = it.Looked && it.Arrival.seen == at
	it.Arrival.seen, it.AddedAt = at, max(it.AddedAt, at+1)
	return it.Known, sure
}
