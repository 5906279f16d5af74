package partition

import (
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/partition/pollers"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/ready"
)

// presence is how long a worker counts as present after its last poll, unless it holds a task.
const presence = int64(15 * time.Second)

// Workers describes who works on a partition at one moment.
type Workers struct {
	// Identities are those of the workers that hold a task, wait for one, have just polled or hang. There are at most
	// Limits.Pollers.
	Identities map[string]struct{}
	// Leased is how many tasks they hold here, and Free how many more their waiting polls ask for.
	Leased, Free int64
	// RateLimited and OutOfSlots are like Limited and OutOfSlots of Describe.
	RateLimited, OutOfSlots bool
	// Throttle says which ready tasks wait for the rate limits of their fairness keys.
	Throttle ready.Throttle
	// LongestRun is for how long the oldest lease has been held.
	LongestRun time.Duration
	// Quiet is for how long no task has been completed. It is valid if Completed says that one was since loading.
	Quiet     time.Duration
	Completed bool
	// Silent has the leases of silent workers. The other fields leave them out.
	Silent Silence
	// Kinds is nil if one of the workers may take every kind.
	Kinds *Kinds
}

// Workers returns who works on the partition now. It visits every lease and every poll, and may visit every ready task
// in memory.
func (c *Partition) Workers() Workers {
	w := Workers{Identities: map[string]struct{}{}, OutOfSlots: c.outOfSlots() && c.ready.Len() > 0, Throttle: c.ready.Throttle(c.m.Counts.Fresh + c.knownDue())}
	_, w.RateLimited = c.ready.LimitedUntil()
	w.RateLimited = w.RateLimited || c.waitsForLimit()
	w.Quiet = time.Duration(c.now - c.stats.completedAt)
	w.Completed = c.stats.total[StatCompleted]+c.stats.total[StatSuspended] > 0
	killed := c.killsWorkers()
	for identity, r := range c.history.All {
		if r.Waiting > 0 || c.now-r.Last <= presence && (!killed || r.LapsedAt == 0) {
			w.Identities[identity] = struct{}{}
		}
	}
	// A worker whose places are all taken by long tasks does not poll.
	for _, l := range c.leases.heap {
		if c.addSilent(&w.Silent, l) {
			continue
		}
		w.Leased++
		if l.Restored() {
			continue
		}
		w.LongestRun = max(w.LongestRun, time.Duration(c.ranFor(l)))
		if len(w.Identities) < c.limits.Pollers {
			w.Identities[l.Identity] = struct{}{}
		}
	}
	for _, list := range [...]*pollList{&c.pollers, &c.fwd.away} {
		for p := list.first; p != nil; p = p.next {
			// A forwarded poll counts at the partition that the worker polled.
			if p.Origin == FromWorker {
				w.Free += int64(p.room())
			}
		}
	}
	if !killed {
		c.addHanging(&w)
	}
	w.Kinds = c.kindsOf(w.Identities)
	return w
}

// killsWorkers reports whether more workers have fallen silent under a task than there are tasks, and none has come back.
// Then the same tasks take down one worker after the other, and each has been replaced under a new name.
func (c *Partition) killsWorkers() bool {
	silent := int64(0)
	for _, r := range c.history.All {
		if r.LapsedAt > c.stats.completedAt {
			silent++
		}
	}
	return silent > c.m.Counts.Waiting() && c.history.LateAt() <= c.stats.completedAt
}

// Leases returns the number of leased tasks.
func (c *Partition) Leases() int64 { return int64(c.leases.len()) }

// addHanging adds the workers that have been silent since they lost a lease, if they are likely to be alive. One that hangs
// cannot be told from one that has died, unless workers come back late, or the others complete nothing either.
func (c *Partition) addHanging(w *Workers) {
	since := c.stats.completedAt
	if c.history.LateAt() <= since && (len(w.Identities) == 0 || w.Free > 0 || c.now-since < 2*statBucket) {
		return
	}
	for identity, r := range c.history.All {
		if r.LapsedAt > since && c.now-r.Last <= pollers.TTL && len(w.Identities) < c.limits.Pollers {
			w.Identities[identity] = struct{}{}
		}
	}
}
