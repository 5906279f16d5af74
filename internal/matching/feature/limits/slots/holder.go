package slots

import (
	"math"
	"time"
)

// Load is the state of a partition, in tasks.
type Load struct {
	Leased int
	Ready  int // could be leased if the queue had no limit
	Polled int // of these, how many the waiting polls would take
}

// need says how urgently a partition could use slots.
type need uint8

const (
	needNone   need = iota
	needOffers      // With a slot, it would offer its tasks to polls elsewhere.
	needPolls
)

func (l Load) need() need {
	switch {
	case l.Polled > 0:
		return needPolls
	case l.Ready > 0:
		return needOffers
	}
	return needNone
}

// patience is after how long a partition without slots calls again. That matters only after a failure: the root may have
// forgotten it, or the slots may be with an owner that is gone.
var patience = [...]time.Duration{needOffers: 5 * time.Second, needPolls: time.Second}

// Report is a partition's answer in step 1 of a round.
type Report struct {
	Ticket        uint64 // 0 if it has no use for slots
	Held          int    // its leases, and the slots that it keeps for waiting polls
	Ready, Polled int    // as in Load, less what it has slots for
	Served        bool   // It has leased a task since its last report.
}

// Grant gives a partition more slots.
type Grant struct {
	Ticket uint64
	Limit  int // of the queue
	Slots  int
	Reuse  bool // The slot of a lease that ends may be used again.
}

// Holder is a partition's side of the limit. Times are in nanoseconds of a monotonic clock.
type Holder struct {
	limit  int
	held   int // what the root counts for this partition
	spare  int // leases that may begin, unless reuse is set
	reuse  bool
	ticket uint64
	served bool
	active bool // It has had ready tasks.

	calling  bool
	calledAt int64
	told     need // what the root knows that it lacks
	keptFor  need // what the root believes the spare slots are good for
	returned bool // The root has been called to collect unused slots.
}

// NewHolder returns a holder without free slots. Another limit needs another holder.
func NewHolder(limit, leased int) *Holder { return &Holder{limit: limit, held: leased} }

// Alone returns the holder of a partition that has a limit to itself. It never calls for a round.
func Alone(limit int) *Holder { return &Holder{limit: limit, held: limit, reuse: true} }

// Limit returns the limit of the queue.
func (h *Holder) Limit() int { return h.limit }

// Free returns how many more tasks may be leased.
func (h *Holder) Free(leased int) int {
	if h.reuse {
		return max(h.held-leased, 0)
	}
	return h.spare
}

// Use counts a new lease. Free must have been above 0.
func (h *Holder) Use() { h.spare, h.served = h.spare-1, true }

// Collect gives up unused slots. ticket is a random number other than 0.
func (h *Holder) Collect(l Load, ticket uint64) Report {
	// A poll may be on its way back from the parent for these. If each round took them away, it would never get one.
	h.spare = min(h.Free(l.Leased), l.Polled)
	h.held, h.reuse, h.returned = l.Leased+h.spare, false, false
	// A partition that never had tasks gets no slots. It may be about to be removed, and the root would lose sight of them.
	if h.active = h.active || l.Ready > 0; h.active {
		h.ticket = ticket
	}
	lacks := Load{Ready: l.Ready - h.spare, Polled: l.Polled - h.spare}
	r := Report{Ticket: h.ticket, Held: h.held, Ready: lacks.Ready, Polled: lacks.Polled, Served: h.served}
	// New polls still need a call of their own, because only its end tells them that no slot is coming.
	h.told = min(lacks.need(), max(h.told, needOffers))
	h.keptFor, h.served = l.need(), false
	return r
}

// Take accepts a grant unless it is out of date.
func (h *Holder) Take(g Grant) bool {
	if h.ticket == 0 || g.Ticket != h.ticket || g.Limit != h.limit || g.Slots < 0 {
		return false
	}
	h.held, h.spare, h.reuse, h.ticket = h.held+g.Slots, h.spare+g.Slots, g.Reuse, 0
	if g.Slots > 0 {
		h.told = needNone
	}
	return true
}

// lacks returns what more slots would be good for.
func (h *Holder) lacks(l Load) need {
	// A partition that uses the whole limit has nothing to gain from a round.
	if h.Free(l.Leased) > 0 || l.Leased >= h.limit {
		return needNone
	}
	return l.need()
}

// unused reports whether the partition has slots that it cannot use and that others may be waiting for.
func (h *Holder) unused(l Load) bool {
	return !h.reuse && (l.Leased+h.spare < h.held || h.spare > 0 && l.need() < h.keptFor)
}

// Wake returns when Call will return true, or MaxInt64 if that takes an event.
func (h *Holder) Wake(l Load) int64 {
	switch lacks := h.lacks(l); {
	case h.calling:
	case lacks > h.told, h.unused(l) && !h.returned:
		return h.calledAt
	case lacks != needNone:
		return h.calledAt + int64(patience[lacks])
	}
	return math.MaxInt64
}

// Call reports whether to call for a round now. If so, Answered must follow, even if the call fails.
func (h *Holder) Call(now int64, l Load) bool {
	// Once its polls have left, the next one is news again. It may be unable to wait, and a slot may have just become free.
	h.told = min(h.told, h.lacks(l))
	if now < h.Wake(l) {
		return false
	}
	h.calling, h.calledAt, h.told, h.returned = true, now, h.lacks(l), h.unused(l)
	return true
}

// Answered ends a call.
func (h *Holder) Answered() { h.calling = false }

// Retry has a partition that lacks slots call again, because the root has changed.
func (h *Holder) Retry() { h.told = needNone }

// Expects reports whether ready tasks may get slots in a moment.
func (h *Holder) Expects(l Load) bool { return h.calling && h.lacks(l) != needNone }
