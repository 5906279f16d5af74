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
	// HistoryOnly says that the tasks have ended, and that nobody is to notice more than the end of their retention.
	HistoryOnly bool
}

func (r *Erase) step(c *Partition) {
	for i := range r.Tasks {
		t := &r.Tasks[i]
		if t.Changed = c.lookups.ChangedSince(r.Look, t.Seq); t.Changed {
			continue
		}
		b := c.open()
		if t.HasContent() {
			c.eraseContent(b, t, r.HistoryOnly)
		}
		b.Change(rows.Put(c.m.UID, &t.Mark))
	}
	c.namedSince = nil
	c.lookups.End()
	c.answerOnceDurable(r)
}

func (c *Partition) eraseContent(b *Batch, t *Erasing, historyOnly bool) {
	// This comes before the report of a cancellation, which a caller would not let it overrule.
	if caller := t.Constraints.GetCaller(); caller != nil && !historyOnly {
		report := rows.Report{Caller: *caller, Child: t.ID, Outcome: rows.OutcomeErased}
		c.post(b, caller.Stream(), new(report.Message()))
	}
	switch {
	case historyOnly:
		// Readers can still tell when it ended, and that it had a result.
		expired := c.newKept(&t.StoredTask, t.Attempt)
		expired.CompletedAt = t.Kept.CompletedAt
		expired.ResultUntil = min(t.Kept.ResultUntil, c.wall)
		c.eraseEnded(b, t, expired, t.Ended)
	case t.Gone:
		c.eraseEnded(b, t, c.newKept(&t.StoredTask, 0), rows.EndingCancelled)
		c.dropOwedHandler(b, t.Seq)
	default:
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
	if !historyOnly {
		c.ready.ForgetPasses(&b.Batch, t.Body.FairKey)
	}
}

func (c *Partition) eraseUnfinished(b *Batch, t rows.StoredTask) {
	t.KeepCompleted = keepNothing
	// A failure handler would get a copy of the payload.
	t.Constraints = t.Constraints.Without(rows.FlagOnCancel)
	c.endStoredIn(b, &t, rows.EndingCancelled)
}

// eraseEnded leaves an emptied row in kept, with which the id goes in its time. From now on, the task has that ending.
func (c *Partition) eraseEnded(b *Batch, t *Erasing, emptied *rows.Kept, ending rows.Ending) {
	c.touch(t.Seq)
	if t.Journal != nil {
		emptied.NoteJournal(&rows.Constraints{Flags: rows.FlagLogged})
	}
	emptied.SetRetention(rows.Retention{Ending: ending})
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
		row := *t.OwnID
		row.Departure = nil
		if ending != row.Ending {
			row = rows.IDRow{Seq: row.Seq, AddedAt: row.AddedAt, Loc: row.Loc, Ending: ending, Sequence: row.Sequence}
		}
		b.PutID(c.m.UID, t.ID, &row)
	}
}

// dropOwedHandler keeps a cancelled task from adding its failure handler when its worker has stopped.
func (c *Partition) dropOwedHandler(b *Batch, seq uint64) {
	if l := c.stopping.bySeq[seq]; l != nil && l.Constraints.Has(rows.FlagOwesHandler) {
		l.Constraints = l.Constraints.Without(rows.FlagOwesHandler)
		b.PutRow(rows.SpaceStopping, c.m.UID, seq, &l.Lease)
		b.DeleteCancelled(c.m.UID, seq)
	}
}

// ReplaceBodies stores the bodies of tasks again, which have lost something that their states do not depend on. It ends a round that
// ReviewKept has begun.
type ReplaceBodies struct {
	Request
	Look  uint64           // BeginLookup.Number
	Tasks []*rows.Erasable // result: Changed
}

func (r *ReplaceBodies) step(c *Partition) {
	for _, t := range r.Tasks {
		if t.Changed = c.lookups.ChangedSince(r.Look, t.Seq); !t.Changed {
			c.replaceBody(c.open(), t)
		}
	}
	c.namedSince = nil
	c.lookups.End()
	c.answerOnceDurable(r)
}

func (c *Partition) replaceBody(b *Batch, t *rows.Erasable) {
	body := t.Body.Append(nil)
	switch l := c.leases.bySeq[t.Seq]; {
	case t.Gone:
		smaller := *t.Kept
		smaller.BodySize += int64(len(body) - t.Size)
		b.ReplaceKeptBody(c.m.UID, t.Seq, t.Size, body)
		c.changeKept(b, t.Kept, &smaller)
	case l != nil:
		c.storeLeasedBody(b, l, body)
		b.PutRow(rows.SpaceLeases, c.m.UID, t.Seq, &l.Lease)
	default:
		c.storeBody(b, &t.StoredTask, body)
	}
	c.touch(t.Seq)
}

// ForgetNames removes what erased or purged tasks have left of their names.
type ForgetNames struct {
	Request
	Look        uint64 // BeginLookup.Number
	FairnessKey string // may be empty
	// Windows close now, unless they are due anyway, or their tasks have changed.
	Windows []rows.ClaimExpiry
	Left    int64 // result: how many of them are left
}

func (r *ForgetNames) step(c *Partition) {
	c.ready.ForgetPasses(&c.open().Batch, r.FairnessKey)
	for _, window := range r.Windows {
		// A round may have read one that is due.
		if window.At <= c.taskTime() || c.lookups.ChangedSince(r.Look, window.Seq) {
			r.Left++
			continue
		}
		c.lookups.Touch(window.Seq)
		b := c.open()
		b.DeleteClaimExpiry(c.m.UID, window)
		c.unique.Delete(&b.Batch, rows.Claim{ClaimRef: window.ClaimRef})
		c.countBytes(-window.Name.WindowBytes())
	}
	c.lookups.End()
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
