package switchyard

import "time"

// turns decides which of a worker's queues is polled for its free handlers.
//
// A queue that had tasks lately is busy. It is polled when its turn comes, without waiting, and the poll reserves
// handlers. A queue that had none is idle. It has a long poll for a single task, which reserves nothing.
type turns struct {
	lanes  []*lane
	strict bool
	// clock is the virtual time of start-time fair queuing, in tasks per weight.
	clock float64
}

// lane is the state of one queue.
type lane struct {
	rank   int
	weight float64
	// next is the virtual time of its next turn.
	next float64
	idle bool
	// want is the most that it asks for, because its last poll brought less than that. 0 means that it has a backlog.
	want int
	// asked is what its poll has asked for since start; lapsed says that this is no longer reserved.
	asked  int
	start  time.Time
	lapsed bool
	// orders tells its poller how many tasks to ask for. It is closed when the worker stops.
	orders chan int
}

// reservationLasts keeps a queue whose node does not answer from holding handlers.
const reservationLasts = time.Second

func newTurns(queues []WorkerQueue, strict bool) *turns {
	t := &turns{strict: strict}
	for i, q := range queues {
		t.lanes = append(t.lanes, &lane{rank: i, weight: float64(max(q.Weight, 1)), orders: make(chan int, 1)})
	}
	return t
}

// pick gives the next queue a part of the room. It returns nil if none is to be polled now.
func (t *turns) pick(room int, now time.Time) *lane {
	var first *lane
	var weights float64
	for _, l := range t.lanes {
		if l.idle || l.lapsed {
			continue
		}
		weights += l.weight
		// A queue with a backlog is not overtaken while its poll is under way.
		if (l.asked == 0 || l.want == 0) && (first == nil || !t.strict && l.next < first.next) {
			first = l
		}
	}
	if first == nil || first.asked > 0 {
		return nil
	}
	if !t.strict {
		room = max(1, int(float64(room)*first.weight/weights))
	}
	if first.want > 0 {
		room = min(room, first.want)
	}
	t.clock = max(t.clock, first.next)
	first.asked, first.start, first.next = room, now, t.clock+float64(room)/first.weight
	return first
}

// polled takes the number of tasks that a poll has brought, and returns what it had reserved.
func (t *turns) polled(l *lane, got int) (reserved int) {
	if !l.lapsed {
		reserved = l.asked
	}
	// An idle queue has saved up nothing, and its task counts.
	l.next = max(l.next, t.clock) + float64(got-l.asked)/l.weight
	if l.want = 0; got < l.asked {
		l.want = 2 * got
	}
	l.idle, l.asked, l.lapsed = got == 0, 0, false
	return reserved
}

// lapse ends the reservations of polls that take too long, and returns their sum.
func (t *turns) lapse(now time.Time) (reserved int) {
	for _, l := range t.lanes {
		if l.asked > 0 && !l.lapsed && now.Sub(l.start) > reservationLasts {
			l.lapsed = true
			reserved += l.asked
		}
	}
	return reserved
}
