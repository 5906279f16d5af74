package partition

import (
	"cmp"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/matching/partition/ready"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// isSpent reports whether a ready task has used up its attempts. That happens when the queue's limit is lowered while
// the task waits; its own limit never changes.
func (c *Partition) isSpent(t *ready.Task) bool {
	return lastAttempt(t.Attempt, c.queue.MaxAttempts) && t.Attempt > 0 && t.Body[1]&rows.BodyMaxAttempts == 0
}

// markSpentDead marks the ready tasks as dead that have used up their attempts.
func (c *Partition) markSpentDead() {
	var spent []*ready.Task
	for t := range c.ready.DueTasks() {
		if c.isSpent(t) {
			spent = append(spent, t)
		}
	}
	// The order of a map is random, and runs of a partition must be repeatable.
	slices.SortFunc(spent, func(a, b *ready.Task) int { return cmp.Compare(a.Seq, b.Seq) })
	for _, t := range spent {
		c.open() // if it closes a batch, the task still counts as ready there
		c.ready.RemoveDue(t.Seq)
		c.markUnleasedDead(t)
	}
}

// markUnleasedDead marks a task as dead that has just left the ready ones, or was about to join them.
func (c *Partition) markUnleasedDead(t *ready.Task) {
	b := c.open()
	c.leaveReady(b, t)
	c.die(b, t.Ref(), &rows.DeadRow{Attempt: t.Attempt, Loc: t.Loc, DeadAt: c.wall, LastError: t.LastError, Cause: rows.Cause{Kind: rows.CauseFailed}}, rows.ErrorParts{})
}

func (c *Partition) putDead(b *Batch, t rows.TaskRef, row *rows.DeadRow) {
	c.stats.count(c.now, StatDead, 1)
	c.keepDead(b, t, row)
	c.noteOutcome(b, t, rows.OutcomeDead)
}

// keepDead is putDead without counting the death or telling dependents.
func (c *Partition) keepDead(b *Batch, t rows.TaskRef, row *rows.DeadRow) {
	if !c.m.Tagged {
		row.Cause = rows.Cause{} // Older nodes could not read the row.
	}
	b.PutRow(rows.SpaceDead, c.m.UID, t.Seq, row)
	c.m.Counts.Dead++
	c.onDied(b, t, row)
}
