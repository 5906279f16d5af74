package partition

import (
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Package kindstats counts the runs of each kind. This file tells it of them.

// countLeaseEnd counts a run with its times and its outcome.
func (c *Partition) countLeaseEnd(b *Batch, l *heldLease, outcome rows.KindCounts) {
	ran := c.ranFor(l)
	outcome.Runs = 1
	outcome.RunTime = time.Duration(ran).Microseconds()
	outcome.WaitTime = time.Duration(max(c.wall-ran-l.ReadyAt, 0)).Microseconds()
	outcome.LongestRun = outcome.RunTime
	outcome.LongestWait = outcome.WaitTime
	c.countKind(b, l.taskKind(), outcome)
}

func (c *Partition) countKind(b *Batch, kind string, counts rows.KindCounts) {
	if c.keepsHistory {
		c.kindStats.Advance(&b.Batch, &c.m, c.wall, c.early())
		c.kindStats.Count(c.m.StatsHour, kind, counts)
	}
}

// AdoptStats stores statistics of a retired partition in its root. Repeating it changes nothing.
type AdoptStats struct {
	Request
	Origin uint64 // the uid of that partition
	Rows   []rows.KindHour
}

func (r *AdoptStats) step(c *Partition) {
	for _, row := range r.Rows {
		row.Origin = r.Origin
		c.open().PutKindHour(c.m.UID, &row)
	}
	c.answerOnceDurable(r)
}
