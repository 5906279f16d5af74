package partition

import "github.com/switchyard-dev/switchyard/internal/matching/rows"

// The writes of an erasure; package erasure has the protocol. Their caller keeps out all else that changes kept tasks and journals.

// Erasing is a task to erase, with the further rows that a lookup has found of it.
type Erasing struct {
	*rows.Erasable
	Names   []rows.NameKey
	Readers []rows.ResultReader
	// JournalKeys is nil for a journal that is deleted as a range.
	JournalKeys [][]byte
	Mark        rows.ErasedMark
}

// Erase removes all of some tasks but their ids. It ends a round that ReviewKept has begun.
type Erase struct {
	Request
	Look  uint64    // BeginLookup.Number
	Tasks []Erasing // result: Changed
}

func (r *Erase) step(c *Partition) {
	for i := range r.Tasks {
		t := &r.Tasks[i]
		if t.Changed = c.lookups.ChangedSince(r.Look, t.Seq); !t.Changed {
			c.eraseContent(c.open(), t)
		}
	}
	c.namedSince = nil
	c.lookups.End()
	c.answerOnceDurable(r)
}

func (c *Partition) eraseContent(b *Batch, t *Erasing) {
	// This comes before the report of a cancellation, which a caller would not let it overrule.
	if caller := t.Constraints.GetCaller(); caller != nil {
		report := rows.Report{Caller: *caller, Child: t.ID, Outcome: rows.OutcomeErased}
		c.post(b, caller.Stream(), new(report.Message()))
	}
	if t.Gone {
		c.eraseEnded(b, t)
	} else {
		c.eraseUnfinished(b, t.StoredTask)
	}
	if t.Journal != nil {
		c.countBytes(-int(t.Journal.Size()))
		if t.JournalKeys == nil {
			b.DeleteJournal(c.m.UID, t.Seq)
		}
		for _, key := range t.JournalKeys {
			b.Change(rows.Change{Space: rows.SpaceJournals, Key: key})
		}
	}
	c.ready.ForgetPasses(&b.Batch, t.Body.FairKey)
	b.Change(rows.Put(c.m.UID, &t.Mark))
}

func (c *Partition) eraseUnfinished(b *Batch, t rows.StoredTask) {
	t.KeepCompleted = keepNothing
	// A failure handler would get a copy of the payload.
	t.Constraints = t.Constraints.Without(rows.FlagOnCancel)
	c.endStoredIn(b, &t, rows.EndingCancelled)
}

// eraseEnded leaves an emptied row in kept, with which the id goes in its time. From now on, the task counts as cancelled.
func (c *Partition) eraseEnded(b *Batch, t *Erasing) {
	c.touch(t.Seq)
	emptied := c.newKept(&t.StoredTask, 0)
	emptied.SetRetention(rows.Retention{Ending: rows.EndingCancelled})
	c.markIfEmptied(emptied)
	c.changeKept(b, t.Kept, emptied)
	for _, key := range t.Names {
		if !c.namedSince[key] {
			b.DeleteName(key)
		}
	}
	for i := range t.Readers {
		b.Change(rows.Delete(c.m.UID, &t.Readers[i]))
	}
	// A new task may have taken the id since the lookup.
	if at, recent := c.ids.get(t.ID); t.OwnID != nil && (!recent || at <= t.OwnID.AddedAt) {
		row := t.OwnID
		b.PutID(c.m.UID, t.ID, &rows.IDRow{Seq: row.Seq, AddedAt: row.AddedAt, Loc: row.Loc, Ending: rows.EndingCancelled, Sequence: row.Sequence})
	}
	if l := c.stopping.bySeq[t.Seq]; l != nil && l.Constraints.Has(rows.FlagOwesHandler) {
		l.Constraints = l.Constraints.Without(rows.FlagOwesHandler)
		b.PutRow(rows.SpaceStopping, c.m.UID, t.Seq, &l.Lease)
		b.DeleteCancelled(c.m.UID, t.Seq)
	}
}

// ForgetNames removes what erased tasks have left of their names.
type ForgetNames struct {
	Request
	FairnessKey string // may be empty
	// Windows close now, unless they are due anyway.
	Windows []rows.ClaimExpiry
	Due     int64 // result: how many of them were
}

func (r *ForgetNames) step(c *Partition) {
	c.ready.ForgetPasses(&c.open().Batch, r.FairnessKey)
	for _, window := range r.Windows {
		if window.At <= c.time() { // A round may have read it.
			r.Due++
			continue
		}
		b := c.open()
		b.DeleteClaimExpiry(c.m.UID, window)
		c.unique.Delete(&b.Batch, rows.Claim{ClaimRef: window.ClaimRef})
		c.countBytes(-window.Name.WindowBytes())
	}
	c.answerOnceDurable(r)
}

// ForgetErased deletes the marks of an erasure.
type ForgetErased struct {
	Request
	Erasure uint64
}

func (r *ForgetErased) step(c *Partition) {
	c.open().DeleteErasedMarks(c.m.UID, r.Erasure)
	c.answerOnceDurable(r)
}
