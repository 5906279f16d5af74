package partition

import (
	"cmp"

	"github.com/switchyard-dev/switchyard/internal/matching/feature/unique"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/unique/claims"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// replace gives a task that has not started what an item asks for.
func (c *Partition) replace(b *Batch, t *claims.Task, it *AddItem) {
	var newer rows.Body
	if err := newer.Decode(it.Body); err != nil {
		// This process has just encoded it, so the cause is a bug and not the user's input.
		panic("matching: the body of an add cannot be read in " + c.id.String())
	}
	// The task could start at was, and will start at at. runAt is the earliest start that its adds have asked for.
	was, at, runAt := max(t.At, t.Held.At, c.wall), int64(0), t.Body.RunAt
	scheduled := was
	if t.Body.ExpiresAt != 0 && t.Body.ExpiresAt <= c.early() {
		was = max(runAt, c.wall) // See awaitsDuplicates.
	}
	switch rule := it.rule(); rule.Mode {
	case unique.Replace:
		at, runAt = max(newer.RunAt, c.wall), newer.RunAt
	case unique.Debounce:
		// The quiet time never makes a task start before the run_at of any of its adds.
		runAt = max(runAt, newer.RunAt)
		at = max(rule.Start(t.AddedAt-t.Constraints.Age, c.wall-it.Relayed.Age), runAt, c.wall)
	default:
		at = was
	}
	if it.QueueTTL && t.Held.Reasons&^rows.HeldByKey != 0 {
		newer.ExpiresAt = 0
	} else if newer.ExpiresAt != 0 && at > c.wall && at >= newer.ExpiresAt && it.rule().Mode != unique.Replace {
		// The item's deadline would end the task before its start, and with it the earlier adds that it stands for.
		newer.ExpiresAt = t.Body.ExpiresAt
		it.DeadlineIgnored = true
		if newer.ExpiresAt != 0 && at >= newer.ExpiresAt {
			at = was
			runAt = t.Body.RunAt
		}
	}
	if newer.ExpiresAt != t.Body.ExpiresAt {
		c.unique.Waits(&b.Batch, t.Ref(), t.AddedAt, newer.ExpiresAt)
		if newer.ExpiresAt != 0 {
			c.expires(b, newer.ExpiresAt, t.ID, t.Seq)
		}
	}
	t.Body.RunAt = runAt
	c.takeContent(b, t, &newer)
	at = c.startOf(t.Constraints, at, t.Body.ExpiresAt)
	// A task that is due, and stays so, keeps its place.
	if at != scheduled {
		c.startAt(b, &t.StoredTask, at, rows.Scheduled{})
	}
	// t describes the task as it is now, so further adds of this round can build on it.
	t.Look = c.lookups.Renew()
	// The more urgent priority serves both adds. Further ones have to read the task again.
	if p := cmp.Or(newer.Priority, rows.DefaultPriority); p < cmp.Or(t.Body.Priority, rows.DefaultPriority) {
		c.setPriority(b, &t.Found, p)
	}
}

// takeContent writes the content, the deadline and the retry settings of a newer body into a task.
func (c *Partition) takeContent(b *Batch, t *claims.Task, newer *rows.Body) {
	old := &t.Body
	// The kind goes with the payload, which another handler might not understand.
	old.Kind, old.Payload, old.Format, old.Headers, old.ExpiresAt = newer.Kind, newer.Payload, newer.Format, newer.Headers, newer.ExpiresAt
	old.MaxAttempts, old.LeaseTime = cmp.Or(newer.MaxAttempts, old.MaxAttempts), cmp.Or(newer.LeaseTime, old.LeaseTime)
	old.Retry = cmp.Or(newer.Retry, old.Retry)
	// An operation that is removing tasks has to tell that the content is newer than itself.
	constraints := *old.Constraints
	constraints.Replaced, constraints.Origin, constraints.Flags = c.m.NextSeq, 0, constraints.Flags&^rows.FlagFirst|rows.FlagLatest
	if c.unique.datesContent {
		constraints.ContentAt = cmp.Or(newer.Constraints.ContentAt, c.wall)
	}
	old.Constraints = &constraints
	// These go with the payload too.
	old.SetHandler(newer.Handler())
	old.SetCost(newer.Cost())
	t.Constraints = old.Constraints
	t.Whole = true
	c.storeBody(b, &t.StoredTask, old.Append(make([]byte, 0, len(newer.Payload)+128)))
}

// storeBody replaces the body of a waiting task, whose priority and keys stay the same.
func (c *Partition) storeBody(b *Batch, t *rows.StoredTask, body []byte) {
	b.ReplaceBody(t.Loc, c.m.UID, t.Seq, t.Size, body)
	c.countBytes(len(body) - t.Size)
	t.Size = len(body)
	c.watchExpiry(t.Constraints, body)

	// The task stays wherever it is, in memory or on its way there. If it had to be read again instead, a steady stream
	// of adds could keep it from ever being handed out. Only bodies that outgrow the memory have to leave.
	if due := c.ready.Due(t.Seq); due != nil && len(body) > len(due.Body) && c.ready.DueRoom().Bytes+due.Size() < 0 {
		c.ready.RemoveDue(due.Seq)
		c.timers.Unfetch(due.Timer())
	}
	c.ready.ReplaceBody(t, body)
	// It may have another kind now.
	if t.State == rows.StoredFresh {
		c.ready.MissedAt(t.Loc.Position(t.Seq))
	} else if t.State == rows.StoredScheduled {
		c.ready.MissedTimer(t.At, t.Seq)
	}
	c.ready.Trim(c.turn())
	c.replaced.set(t.Seq, body, b)
	// A lookup that has seen the old body would subtract the wrong size, or move the old payload to another queue.
	c.lookups.Touch(t.Seq)
}
