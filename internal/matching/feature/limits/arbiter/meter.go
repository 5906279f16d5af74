package arbiter

import (
	"cmp"
	"slices"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/limits/allowance"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

const (
	// windowSlots is into how many parts a period is divided. What is used within one stops counting at the same time.
	windowSlots = 100
	// A request has a marginParts-th of the period to reach the provider, but at most longestMargin.
	marginParts   = 30
	longestMargin = 5 * time.Second
	// reserveShare is the part of the amount that the pace leaves unused, and that only flows which want little may have. So a
	// window that a backlog has filled still has room for an urgent task or a small tenant.
	reserveShare = 1.0 / 60
	// After a quiet time, a burstParts-th of the amount may be used at once, or what flows in during shortestBurst.
	burstParts    = 60
	shortestBurst = 100 * time.Millisecond
	// rounding keeps sums of fractions from missing an amount that they are meant to reach.
	rounding = 1e-9
)

// meter applies one rate. The bucket spreads its amount evenly, and the window makes the quota exact for requests of any size.
type meter struct {
	rate *v1.LimitRate
	// column is the index of its name in the terms.
	column int
	bucket allowance.State
	// window has what has been used, in the order in which it stops counting. held has been granted, and not settled yet.
	window []use
	held   float64
	// byPriority divides the window, as far as this owner has seen its uses.
	byPriority [rows.MaxPriority + 1][]use
	// dearest is the highest cost that has waited since the last grant. The bucket has room for it even while its partition is silent.
	dearest float64
}

type use struct {
	until  int64
	amount float64
}

func newMeter(now int64, rate *v1.LimitRate, column int) *meter {
	m := &meter{rate: rate, column: column}
	m.bucket = allowance.State{Free: m.burst(), At: now}
	return m
}

func (m *meter) amount() float64    { return m.rate.GetAmount() }
func (m *meter) per() time.Duration { return m.rate.GetPer().AsDuration() }
func (m *meter) slot() int64        { return int64(m.per() / windowSlots) }

// span is for how long a request counts.
func (m *meter) span() int64 { return int64(m.per() + min(m.per()/marginParts, longestMargin)) }

// speed is the pace, per second.
func (m *meter) speed() float64 {
	return m.amount() * (1 - reserveShare) / time.Duration(m.span()+m.slot()).Seconds()
}

func (m *meter) burst() float64 {
	return max(m.amount()/burstParts, m.speed()*shortestBurst.Seconds(), 1)
}

// advance lets time pass. waiting is the highest cost in line.
func (m *meter) advance(now int64, waiting float64) {
	m.dearest = max(m.dearest, waiting)
	// The extra room is for what flows in while the partition of that request is on its way.
	m.bucket.Refill(now, m.speed(), max(m.burst(), m.dearest+m.speed()*shortestBurst.Seconds()))
	over := func(u use) bool { return u.until <= now }
	m.window = slices.DeleteFunc(m.window, over)
	for priority, window := range m.byPriority {
		m.byPriority[priority] = slices.DeleteFunc(window, over)
	}
}

// used returns how much counts against the window.
func (m *meter) used() float64 { return m.held + sumOf(m.window) }

func sumOf(window []use) (sum float64) {
	for _, u := range window {
		sum += u.amount
	}
	return sum
}

// roomFor returns how much of the window has to be free for a cost. demand is what its flow wants in all.
func (m *meter) roomFor(cost, demand float64) float64 {
	if reserve := m.amount() * reserveShare; cost > 1 && demand > reserve {
		return min(cost+reserve, m.amount())
	}
	return cost
}

// crowdsOut reports whether more urgent requests alone leave no room for a large cost. Saving up for it would then stop the rest of
// its priority for nothing.
func (m *meter) crowdsOut(priority int32, cost float64) bool {
	if cost <= m.burst() {
		return false
	}
	urgent := 0.0
	for _, window := range m.byPriority[:priority] {
		urgent += sumOf(window)
	}
	return urgent+m.roomFor(cost, cost) > m.amount()*(1+rounding)
}

// paceWait returns how long it takes until the bucket has an amount.
func (m *meter) paceWait(amount float64) time.Duration {
	missing := amount*(1-rounding) - m.bucket.Free
	if missing <= 0 {
		return 0
	}
	return time.Duration(min(missing/m.speed()*1e9, float64(10*m.per()))) + 1
}

// windowWait returns how long it takes until the window has some room, beside an amount that counts already or is set aside.
func (m *meter) windowWait(now int64, taken, room float64) time.Duration {
	excess := taken + room - m.amount()*(1+rounding)
	if excess <= 0 {
		return 0
	}
	for _, u := range m.window {
		excess -= u.amount
		if excess <= 0 {
			return time.Duration(u.until - now)
		}
	}
	return time.Duration(m.span())
}

// grant sets a cost aside. settle must follow.
func (m *meter) grant(cost float64) {
	m.bucket.Free -= cost
	m.held += cost
	m.dearest = 0
}

// settle ends a grant at a time, after which it is not used any more.
func (m *meter) settle(at int64, priority int32, cost float64, used bool) {
	m.held = max(m.held-cost, 0)
	if used {
		m.count(at, priority, cost)
	} else {
		m.bucket.Free += cost
	}
}

// count enters a use into the window.
func (m *meter) count(at int64, priority int32, amount float64) {
	m.window = withUse(m.window, m.endOf(at), amount)
	m.byPriority[priority] = withUse(m.byPriority[priority], m.endOf(at), amount)
}

// endOf returns when what was used at a time stops counting.
func (m *meter) endOf(at int64) int64 {
	until := at + m.span()
	return until - until%m.slot() + m.slot()
}

func withUse(window []use, until int64, amount float64) []use {
	if amount <= 0 {
		return window
	}
	i, found := slices.BinarySearchFunc(window, until, func(u use, until int64) int { return cmp.Compare(u.until, until) })
	if !found {
		window = slices.Insert(window, i, use{until: until})
	}
	window[i].amount += amount
	return window
}

// correct changes the cost of a request that began at a time. What is given back comes from the oldest uses that may be the request's,
// since taking it from a later one would let that stop counting too early.
func (m *meter) correct(now, began int64, priority int32, more float64) {
	if more > 0 {
		more = min(more, m.amount())
		m.bucket.Free = max(m.bucket.Free-more, -m.amount())
		m.count(now, priority, more)
		return
	}
	if m.endOf(began) <= now {
		return
	}
	from := m.endOf(began) - m.slot()
	m.bucket.Free += takeBack(m.window, from, -more)
	takeBack(m.byPriority[priority], from, -more)
}

// takeBack removes up to an amount from the uses that count until a time or longer, and returns how much.
func takeBack(window []use, from int64, amount float64) (taken float64) {
	for i := range window {
		if u := &window[i]; u.until >= from {
			back := min(u.amount, amount-taken)
			u.amount -= back
			taken += back
		}
	}
	return taken
}
