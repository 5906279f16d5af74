package history

import "math"

// What is done to a whole queue explains what happens to its tasks, and forbids some of it.

// byOwnClock returns the record with what its client knows of deadlines by itself.
func (r *Record) byOwnClock() *Record {
	own := *r
	own.Deadline = 0
	if r.Op == Deliver || r.Op == Extend {
		own.Deadline = r.Start + r.LeaseTime
	}
	own.TimeToLive = min(r.TimeToLive, 1) // it may seem to be over at any time
	return &own
}

// latest is the latest moment at which a request can have had its effect.
func (r *Record) latest() int64 {
	if r.Outcome == Unknown {
		return math.MaxInt64
	}
	return r.End
}

// firstAdd is when the task can have come into the queue at the earliest, and when it was there for sure.
func (t *task) firstAdd() (earliest, sure int64) {
	earliest, sure = math.MaxInt64, math.MaxInt64
	for _, a := range t.adds {
		if a.Outcome != Refused {
			earliest = min(earliest, a.Start)
		}
		if a.Outcome == OK || a.Outcome == Already {
			sure = min(sure, a.End)
		}
	}
	return earliest, sure
}

// addedAnew tells whether the queue may have been deleted between two adds of the task.
func (c *checker) addedAnew(t *task) bool {
	earliest, last := int64(math.MaxInt64), int64(math.MinInt64)
	for _, a := range t.adds {
		if a.Outcome != Refused {
			earliest, last = min(earliest, a.Start), max(last, a.latest())
		}
	}
	return find(c.whole[Drop], func(d *Record) bool { return earliest <= d.latest() && last >= d.Start }) != nil
}

// mayBeRemoved tells whether the task may have gone with others.
func (c *checker) mayBeRemoved(t *task) bool {
	earliest, _ := t.firstAdd()
	if find(c.whole[Drop], func(d *Record) bool { return earliest <= d.latest() }) != nil {
		return true
	}
	return find(c.whole[Purge], func(p *Record) bool {
		if earliest > p.latest() {
			return false
		}
		for _, l := range t.leases {
			// A purge leaves leased tasks alone,
			if l.End < p.Start && l.earliestEnd() > p.latest() && find(l.ends, func(r *Record) bool { return r.Start <= p.latest() }) == nil {
				return false
			}
			// and dead ones, if it is not told to take them too.
			if d := l.dead(); d != nil && !p.Dead && d.End < p.Start && !c.redrivenBetween(d.Start, p.latest()) {
				return false
			}
		}
		return true
	}) != nil
}

// checkRemoval asks whether a task came back that must have gone with others.
func (c *checker) checkRemoval(t *task) {
	_, sure := t.firstAdd()
	removed := find(c.whole[Drop], func(d *Record) bool { return d.Outcome == OK && sure < d.Start })
	if removed == nil {
		// A purge surely takes what was never leased. When the first delivery that a worker got is not the first
		// attempt, there was a lease before that no worker heard of.
		first := &lease{Record: &Record{Start: math.MaxInt64}}
		for _, l := range t.leases {
			if l.Start < first.Start {
				first = l
			}
		}
		if first.Attempt > 1 {
			return
		}
		removed = find(c.whole[Purge], func(p *Record) bool { return p.Outcome == OK && sure < p.Start && first.Start > p.End })
	}
	if removed == nil {
		return
	}
	if l := t.after(removed.End); l != nil {
		c.violate(AfterRemoval, t.id, "%s, after %s", c.tell(l.Record), c.tell(removed))
	}
	if r := find(t.left, func(r *Record) bool { return r.Start > removed.End }); r != nil {
		c.violate(AfterRemoval, t.id, "%s, after %s", c.tell(r), c.tell(removed))
	}
}

// redriven tells whether one of two deliveries may have come after the task had died and was brought back.
func (c *checker) redriven(a, b *lease) bool {
	if b.Start < a.Start {
		a, b = b, a
	}
	// What was told of the failure may have been lost, so any redrive in between counts.
	return c.redrivenBetween(a.Start, b.End) && find(a.ends, (*Record).mayKill) != nil
}

// redrivenBetween tells whether dead tasks may have been made ready again between two moments.
func (c *checker) redrivenBetween(from, to int64) bool {
	return find(c.whole[Redrive], func(r *Record) bool { return r.Start <= to && r.latest() >= from }) != nil
}
