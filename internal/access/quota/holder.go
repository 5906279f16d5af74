package quota

import "time"

// Holder admits the requests of one namespace on one node. Times are those of any monotonic clock, from 0 on.
type Holder struct {
	state          Report
	reserve        Amounts
	exceeded       [Resources]bool
	exhaustedUntil [Resources]time.Duration
	reportedAt     time.Duration
	expires        time.Duration // of the credit
}

// NewHolder returns a holder without credit. Its id must differ from that of all others, including earlier ones.
func NewHolder(id uint64, limits Amounts) *Holder {
	return &Holder{state: Report{Holder: id, Limits: limits}}
}

// Limits returns the quotas.
func (h *Holder) Limits() Amounts { return h.state.Limits }

// SetLimits changes the quotas.
func (h *Holder) SetLimits(limits Amounts) {
	for r := range Resources {
		if limits[r] != h.state.Limits[r] {
			h.state.Credit[r], h.exhaustedUntil[r], h.exceeded[r] = 0, 0, true
		}
	}
	h.state.Limits = limits
}

// Busy reports whether something was taken and not yet released.
func (h *Holder) Busy() bool { return h.state.Busy != Amounts{} }

// Demand is what a request needs.
type Demand struct {
	// Fixed is needed however many of the tasks are admitted.
	Fixed Amounts
	// Sizes has the bytes of each task that the request adds.
	Sizes []int64
	// Dependencies has the number of parents, by index in Sizes. Each counts as an add. They are charged after their task
	// was admitted and may overdraw the credit, or a task with more of them than the rate could never be added.
	Dependencies map[int]int64
}

// upTo returns what the request needs for its first n tasks to be admitted.
func (d *Demand) upTo(n int) Amounts {
	a := d.Fixed
	for _, size := range d.Sizes[:min(n, len(d.Sizes))] {
		a.addTask(size)
	}
	for i, parents := range d.Dependencies {
		if i < n-1 {
			a[Adds] += parents
		}
	}
	return a
}

func (a *Amounts) addTask(size int64) {
	a[Adds]++
	a[Tasks]++
	a[Bytes] += size
}

// Refusal says why a request, or the rest of its tasks, was not admitted.
type Refusal struct {
	Resource Resource
	Limit    int64
	// RetryAfter is 0 if only a higher quota helps.
	RetryAfter time.Duration
}

// Take admits a request, or as many of its first tasks as fit; taken must be released later. If wait is set, nothing
// is decided: the caller has a report sent, and calls again after the next grant.
func (h *Holder) Take(now time.Duration, d Demand) (taken Amounts, refusal *Refusal, wait bool) {
	h.expire(now)
	s := &h.state
	least, all := d.upTo(1), d.upTo(len(d.Sizes))
	for r := range Resources {
		switch {
		case h.covers(r, all[r]):
		case least[r] > s.Limits[r]:
			return Amounts{}, &Refusal{Resource: r, Limit: s.Limits[r]}, false
		case now >= h.exhaustedUntil[r]:
			wait = true
		case !h.covers(r, least[r]):
			return Amounts{}, h.refuse(r, all[r]), false
		}
	}
	if wait {
		for r := range Resources {
			s.Want[r] += all[r]
		}
		return Amounts{}, nil, true
	}
	taken, refusal = h.fit(d)
	for r, n := range taken {
		s.Credit[r] = max(s.Credit[r]-n, 0)
		if Resource(r).rate() {
			s.Spent[r] += n
		} else {
			s.Busy[r] += n
		}
	}
	return taken, refusal, false
}

// fit returns as much of a demand as the credit covers.
func (h *Holder) fit(d Demand) (Amounts, *Refusal) {
	fits := d.Fixed
	for i, size := range d.Sizes {
		next := fits
		next.addTask(size)
		for _, r := range [...]Resource{Tasks, Bytes, Adds} {
			if !h.covers(r, next[r]) {
				return fits, h.refuse(r, int64(len(d.Sizes)-i))
			}
		}
		if fits = next; d.Dependencies != nil {
			fits[Adds] += d.Dependencies[i]
		}
	}
	return fits, nil
}

func (h *Holder) covers(r Resource, n int64) bool {
	return h.state.Limits[r] == Unlimited || n <= h.state.Credit[r]
}

// The bounds of Refusal.RetryAfter. Clients that waited for longer than a burst would leave part of a rate unused.
const (
	soonest = 100 * time.Millisecond
	latest  = 500 * time.Millisecond
)

func (h *Holder) refuse(r Resource, missing int64) *Refusal {
	f := &Refusal{Resource: r, Limit: h.state.Limits[r], RetryAfter: latest}
	if r.rate() {
		f.RetryAfter = min(max(time.Duration(missing*1000/f.Limit)*time.Millisecond, soonest), latest)
	} else if r == InFlightAdds {
		f.RetryAfter = soonest
	}
	return f
}

// Release ends a request. stored is the part of taken that may be in the store now.
func (h *Holder) Release(taken, stored Amounts) {
	s := &h.state
	for r := range Resources {
		if r.rate() {
			continue
		}
		s.Busy[r] -= taken[r]
		s.Spent[r] += stored[r]
		if !h.exceeded[r] {
			s.Credit[r] += taken[r] - stored[r]
		}
	}
}

func (h *Holder) expire(now time.Duration) {
	if now >= h.expires {
		h.state.Credit = Amounts{}
	}
}

// Report gives up surplus credit and returns the next report. The answers to earlier ones must be dropped.
func (h *Holder) Report(now time.Duration) Report {
	h.expire(now)
	s := &h.state
	for r := range Resources {
		if keep := s.Want[r] + h.reserve[r]; s.Credit[r] > keep {
			s.Credit[r] = keep
			// The ledger has room again. The request that this credit was meant for may not have woken up yet, and must
			// ask again instead of being refused.
			h.exhaustedUntil[r] = 0
		}
	}
	s.Number++
	h.reportedAt = now
	report := *s
	s.Want = Amounts{}
	return report
}

// Granted takes the answer to the last report.
func (h *Holder) Granted(now time.Duration, to *Report, g *Grant) {
	s := &h.state
	// All waiting requests call Take again, and would be counted twice.
	s.Want = Amounts{}
	s.Confirmed = to.Spent
	if to.Limits != s.Limits {
		return
	}
	h.reserve, h.exceeded, h.expires = g.Reserve, g.Exceeded, h.reportedAt+CreditTime
	for r := range Resources {
		if s.Credit[r] += g.Credit[r]; g.Exceeded[r] {
			s.Credit[r] = 0
		}
		if g.Exhausted[r] {
			h.exhaustedUntil[r] = now + AskAgain
		}
	}
}
