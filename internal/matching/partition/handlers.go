package partition

import (
	"cmp"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// A task with a failure handler leaves a message in the outbox, in the write of its death or its expiry. Package messaging makes the
// handler's task of it.

// die makes a task dead that has just left its state.
func (c *Partition) die(b *Batch, t rows.TaskRef, row *rows.DeadRow, parts rows.ErrorParts) {
	parts.Message = cmp.Or(parts.Message, row.LastError)
	if t.Constraints.Has(rows.FlagHandled) && c.withdrawals.enabled {
		row.Cause.Handler = c.newHandlerLink()
	}
	c.postFailure(b, t, row.Loc, rows.Failure{Cause: row.Cause, Attempts: row.Attempt, Error: parts})
	c.stepper().report(b, t, rows.OutcomeDead, nil, parts)
	c.putDead(b, t, row)
}

// attachedBytes is what a body of unknown size counts towards the size of a batch.
const attachedBytes = 64 << 10

// postFailure tells the task's failure handler, if it has one. Its body must still be at loc.
func (c *Partition) postFailure(b *Batch, t rows.TaskRef, loc rows.Location, f rows.Failure) {
	if !t.Constraints.Has(rows.FlagHandled) {
		return
	}
	b.PutFailure(c.m.UID, rows.TaskStream(c.id.Queue), c.m.NextSeq, loc, t.Seq, f)
	c.sendFailure(b)
}

// sendFailure sends the failure that has just been written with the next sequence number.
func (c *Partition) sendFailure(b *Batch) {
	b.moved += attachedBytes
	c.useStream(b, rows.TaskStream(c.id.Queue), c.m.NextSeq)
	c.m.NextSeq++
	c.stats.count(c.now, StatFailureHandler, 1)
}

// handlesEnding reports whether removing a task adds its failure handler. That of a dead task has been added already, and so
// has the one that a redriven task waits for.
func (c *Partition) handlesEnding(t *rows.StoredTask, how rows.Ending) bool {
	cancelled := how == rows.EndingCancelled || how == rows.EndingPurged || how == rows.EndingSelected
	handled := t.State == rows.StoredDead || t.Held.Reasons&rows.HeldByStartedHandler != 0
	return cancelled && t.Constraints.Has(rows.FlagOnCancel) && !handled && c.withdrawals.enabled
}

func cancellation(attempts int32) rows.Failure {
	return rows.Failure{Cause: rows.Cause{Kind: rows.CauseCancelled}, Attempts: attempts}
}

// owesHandlers reports whether a failure handler waits for a cancelled task to stop.
func (c *Partition) owesHandlers() bool {
	return slices.ContainsFunc(c.stopping.heap, func(l *heldLease) bool { return l.Constraints.Has(rows.FlagOwesHandler) })
}

// watchExpiry is called with each body that is written.
func (c *Partition) watchExpiry(constraints *rows.Constraints, body []byte) {
	if constraints.Has(rows.FlagHandled|rows.FlagGathered) && rows.BodyExpiresAt(body) != 0 {
		c.m.ExpiringHandled = true
	}
}

// handlersDueAt returns when a task with a handler may expire. That is most likely when nobody calls the partition.
func (c *Partition) handlersDueAt() int64 {
	switch {
	case !c.m.ExpiringHandled || c.m.Counts.Waiting() == 0:
		return rows.Never
	case c.expiry.busy:
		return atOnce
	}
	return c.expiry.at
}
