package partition

import (
	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// noteAttempt adds the attempt of a lease that has ended badly to the history of its task. A task that completes at its
// first attempt never gets here, and has no history to write or to delete.
func (c *Partition) noteAttempt(b *Batch, l *heldLease, text string, expired bool) {
	// The start is counted back from the end, so the duration is right even if the wall clock was set in between.
	b.PutAttempt(c.m.UID, l.seq, &rows.Attempt{Number: l.Attempt, StartedAt: c.wall - c.ranFor(l), EndedAt: c.wall,
		Expired: expired, Worker: l.Identity, Error: api.CutError(text, rows.MaxAttemptError)})
}

// forgetFailures deletes what earlier attempts have left of a task that ends or is redriven.
func (c *Partition) forgetFailures(b *Batch, t *rows.StoredTask) {
	if t.Failed() {
		b.DeleteRow(rows.SpaceLate, c.m.UID, t.Seq)
	}
	b.DeleteAttempts(c.m.UID, t.Seq, t.EndedAttempts())
}
