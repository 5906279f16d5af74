package partition

import "time"

// presence is how long a worker counts as present after its last poll, unless it holds a task.
const presence = int64(15 * time.Second)

// Workers describes who works on a partition at one moment.
type Workers struct {
	// Identities are those of the workers that hold a task, wait for one or have just polled. There are at most
	// Limits.Pollers.
	Identities map[string]struct{}
	// Leased is how many tasks they hold here, and Free how many more their waiting polls ask for.
	Leased, Free int64
	// RateLimited and OutOfSlots are like Limited and OutOfSlots of Describe.
	RateLimited, OutOfSlots bool
	// LongestRun is for how long the oldest lease has been held.
	LongestRun time.Duration
	// Quiet is for how long no task has been completed, at least. It is set if Completed says that one was in the last 30 s.
	Quiet     time.Duration
	Completed bool
}

// Workers returns who works on the partition now. It visits every lease and every poll.
func (c *Partition) Workers() Workers {
	w := Workers{Identities: map[string]struct{}{}, Leased: c.Leases(), OutOfSlots: c.outOfSlots() && c.ready.len() > 0}
	_, w.RateLimited = c.ready.limitedUntil()
	w.Quiet, w.Completed = c.stats.sinceCompletion(c.now)
	for identity, r := range c.history.by {
		if r.waiting > 0 || c.now-r.last <= presence {
			w.Identities[identity] = struct{}{}
		}
	}
	// A worker whose places are all taken by long tasks does not poll.
	for _, l := range c.leases.heap {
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
	return w
}

// Leases returns the number of leased tasks.
func (c *Partition) Leases() int64 { return int64(c.leases.len()) }

// sinceCompletion returns the time since the end of the last bucket in which a task was completed, if there is one.
func (s *stats) sinceCompletion(now int64) (time.Duration, bool) {
	s.turn(now)
	for ago := range statBuckets {
		if s.buckets[(s.slot+statBuckets-ago)%statBuckets][StatCompleted] > 0 {
			return time.Duration(max(int64(ago-1)*statBucket+now%statBucket, 0)), true
		}
	}
	return 0, false
}
