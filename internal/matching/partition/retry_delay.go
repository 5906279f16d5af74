package partition

import (
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// backoff returns how long a failed task waits.
func (c *Partition) backoff(l *heldLease) time.Duration {
	p := c.queue.Retry
	if r := l.Policy.Retry; r != nil {
		p = r.Over(p)
	}
	if p.Initial == rows.NoBackoff {
		return 0
	}
	return p.Backoff(l.Attempt, c.rng.Float64())
}
