package ready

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

// ShareSlots says whether the queue has a concurrency limit.
func (q *Queue) ShareSlots(shares bool) { q.sharesSlots = shares }

// refusesUnderLimit reports whether some workers refuse tasks here, and the partition shares a limit with others.
func (q *Queue) refusesUnderLimit() bool {
	return len(q.filters) > 0 && (q.limit != nil || q.sharesSlots || (q.borrower != nil && q.rates.limitKeys()))
}

// selective reports whether the partition claims only for tasks in demand.
func (q *Queue) selective() bool {
	return q.refusesUnderLimit() && q.now >= q.allDemandedUntil
}

// Withholds reports whether there may be tasks here that wait only for demand.
func (q *Queue) Withholds() bool { return q.selective() && q.Len() > 0 }

// BeginDemand reports whether demand matters here. If so, Demand must follow for each waiting poll.
func (q *Queue) BeginDemand() bool {
	if !q.refusesUnderLimit() {
		return false
	}
	q.demandRound++
	return true
}

// Demand puts the kinds of a poll in demand.
func (q *Queue) Demand(p *Selection) {
	if p.TakesAll() {
		q.allDemandedUntil = q.now + demandFor
		return
	}
	// If the list has refused nothing, its filter does not count as used, and goes with the next sweep.
	f := q.filterOf(p)
	// One search is enough for all polls with the list.
	if f.demandRound != q.demandRound {
		q.newDemand = q.newDemand || q.now >= f.demandedUntil
		f.demandRound, f.demandedUntil = q.demandRound, q.now+demandFor
		q.Next()
		q.search(f)
	}
	if f.empty {
		q.NextFor(p) // for FindsNothing
	}
}

// InDemand reports whether it is worth claiming an allowance or a slot for the tasks that may be handed out.
func (q *Queue) InDemand() bool {
	if !q.selective() {
		return true
	}
	q.Next()
	for f := range q.eachFilter {
		if q.now < f.demandedUntil && q.search(f) != nil {
			return true
		}
	}
	return false
}

// keyInDemand reports whether it is worth borrowing tokens for a key.
func (q *Queue) keyInDemand(k *keyQueue) bool {
	return !q.selective() || slices.ContainsFunc(q.filters, func(f *filter) bool {
		return f != nil && q.now < f.demandedUntil && f.takesFrom(k)
	})
}

// refusesKey reports whether no task of a key is in demand here, at any priority. A root then needs no turn at its tokens.
func (q *Queue) refusesKey(key string) bool {
	for p := range q.lanes {
		if k := q.lanes[p].find(key); k != nil && q.keyInDemand(k) {
			return false
		}
	}
	return q.selective()
}

func (f *filter) takesFrom(k *keyQueue) bool { return f.firstDue(k.due, 0, f.firstFresh(k)) != nil }

// WithholdsFrom reports whether a poll with a KindsHash may put tasks here in demand.
func (q *Queue) WithholdsFrom(kinds uint64) bool {
	f := q.filterByHash(kinds)
	if f == nil {
		return true
	}
	if q.now < f.demandedUntil {
		return false
	}
	q.Next()
	return q.search(f) != nil || slices.ContainsFunc(q.blocked, f.takesFrom)
}

// reviewSkipped puts the keys in line for loans again that were not in demand, if they may be now.
func (q *Queue) reviewSkipped() {
	if q.borrower.skipped && (q.newDemand || !q.selective()) {
		q.borrower.skipped = false
		for _, k := range q.blocked {
			q.wantLoan(k)
		}
	}
	q.newDemand = false
}

// DemandWake returns when the tasks in demand may change without an event, on the monotonic clock.
func (q *Queue) DemandWake() int64 {
	at := int64(math.MaxInt64)
	if !q.refusesUnderLimit() || q.Len() == 0 {
		return at
	}
	if !q.selective() {
		return q.allDemandedUntil
	}
	// LimitedUntil leaves keys out while other tasks wait for an allowance, but none is sought for those.
	if keys := q.blocked; len(keys) > 0 && keys[0].until > q.now {
		at = keys[0].until
	}
	for f := range q.eachFilter {
		if f.demandedUntil > q.now {
			at = min(at, f.demandedUntil)
		}
	}
	return at
}
