package polling

import "time"

// Turns decides which of a worker's queues is polled for its free handlers.
//
// A queue that had tasks lately is busy. It is polled when its turn comes, without waiting, and the poll reserves
// handlers. A queue that had none is idle. It has a long poll for a single task, which reserves nothing.
type Turns struct {
	Subscriptions []*Subscription
	Strict        bool
	// clock is the virtual time of start-time fair queuing, in tasks per weight.
	clock float64
}

// Subscription is the state of one queue.
type Subscription struct {
	Rank   int
	weight float64
	// next is the virtual time of its next turn.
	next float64
	Idle bool
	// want is the most that it asks for, because its last poll brought less than that. 0 means that it has a backlog.
	want int
	// Asked is what its poll has asked for since start; expired says that this is no longer reserved.
	Asked   int
	start   time.Time
	expired bool
	// Orders tells its poller how many tasks to ask for. It is closed when the worker stops.
	Orders chan int
}

// reservationLasts keeps a queue whose node does not answer from holding handlers.
const reservationLasts = time.Second

// NewTurns returns a subscription for each weight, where 0 counts as 1. With strict, their order decides instead.
func NewTurns(weights []int, strict bool) *Turns {
	t := &Turns{Strict: strict}
	for i, weight := range weights {
		t.Subscriptions = append(t.Subscriptions, &Subscription{Rank: i, weight: float64(max(weight, 1)), Orders: make(chan int, 1)})
	}
	return t
}

// Pick gives the next queue a part of the room. It returns nil if none is to be polled now.
func (t *Turns) Pick(room int, now time.Time) *Subscription {
	var first *Subscription
	var weights float64
	for _, l := range t.Subscriptions {
		if l.Idle || l.expired {
			continue
		}
		weights += l.weight
		// A queue with a backlog is not overtaken while its poll is under way.
		if (l.Asked == 0 || l.want == 0) && (first == nil || (!t.Strict && l.next < first.next)) {
			first = l
		}
	}
	if first == nil || first.Asked > 0 {
		return nil
	}
	if !t.Strict {
		room = max(1, int(float64(room)*first.weight/weights))
	}
	if first.want > 0 {
		room = min(room, first.want)
	}
	t.clock = max(t.clock, first.next)
	first.Asked = room
	first.start = now
	first.next = t.clock + float64(room)/first.weight
	return first
}

// Polled takes the number of tasks that a poll has brought, and returns what it had reserved.
func (t *Turns) Polled(l *Subscription, got int) (reserved int) {
	if !l.expired {
		reserved = l.Asked
	}
	// An idle queue has saved up nothing, and its task counts.
	l.next = max(l.next, t.clock) + float64(got-l.Asked)/l.weight
	l.want = 0
	if got < l.Asked {
		l.want = 2 * got
	}
	l.Idle = got == 0
	l.Asked = 0
	l.expired = false
	return reserved
}

// Expire ends the reservations of polls that take too long, and returns their sum.
func (t *Turns) Expire(now time.Time) (reserved int) {
	for _, l := range t.Subscriptions {
		if l.Asked > 0 && !l.expired && now.Sub(l.start) > reservationLasts {
			l.expired = true
			reserved += l.Asked
		}
	}
	return reserved
}
