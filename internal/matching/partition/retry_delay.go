package partition

import (
	"math"
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// backoff returns how long a failed task waits. The pause grows exponentially with its attempts, and a part of it is
// random, so that tasks that failed together are not retried together.
func (c *Partition) backoff(l *heldLease) time.Duration {
	p := c.queue.Retry
	if r := l.Policy.Retry; r != nil {
		p = r.Over(p)
	}
	if p.Initial == rows.NoBackoff {
		return 0
	}
	d := float64(p.Initial) * math.Pow(p.Multiplier, float64(l.Attempt-1))
	// Written this way round, the condition also holds if the power has overflowed to infinity or become NaN.
	if !(d < float64(p.Max)) {
		d = float64(p.Max)
	}
	d -= d * p.Jitter * c.rng.Float64()
	return time.Duration(d)
}
