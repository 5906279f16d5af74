package partition

import (
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/partition/timers"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// A task counts as started from its first lease on. A push worker leases tasks even while it cannot send them, to choose its probes.
// It takes that start back, so that an outage neither ends their time to live nor fixes their content.

// mayUnstart reports whether a lease is the first of its task, and has left no trace.
func (c *Partition) mayUnstart(l *heldLease) bool {
	return l.first && c.checkpoints[l.seq] == 0 && !l.Constraints.Has(rows.FlagSteps|rows.FlagOutdated|rows.FlagWithdrawn)
}

// unstart ends a lease, and leaves its task as if it had been added with a delay.
func (c *Partition) unstart(l *heldLease, delay time.Duration) {
	b := c.open()
	c.endAttempt(b, l)
	c.moveBody(b, l)
	if l.spared {
		c.spareReturned(l.seq)
	}
	c.unique.Waits(&b.Batch, l.ref(), l.AddedAt, l.expiresAt)
	if l.expiresAt != 0 {
		// A sweep may have passed it during the lease.
		c.expires(b, l.expiresAt, l.ID, l.seq)
	}
	c.stats.count(c.now, StatSnoozed, 1)
	u := c.schedule(b, l.seq, c.timerTimes()[timers.Delays]+int64(delay), rows.Scheduled{LastError: l.LastError})
	u.Size = l.Size
}
