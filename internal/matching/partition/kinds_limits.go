package partition

import (
	"math"
	"slices"
	"time"
)

// The limits of a queue are shared by allowances, loans and slots. A partition claims these for its ready tasks even if it
// has no poll, so that it can offer the tasks. For tasks that the workers refuse, it would hold them for ever.
//
// So while a partition has filters, it claims only for tasks in demand: those that a poll would take which has been here
// in the last moments. To hear of other polls, it offers its tasks even if it could not lease them. A poll that this brings
// leaves without a task, but puts its kinds in demand, and the next offer for it is a real one.

// demandFor is how long a poll keeps its kinds in demand, in nanoseconds.
const demandFor = int64(2 * time.Second)

// refusesUnderLimit reports whether some workers refuse tasks here, and the partition shares a limit with others.
func (c *Partition) refusesUnderLimit() bool {
	q := &c.ready
	return len(q.filters) > 0 && (q.limit != nil || c.slots != nil || q.borrower != nil && (q.rates.KeyLimit != nil || len(q.rates.Keys) > 0))
}

// selective reports whether the partition claims only for tasks in demand.
func (c *Partition) selective() bool {
	return c.refusesUnderLimit() && c.now >= c.ready.allDemandedUntil
}

// withholds reports whether there may be tasks here that wait only for demand.
func (c *Partition) withholds() bool { return c.selective() && c.ready.len() > 0 }

// noteDemand puts the kinds of the waiting polls in demand.
func (c *Partition) noteDemand() {
	if !c.refusesUnderLimit() {
		return
	}
	c.ready.demandRound++
	for p := c.pollers.first; p != nil; p = p.next {
		c.ready.demand(p)
	}
	for _, p := range c.fwd.forwarded {
		c.ready.demand(p)
	}
}

func (q *readyQueue) demand(p *Poll) {
	if p.takesAll() {
		q.allDemandedUntil = q.now + demandFor
		return
	}
	// If the list has refused nothing, its filter does not count as used, and goes with the next sweep.
	f := q.filterOf(p)
	// One search is enough for all polls with the list.
	if f.demandRound != q.demandRound {
		q.newDemand = q.newDemand || q.now >= f.demandedUntil
		f.demandRound, f.demandedUntil = q.demandRound, q.now+demandFor
		q.next()
		q.search(f)
	}
	if f.empty {
		q.nextFor(p) // for findsNothing
	}
}

// inDemand reports whether it is worth claiming an allowance or a slot for the tasks that may be handed out.
func (c *Partition) inDemand() bool {
	if !c.selective() {
		return true
	}
	c.ready.next()
	for f := range c.ready.eachFilter {
		if c.now < f.demandedUntil && c.ready.search(f) != nil {
			return true
		}
	}
	return false
}

// keyInDemand reports whether it is worth borrowing tokens for a key.
func (c *Partition) keyInDemand(k *keyQueue) bool {
	return !c.selective() || slices.ContainsFunc(c.ready.filters, func(f *kindFilter) bool {
		return f != nil && c.now < f.demandedUntil && f.takesFrom(k)
	})
}

// refusesKey reports whether no task of a key is in demand here, at any priority. A root then needs no turn at its tokens.
func (c *Partition) refusesKey(key string) bool {
	for p := range c.ready.lanes {
		k := c.ready.lanes[p].keys[key]
		if key == "" {
			k = c.ready.lanes[p].plain
		}
		if k != nil && c.keyInDemand(k) {
			return false
		}
	}
	return c.selective()
}

func (f *kindFilter) takesFrom(k *keyQueue) bool { return f.firstDue(k.due, 0, f.firstFresh(k)) != nil }

// withholdsFrom reports whether a poll with a filter would put tasks here in demand.
func (c *Partition) withholdsFrom(f *kindFilter) bool {
	if c.now < f.demandedUntil {
		return false
	}
	c.ready.next()
	return c.ready.search(f) != nil || slices.ContainsFunc(c.ready.blocked, f.takesFrom)
}

// reviewSkipped puts the keys in line for loans again that were not in demand, if they may be now.
func (c *Partition) reviewSkipped() {
	q := &c.ready
	if q.borrower.skipped && (q.newDemand || !c.selective()) {
		q.borrower.skipped = false
		for _, k := range q.blocked {
			q.wantLoan(k)
		}
	}
	q.newDemand = false
}

// demandWake returns when the tasks in demand may change without an event, on the monotonic clock.
func (c *Partition) demandWake() int64 {
	at := int64(math.MaxInt64)
	if !c.refusesUnderLimit() || c.ready.len() == 0 {
		return at
	}
	if !c.selective() {
		return c.ready.allDemandedUntil
	}
	// rateWake leaves keys out while other tasks wait for an allowance, but none is sought for those.
	if keys := c.ready.blocked; len(keys) > 0 && keys[0].until > c.now {
		at = keys[0].until
	}
	for f := range c.ready.eachFilter {
		if f.demandedUntil > c.now {
			at = min(at, f.demandedUntil)
		}
	}
	return at
}
