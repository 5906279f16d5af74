package rows

import (
	"cmp"
	"encoding/binary"
)

// Tally says how many tasks a partition has, as far as its rows tell, whether it has an owner or not.
type Tally struct {
	// Ready includes scheduled tasks whose time has come. Tasks that have outlived their time to live are in none of the
	// numbers.
	Ready, Delayed, Leased, Dead, Held int64
	// Oldest is when the task that has been ready for longest became ready, in unix nanoseconds, or 0 if none is ready.
	Oldest int64
	// NeedsOwner says that the partition has leases and seems to have no owner. They do not expire until it has one.
	NeedsOwner bool
	// Overdue says that a time to live has ended and no owner has dealt with it yet. Until one does, Ready is an
	// estimate, because only the tasks at the ends of the backlog are read.
	Overdue bool
	// Cost is about how many rows a scan could have read with the same effort.
	Cost int
}

// A partition may have millions of tasks. So the numbers come from its meta row, which counts tasks by the rows that
// they have. Only what time alone has changed since is looked up, and only so much of it:
const (
	// tallyRows is how many rows of the timer index are read. To people, more than that is simply "many".
	tallyRows = 10_000
	// tallyBodies and tallyBytes bound the tasks that are read to find the oldest one, and those that have outlived
	// their time to live.
	tallyBodies = 1000
	tallyBytes  = 1 << 20
	// tallyHeads is how many ready tasks are compared by age. The first one of the backlog is the oldest unless there
	// are fairness keys. Then it is the first one of its key, and these are at the front.
	tallyHeads = 10
	// seekCost is the cost of finding a row.
	seekCost = 5
)

// TallyTasks counts the tasks of a partition. m is its meta row in the same view, and wall the wall clock in unix
// nanoseconds.
func TallyTasks(v View, m *Meta, wall int64) (Tally, error) {
	c := m.Counts
	t := tally{Tally: Tally{Ready: c.Fresh, Delayed: c.Scheduled, Leased: c.Leased, Dead: c.Dead, Held: c.Held}, v: v, m: m, wall: wall}
	var err error
	if c.Leased+c.Scheduled > 0 {
		var note TimeNote
		note, err = readTime(v, m.UID)
		// The next owner would continue the partition's clock in the same way, except that the wall clock also stands
		// in for the monotonic one.
		t.drift = wall - note.At(wall, wall)
		// While there are leases, an owner writes notes more often than this.
		t.NeedsOwner = c.Leased > 0 && note.Passed(wall, wall) > ClockError
		t.Cost += seekCost
	}
	if err == nil && c.Fresh+c.Scheduled+c.Held > 0 {
		var at int64
		at, err = firstExpiry(v, m.UID)
		t.Overdue = at <= wall
		t.Cost += seekCost
	}
	if err == nil && c.Scheduled > 0 {
		err = t.schedule()
	}
	for priority := uint8(1); priority <= MaxPriority && err == nil; priority++ {
		if m.Priorities[priority].Fresh > 0 {
			err = t.fresh(priority)
		}
	}
	return t.Tally, err
}

type tally struct {
	Tally
	v     View
	m     *Meta
	wall  int64
	drift int64 // how far the wall clock is ahead of the partition's
}

// since takes the time at which a task became ready.
func (t *tally) since(at int64) {
	if t.Oldest == 0 || at < t.Oldest {
		t.Oldest = at
	}
}

// schedule turns tasks whose time has come into ready ones.
func (t *tally) schedule() error {
	// The timer index has one range of keys for each of the two clocks; see OwnTime.
	for _, r := range [...]struct{ from, now int64 }{{0, t.wall}, {OwnTime, t.wall - t.drift + OwnTime}} {
		from, to := AppendTimerKey(nil, t.m.UID, r.from, 0), AppendTimerKey(nil, t.m.UID, r.now+1, 0)
		var first int64
		due := 0
		err := t.v.Scan(SpaceTimers, from, to, false, func(key, _ []byte) bool {
			if due++; due == 1 {
				first = WallTime(scheduledAt(key), t.drift)
			}
			return due < tallyRows
		})
		if err != nil {
			return err
		}
		t.Cost += seekCost + due
		t.Ready, t.Delayed = t.Ready+int64(due), t.Delayed-int64(due)
		if due == 0 {
			continue
		}
		// The time to live ends with the first lease, so a task that waits for a retry has none.
		if r.from == OwnTime {
			t.since(first)
			continue
		}
		if err := t.ready(int64(due), func(reverse bool, fn func([]byte, int64) bool) error { return t.eachDue(from, to, reverse, fn) }); err != nil {
			return err
		}
	}
	return nil
}

func scheduledAt(key []byte) int64 { return int64(binary.BigEndian.Uint64(key[8:])) }

// eachDue calls fn with the bodies of scheduled tasks and when they became ready.
func (t *tally) eachDue(from, to []byte, reverse bool, fn func(body []byte, at int64) bool) error {
	var bad error
	err := t.v.Scan(SpaceTimers, from, to, reverse, func(key, value []byte) bool {
		var s Scheduled
		if bad = s.Decode(value); bad != nil {
			return false
		}
		// Bodies are not stored in timer order, so each one costs a seek.
		t.Cost += seekCost
		body, ok, err := t.v.Get(s.Loc.Space(), s.Loc.AppendBodyKey(nil, t.m.UID, LastSeq(key)))
		if err == nil && !ok {
			err = Corrupt("scheduled task without a body")
		}
		if err == nil {
			// fn reads single fields without bounds checks, which is safe only after BodyID has accepted the body.
			_, err = BodyID(body)
		}
		bad = err
		return bad == nil && fn(body, scheduledAt(key))
	})
	return cmp.Or(err, bad)
}

// fresh looks at the backlog of a priority.
func (t *tally) fresh(priority uint8) error {
	p := &t.m.Priorities[priority]
	return t.ready(p.Fresh, func(reverse bool, fn func([]byte, int64) bool) error {
		var bad error
		skipped := 0
		err := scanPriority(t.v, t.m.UID, Position{Priority: priority, Pass: max(p.Low, 1)}, reverse, func(p Position, body []byte) bool {
			// During its first lease, a task stays in the backlog.
			if t.m.Counts.Leased > 0 {
				var leased bool
				if _, leased, bad = t.v.Get(SpaceLeases, appendSeqKey(nil, t.m.UID, p.Seq)); bad != nil {
					return false
				}
				t.Cost += seekCost
				if leased {
					skipped++
					return skipped < tallyBodies
				}
			}
			return fn(body, BodyAddedAt(body))
		})
		return cmp.Or(err, bad)
	})
}

// ready finds the oldest of n tasks that have been counted as ready, and takes those out that have outlived their time
// to live. each calls a function with their bodies and when they became ready, roughly in that order or backwards,
// until the function returns false.
func (t *tally) ready(n int64, each func(reverse bool, fn func(body []byte, at int64) bool) error) error {
	var live, over, last int64
	bytes := 0
	look := func(body []byte, at int64) bool {
		t.Cost++
		bytes += len(body)
		if x := BodyExpiresAt(body); x != 0 && x <= t.wall {
			over, last = over+1, at
		} else {
			live++
			t.since(at)
		}
		return live < tallyHeads && live+over < tallyBodies && bytes < tallyBytes
	}
	t.Cost += seekCost
	err := each(false, look)
	if first := over; err == nil && live == 0 && first < n {
		after := last
		err = each(true, func(body []byte, at int64) bool { look(body, at); return false })
		// The tasks of a queue mostly have the same time to live. If it is over for the first ones and for the last one,
		// it is for those between them, too.
		if live == 0 {
			over = n
		} else if first > 0 {
			t.since(after) // the oldest one that can still go is somewhere between them
		}
	}
	t.Ready -= over
	return err
}
