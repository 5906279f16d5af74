package partition

import (
	"maps"

	"github.com/switchyard-dev/switchyard/internal/matching/partition/pollers"
)

// A worker whose lease expires may be frozen. Its waiting polls would then take the task again, and use up all of its
// attempts. So the polls that it sent before the lease ended are stale, and end without tasks. A worker that is alive
// simply polls again.
//
// Such polls may be waiting at other partitions and come here later. So a poll carries its age wherever it goes, and the
// partition remembers when each worker last lost a lease.

// endStalePolls ends the polls that a worker sent before its lease expired, at a time of the monotonic clock.
func (c *Partition) endStalePolls(identity string, expired int64) {
	// Without identities, all workers look the same, and most of them are alive.
	if identity == "" {
		return
	}
	if c.expiredAt == nil {
		c.expiredAt = map[string]int64{}
	}
	if _, known := c.expiredAt[identity]; known || len(c.expiredAt) < c.limits.Pollers {
		c.expiredAt[identity] = expired
	}
	c.eachPoll(func(p *Poll) {
		if p.Identity == identity {
			c.endIfStale(p, expired)
		}
	})
}

func (c *Partition) endIfStale(p *Poll, expired int64) {
	if p.sent < expired {
		p.Stale = true
		c.cancelPoll(p)
	}
}

// forgetExpired forgets the leases that expired much longer ago than polls usually wait.
func (c *Partition) forgetExpired() {
	maps.DeleteFunc(c.expiredAt, func(_ string, at int64) bool { return c.now-at > pollers.TTL })
}
