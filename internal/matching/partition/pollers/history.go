package pollers

import (
	"maps"
	"time"
)

const (
	// TTL is for how long after its last poll a worker counts as a poller.
	TTL = int64(5 * time.Minute)
	// goneTTL is how long the history remembers a worker after its last poll, as long as there is room.
	goneTTL = int64(time.Hour)
)

// History remembers which workers have polled.
type History struct {
	limit int
	by    map[string]*record // by identity
	lists []*kindList        // see kinds.go
	// left has the times of the last polls of workers whose polls were ended. They are only kept to be shown.
	left map[string]int64
	// lateAt is when a worker last turned out to be alive after it had lost a lease.
	lateAt int64
}

// Worker is what is known of a worker.
type Worker struct {
	Last      int64  // when a poll last began or ended
	Waiting   int    // polls
	Version   string // as in its last poll
	OnlyKinds bool   // likewise
	// LapsedAt is when a lease of it expired, or 0 if it has polled since. Lost counts those leases.
	LapsedAt int64
	Lost     int32
	// FinishedAt is when it last completed or failed an attempt.
	FinishedAt int64

	kinds   *kindList // what it has named last, at the time namedAt, or all kinds of its pools
	namedAt int64
}

type record struct {
	Worker
	pools    []namedList
	busyAt   int64 // see Busy
	leaving  bool  // its polls were ended, and one is still on its way back
	finishes finishes
	failures finishes // those of them that failed
}

// Init makes room for a number of workers.
func (h *History) Init(limit int) {
	h.limit = limit
	h.by = map[string]*record{}
}

// Len returns the number of workers that All yields.
func (h *History) Len() int { return len(h.by) }

// All yields the workers by their identities, in no particular order.
func (h *History) All(yield func(string, Worker) bool) {
	for identity, r := range h.by {
		if !yield(identity, r.Worker) {
			return
		}
	}
}

// Left yields the workers whose polls were ended. Only their last polls are known.
func (h *History) Left(yield func(string, Worker) bool) {
	for identity, last := range h.left {
		if !yield(identity, Worker{Last: last}) {
			return
		}
	}
}

// Get returns one of the workers that All yields.
func (h *History) Get(identity string) (_ Worker, ok bool) {
	if r := h.by[identity]; r != nil {
		return r.Worker, true
	}
	return Worker{}, false
}

// CameLate records that a worker has turned out to be alive after it had lost a lease.
func (h *History) CameLate(now int64) { h.lateAt = now }

// LateAt returns when that last happened.
func (h *History) LateAt() int64 { return h.lateAt }

// Poll is what a worker says of itself when it polls.
type Poll struct {
	Version   string
	Kinds     []string
	OnlyKinds bool
}

// Began records a poll. Ended must follow.
func (h *History) Began(identity string, p Poll, now int64) {
	r := h.by[identity]
	if r == nil {
		// Workers choose their identities, and some choose a new one for each process or poll. The history is only for
		// people, so it does without those that are too many.
		if len(h.by) >= h.limit {
			h.prune(now, TTL)
			if len(h.by) >= h.limit {
				return
			}
		}
		r = &record{finishes: finishes{since: now}, failures: finishes{since: now}}
		h.by[identity] = r
		delete(h.left, identity)
	}
	if r.LapsedAt != 0 {
		r.LapsedAt, h.lateAt = 0, now
	}
	r.Last, r.Lost, r.leaving = now, 0, false
	r.Waiting++
	r.Version = p.Version
	r.OnlyKinds = p.OnlyKinds
	if len(p.Kinds) > 0 {
		h.named(r, p.Kinds, now)
	}
}

// Lapsed records that a lease of a worker has expired.
func (h *History) Lapsed(identity string, now int64) {
	if r := h.by[identity]; r != nil {
		r.LapsedAt = now
		r.Lost++
	}
}

// Ended records the end of a poll.
func (h *History) Ended(identity string, now int64) {
	// The poller may have been left out when its poll began.
	if r := h.by[identity]; r != nil && r.Waiting > 0 {
		r.Last = now
		r.Waiting--
		if r.leaving {
			h.Leave(identity)
		}
	}
}

// Sweep forgets the workers that are long gone, and their lists of kinds.
func (h *History) Sweep(now int64) {
	h.prune(now, goneTTL)
	h.pruneKinds()
}

// prune forgets the workers that have been silent for longer than keep.
func (h *History) prune(now, keep int64) {
	maps.DeleteFunc(h.left, func(_ string, last int64) bool { return now-last > goneTTL })
	for id, r := range h.by {
		silent := now - max(r.Last, r.busyAt)
		switch {
		case r.Waiting > 0:
		case silent > keep:
			delete(h.by, id)
		case silent > TTL:
			// It is only kept to be shown, and must not count in forecasts and explanations.
			r.kinds, r.LapsedAt = nil, 0
		}
	}
}

// Leave stops counting on a worker whose polls were ended, as soon as the last of them is back.
func (h *History) Leave(identity string) {
	r := h.by[identity]
	if r == nil {
		return
	}
	r.leaving = true
	if r.Waiting > 0 {
		return
	}
	delete(h.by, identity)
	if h.left == nil || len(h.left) >= h.limit {
		h.left = map[string]int64{}
	}
	h.left[identity] = r.Last
}
