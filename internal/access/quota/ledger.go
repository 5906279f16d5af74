package quota

import (
	"math"
	"time"
)

const (
	// reserveShare is the part of a quota that all holders together keep in reserve: one in so many.
	reserveShare = 20
	// listenTime is how long a ledger that takes over collects reports before it knows what is in progress.
	listenTime = 3 * ReportEvery
	// rateWindow is the time over which the usage of rates is averaged.
	rateWindow = 2 * time.Second

	// The pause after a count is pauseFactor times as long as the count took, and at least minPause.
	pauseFactor = 5
	minPause    = 100 * time.Millisecond
	// maxHoldUp is the longest pause for which requests wait instead of being refused on an estimate.
	maxHoldUp = time.Second
	// Far from the quota, the store is counted only after relaxedPauses.
	relaxedPauses = 10
)

// Ledger grants the quotas of one namespace to holders. Times are those of any monotonic clock.
type Ledger struct {
	holders     map[uint64]*account
	limits      Amounts
	used        [Resources]float64
	at          time.Duration // up to which rates have drained
	listenUntil time.Duration

	counted, counting bool
	tight             bool // half of a stored resource is gone or wanted
	countBegan        time.Duration
	countEnded        time.Duration
	pause             time.Duration
	sinceCount        Amounts // spent since countBegan

	// whole is the result of the last count that has reached everything. unseen is what of it the counts since cannot reach.
	whole  Amounts
	unseen *Amounts

	windowBegan   time.Duration
	window, rates Amounts
}

// account is what the ledger knows of a holder.
type account struct {
	number            uint64
	heard             time.Duration
	held, busy, spent Amounts // held includes busy
}

// NewLedger returns a ledger that knows nothing yet.
func NewLedger(now time.Duration) *Ledger {
	return &Ledger{holders: map[uint64]*account{}, at: now, windowBegan: now, listenUntil: now + listenTime}
}

// Answer takes a report. Call BeginCount afterwards.
func (l *Ledger) Answer(now time.Duration, p *Report) Grant {
	l.advance(now)
	if len(l.holders) == 0 {
		// Another ledger may have been in charge since the last count.
		l.counted, l.pause = false, 0
		l.unseen = nil
	}
	a := l.holders[p.Holder]
	if a == nil {
		a = &account{}
		l.holders[p.Holder] = a
		if p.Number > 1 && p.Busy != (Amounts{}) {
			// Another ledger may have granted this, and more to others.
			l.listenUntil = now + listenTime
		}
	}
	if p.Number < a.number {
		return Grant{Undecided: true}
	}
	l.limits = p.Limits
	for r := range Resources {
		l.spend(r, p.Spent[r]-max(a.spent[r], p.Confirmed[r]))
		a.held[r] = p.Credit[r] + p.Busy[r]
	}
	a.number, a.heard, a.busy, a.spent = p.Number, now, p.Busy, p.Spent
	g := Grant{Usage: l.Usage(now)}
	for r := range Resources {
		if p.Limits[r] != Unlimited {
			l.grant(now, r, p, &g)
			a.held[r] += g.Credit[r]
		}
	}
	return g
}

func (l *Ledger) grant(now time.Duration, r Resource, p *Report, g *Grant) {
	missing := p.Want[r] - p.Credit[r]
	if r.concurrent() && now < l.listenUntil || r.Stored() && !l.counted {
		g.Undecided = g.Undecided || missing > 0
		return
	}
	room := p.Limits[r] - int64(math.Ceil(l.used[r])) - l.held(r)
	g.Exceeded[r] = room < 0
	g.Reserve[r] = p.Limits[r] / int64(reserveShare*len(l.holders))
	g.Credit[r] = max(min(missing+g.Reserve[r], room), 0)
	if r.Stored() && missing > 0 && room-missing < p.Limits[r]/2 {
		l.tight = true
	}
	switch {
	case missing <= g.Credit[r]:
	case r.Stored() && l.pause <= maxHoldUp && (now-l.countEnded >= l.pause || l.sinceCount[r] > 0):
		// Only a count shows the tasks that have been completed.
		g.Undecided = true
	default:
		g.Exhausted[r] = true
	}
}

func (l *Ledger) held(r Resource) (n int64) {
	for _, a := range l.holders {
		n += a.held[r]
	}
	return n
}

func (l *Ledger) spend(r Resource, n int64) {
	l.used[r] += float64(n)
	l.sinceCount[r] += n
	l.window[r] += n
}

// advance lets time pass.
func (l *Ledger) advance(now time.Duration) {
	for id, a := range l.holders {
		if now-a.heard > forgetAfter {
			// It may have stored all that it had. The next count will tell.
			l.spend(Tasks, a.held[Tasks])
			l.spend(Bytes, a.held[Bytes])
			delete(l.holders, id)
		}
	}
	for _, r := range [...]Resource{Adds, Polls} {
		if limit := float64(l.limits[r]); limit > 0 {
			// Credit is spent some time before it is reported, so it drains too. Debts from a higher quota are dropped.
			l.used[r] = max(min(l.used[r], 2*limit)-limit*(now-l.at).Seconds(), -float64(l.held(r)))
		} else {
			l.used[r] = 0
		}
	}
	l.at = now
	if d := now - l.windowBegan; d >= rateWindow {
		for r, n := range l.window {
			l.rates[r] = int64(math.Round(float64(n) / d.Seconds()))
		}
		l.window, l.windowBegan = Amounts{}, now
	}
}

// Usage returns what the cluster uses, as far as the ledger knows.
func (l *Ledger) Usage(now time.Duration) (u Amounts) {
	l.advance(now)
	for r := range Resources {
		switch {
		case r.Stored():
			u[r] = int64(l.used[r])
		case r.rate():
			u[r] = l.rates[r]
		default:
			for _, a := range l.holders {
				u[r] += a.busy[r]
			}
		}
	}
	return u
}

// BeginCount reports whether the caller must now count the stored resources, and then call EndCount.
func (l *Ledger) BeginCount(now time.Duration) bool {
	pause := l.pause
	if l.counted && !l.tight {
		pause *= relaxedPauses
	}
	if l.counting || now-l.countEnded < pause {
		return false
	}
	l.counting, l.tight, l.countBegan, l.sinceCount = true, false, now, Amounts{}
	return true
}

// Assume takes the usage that another ledger has reported in place of a whole count, unless counts are being completed already.
func (l *Ledger) Assume(usage Amounts) {
	if l.unseen == nil {
		l.whole = usage
	}
}

// Complete returns the result of a count for EndCount. While part of the store is down, counts are not whole, and what the
// first of them has missed of the last whole one is taken to stay as it is.
func (l *Ledger) Complete(found Amounts, whole bool) Amounts {
	if whole {
		l.whole = found
		l.unseen = nil
		return found
	}
	if l.unseen == nil {
		l.unseen = &Amounts{}
		for r := Queues; r.Stored(); r++ {
			l.unseen[r] = max(l.whole[r]-found[r], 0)
		}
	}
	for r, n := range l.unseen {
		found[r] += n
	}
	return found
}

// EndCount takes the result of a count. If it has failed, the ledger continues with its estimate, which only grows.
func (l *Ledger) EndCount(now time.Duration, found Amounts, ok bool) {
	l.counting, l.countEnded = false, now
	if !ok {
		l.pause = max(l.pause, maxHoldUp)
		return
	}
	// A count that had to wait for an election says nothing about the size of the namespace, so the pause grows slowly.
	l.counted, l.pause = true, max(min(pauseFactor*(now-l.countBegan), 2*l.pause), minPause)
	for r := Queues; r.Stored(); r++ {
		l.used[r] = float64(found[r] + l.sinceCount[r])
	}
}
