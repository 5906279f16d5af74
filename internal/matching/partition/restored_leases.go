package partition

import (
	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// A lease from a backup has no worker: its token was changed by the restore. It lasts until its deadline, because the worker of the
// lost cluster may still be running the task. Its end says nothing about that worker or the task.

const lostInRestore = "the task was running when the backup was taken, so its outcome was lost in the restore; it may have been completed"

// endRestored ends such a lease. The attempt counts, since a task with one attempt must not run twice.
func (c *Partition) endRestored(l *heldLease) {
	b := c.open()
	text := api.ErrorLostInRestore + ": " + lostInRestore
	parts := rows.ErrorParts{Type: api.ErrorLostInRestore, Message: lostInRestore}
	c.endAttempt(b, l)
	c.noteAttempt(b, l, text, parts, nil, true)
	if lastAttempt(l.Attempt, c.maxAttempts(l)) {
		c.markDead(b, l, text, parts)
		return
	}
	c.reschedule(b, l, l.Attempt, c.time(), text)
}

// unattended reports whether no worker is known to be at work on a lease.
func (c *Partition) unattended(l *heldLease) bool { return l.Restored() || c.silenceOf(l) > 0 }
