package polling

import (
	"sync"
	"time"
)

// Pulse finds out for how long the process stood still: it was stopped, or its machine slept. An answer that
// arrived meanwhile looks as if it had just come, though the leases in it may be over and their tasks with
// other workers. The lease renewer beats ten times in the shortest lease, and once a second at least.
type Pulse struct {
	mu       sync.Mutex
	last     time.Time     // of the wall clock, since the other one stands still while the machine sleeps
	every    time.Duration // until the next beat
	from, to time.Time     // the last standstill
}

// Beat notes that the process runs, and when the next beat is due.
func (p *Pulse) Beat(now time.Time, every time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.note(now.Round(0))
	p.last, p.every = now.Round(0), every
}

// note looks for a beat that is late by as much as it was to take. A busy machine may also be the reason, and then
// leases are taken to end a little early. A shorter standstill leaves most of each lease.
func (p *Pulse) note(now time.Time) {
	if p.last.IsZero() || now.Sub(p.last) < 2*p.every {
		return
	}
	// Between two standstills, the process may not have got round to the answers that came during the first.
	if p.to.IsZero() || p.last.Sub(p.to) >= p.every {
		p.from = p.last
	}
	p.to = now
}

// StoodStill returns how long the process stood still since start, at most: an answer to a request from then
// may be that old.
func (p *Pulse) StoodStill(start, now time.Time) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.note(now.Round(0)) // this goroutine may be running again before the lease renewer
	// The end of a standstill is noticed a little late, so a request that was sent after it may seem to lie within it.
	return max(min(p.to.Sub(p.from), p.to.Sub(start.Round(0))), 0)
}

// LeaseLeft is how long a lease lasts at least. The clock that measures durations stands still while the machine sleeps,
// and the wall clock may be set back, so the one that has gone further is believed.
func LeaseLeft(deadline, now time.Time) time.Duration {
	return min(deadline.Sub(now), deadline.Round(0).Sub(now.Round(0)))
}
