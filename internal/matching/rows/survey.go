package rows

import (
	"cmp"
	"encoding/binary"
	"math"

	"github.com/switchyard-dev/switchyard/internal/shard/keyspace"
)

// Bounded reads that summarise a partition for forecasts and metrics. None of them needs its owner.

// ScanPriority calls fn with the tasks of the backlog from begin to the end of its priority, or in reverse from that end
// back to begin, until fn returns false. Tasks in their first lease are among them. body is valid during fn.
func ScanPriority(v View, uid uint64, begin Position, reverse bool, fn func(p Position, body []byte) bool) error {
	return scanPriority(v, uid, begin, reverse, fn)
}

// ScanTimerKeys calls fn with the scheduled tasks of one clock, the earliest first, until it returns false. clock is 0 or
// OwnTime.
func ScanTimerKeys(v View, uid uint64, clock int64, fn func(at int64, seq uint64) bool) error {
	from, to := AppendTimerKey(nil, uid, clock, 0), UIDEnd(uid)
	if clock == 0 {
		to = AppendTimerKey(nil, uid, OwnTime, 0)
	}
	var bad error
	err := v.Scan(SpaceTimers, from, to, false, func(key, _ []byte) bool {
		r := Reader{Rest: key}
		_, at, seq := r.U64(), r.U64(), r.U64()
		bad = r.end("key of a timer")
		return bad == nil && fn(int64(at), seq)
	})
	return cmp.Or(err, bad)
}

// ScanKeyRows calls fn with the keys of a partition until it returns false. Its arguments are valid during the call.
func ScanKeyRows(v View, uid uint64, fn func(name []byte, row *KeyRow) bool) error {
	var bad error
	var row KeyRow
	err := v.Scan(SpaceKeys, appendKeyKey(nil, uid, ""), UIDEnd(uid), false, func(key, value []byte) bool {
		bad = row.decode(value)
		return bad == nil && fn(key[8:], &row)
	})
	return cmp.Or(err, bad)
}

// GetKeyRow reads the row of a key. It is empty if the key has no tasks.
func GetKeyRow(v View, uid uint64, key string) (row KeyRow, err error) {
	value, ok, err := v.Get(SpaceKeys, appendKeyKey(nil, uid, key))
	if ok && err == nil {
		err = row.decode(value)
	}
	return row, err
}

// ScanLine calls fn with the tasks in the line of a key from one place up to another, until it returns false.
func ScanLine(v View, uid uint64, key string, from, to Position, fn func(seq uint64) bool) error {
	if !from.Before(to) {
		return nil
	}
	return v.Scan(SpaceLines, appendLineKey(nil, uid, key, from), appendLineKey(nil, uid, key, to), false, func(key, _ []byte) bool {
		return fn(LastSeq(key))
	})
}

// GetGates returns what a task waits for without reading its body: a time of the timer index or 0, and why it is held.
func GetGates(v View, uid, seq uint64) (at int64, reasons HoldReasons, err error) {
	key := appendSeqKey(nil, uid, seq)
	value, ok, err := v.Get(SpaceHeld, key)
	if err == nil && ok {
		var h Held
		err = h.decode(value)
		return h.At, h.Reasons, err
	}
	if err == nil {
		value, ok, err = v.Get(SpaceWhen, key)
	}
	if err != nil || !ok {
		return 0, 0, err
	}
	if len(value) != 8 {
		return 0, 0, Corrupt("time of a timer")
	}
	return int64(binary.BigEndian.Uint64(value)), 0, nil
}

// ScanHeldRows calls fn with the held tasks in the order in which they were added, until it returns false.
func ScanHeldRows(v View, uid uint64, fn func(seq uint64, reasons HoldReasons) bool) error {
	var bad error
	err := v.Scan(SpaceHeld, appendSeqKey(nil, uid, 0), UIDEnd(uid), false, func(key, value []byte) bool {
		var h Held
		bad = h.decode(value)
		return bad == nil && fn(LastSeq(key), h.Reasons)
	})
	return cmp.Or(err, bad)
}

// Tally says how many tasks a partition has, as far as its rows tell, whether it has an owner or not.
type Tally struct {
	// Ready includes scheduled tasks whose time has come. Tasks that have outlived their time to live are in none of the
	// numbers.
	Ready, Delayed, Retrying, Leased, Dead, Held int64
	Dependents                                   int64 // as in Meta
	// Oldest is when the longest-waiting ready task became ready, in unix nanoseconds, or 0 if none is ready.
	Oldest int64
	// NeedsOwner says that the partition has leases and seems to have no owner. They do not expire until it has one.
	NeedsOwner bool
	// Overdue says that the numbers are estimates until an owner has caught up with the time. Either a time to live has
	// ended, and only the tasks at the ends of the backlog are read. Or more tasks have come due than can be counted here.
	Overdue bool
	// Until is when the numbers may change without a write, in unix nanoseconds, or Never.
	Until int64
	// Cost is the effort spent, in units of one scanned row.
	Cost int
}

// A partition may have millions of tasks. So the numbers come from its meta row, which counts tasks by the rows that
// they have. Only changes caused by the passing of time are looked up, within these limits:
const (
	// TallyRows is how many rows of the timer index are read in one scan.
	TallyRows = 10_000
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
	t := tally{Tally: Tally{Ready: c.Fresh, Leased: c.Leased, Dead: c.Dead, Held: c.Held, Dependents: m.Dependents(), Until: Never}, v: v, m: m, wall: wall}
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
		t.Overdue, t.Until = at <= wall, at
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
	// Leases can lose their owner at any time.
	if c.Leased > 0 || t.Overdue {
		t.Until = wall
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

// since records when a task became ready.
func (t *tally) since(at int64) {
	if t.Oldest == 0 || at < t.Oldest {
		t.Oldest = at
	}
}

// schedule counts the scheduled tasks as ready, delayed or retrying.
func (t *tally) schedule() error {
	now := [...]int64{t.wall, t.wall - t.drift + OwnTime}
	var due [len(Clocks)]Mark
	complete := !t.m.Timers.Unknown
	for i, from := range t.m.Timers.Marks {
		if from.Ahead(now[i]) {
			from = Mark{}
		}
		to, next, err := t.advance(from, now[i])
		if err != nil {
			return err
		}
		if next != Never {
			t.Until = min(t.Until, t.wall+min(next-now[i]&^OwnTime, Never-t.wall))
		}
		due[i], complete = to, complete && next > now[i]&^OwnTime
	}
	waiting := Mark{Tasks: t.m.Counts.Scheduled - due[0].Tasks - due[1].Tasks, Retries: max(t.m.Timers.Retries-due[0].Retries-due[1].Retries, 0)}
	if !complete {
		// When many tasks have come due at once, there are often few that have not.
		later, all, err := t.notDue(now)
		if err != nil {
			return err
		}
		if t.Overdue = t.Overdue || !all; all {
			// It is not known on which clock the others are. That matters only for the estimate of expired tasks.
			most := &due[0]
			if due[1].Tasks > most.Tasks {
				most = &due[1]
			}
			most.Tasks += waiting.Tasks - later.Tasks
			waiting = later
		}
	}
	t.Retrying = min(waiting.Retries, waiting.Tasks)
	t.Ready, t.Delayed = t.Ready+due[0].Tasks+due[1].Tasks, waiting.Tasks-t.Retrying
	if due[1].Tasks > 0 {
		// The time to live ends with the first lease, so a task that waits for a retry has none.
		t.Cost += seekCost
		err := ScanTimerKeys(t.v, t.m.UID, OwnTime, func(at int64, _ uint64) bool {
			t.since(WallTime(at, t.drift))
			return false
		})
		if err != nil {
			return err
		}
	}
	if due[0].Tasks == 0 {
		return nil
	}
	from, to := AppendTimerKey(nil, t.m.UID, 0, 0), AppendTimerKey(nil, t.m.UID, max(t.wall, due[0].Time)+1, 0)
	return t.ready(due[0].Tasks, func(reverse bool, fn func([]byte, int64) bool) error { return t.eachDue(from, to, reverse, fn) })
}

func (t *tally) advance(from Mark, now int64) (to Mark, next int64, err error) {
	to, next, err = from.Advance(t.v, t.m.UID, now, TallyRows)
	t.Cost += seekCost + int(to.Tasks-from.Tasks)
	return to, next, err
}

// notDue counts the scheduled tasks whose time has not come. all is false if they are too many.
func (t *tally) notDue(now [len(Clocks)]int64) (sum Mark, all bool, err error) {
	for i, clock := range Clocks {
		sum.Time, sum.Seq = now[i]&^OwnTime, math.MaxUint64
		var next int64
		if sum, next, err = t.advance(sum, clock|(Never-1)); err != nil || next != Never {
			return sum, false, err
		}
	}
	return sum, true, nil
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
			t.since(after) // the oldest unexpired one is somewhere between them
		}
	}
	t.Ready -= over
	return err
}

// HeldSince returns when the longest wait for a key began, in unix nanoseconds, or 0 if no task waits for one.
// m is the meta row in the same view, wall the wall clock, and cost is like Tally.Cost.
//
// It reads a bounded number of rows, so the result can be too late if the first thousand held tasks all depend on other
// tasks or have come due.
func HeldSince(v View, m *Meta, wall int64) (since int64, cost int, err error) {
	if m.Counts.Held == 0 {
		return 0, 0, nil
	}
	note, err := readTime(v, m.UID)
	if err != nil {
		return 0, 0, err
	}
	t := tally{Tally: Tally{Cost: seekCost}, v: v, m: m, wall: wall, drift: wall - note.At(wall, wall)}
	// The lines have the front of each key, which dependents cannot hide. Without lines, no task waits for a key.
	keyed, err := t.held(SpaceLines, tallyHeads)
	if keyed && err == nil {
		_, err = t.held(SpaceHeld, tallyBodies)
	}
	return t.Oldest, t.Cost, err
}

// held examines the tasks in the first limit rows of a space, and reports whether it has any.
func (t *tally) held(space keyspace.Space, limit int) (found bool, err error) {
	var bad error
	t.Cost += seekCost
	err = t.v.Scan(space, binary.BigEndian.AppendUint64(nil, t.m.UID), UIDEnd(t.m.UID), false, func(key, row []byte) bool {
		found, limit, t.Cost = true, limit-1, t.Cost+1
		task, held := StoredTask{Seq: LastSeq(key), Loc: deferred}, true
		if space == SpaceLines {
			t.Cost += seekCost
			row, held, bad = t.v.Get(SpaceHeld, appendSeqKey(nil, t.m.UID, task.Seq))
		}
		if held && bad == nil {
			bad = task.Held.decode(row)
		}
		switch {
		case bad != nil || task.Held.Reasons != HeldByKey:
		case task.Held.At != 0:
			// Delays and backoffs do not count.
			t.since(WallTime(task.Held.At, t.drift))
		default:
			t.Cost += seekCost
			if _, bad = task.readBody(t.v, t.m.UID); bad == nil {
				t.since(task.AddedAt)
			}
			// It has waited since it was added, so no later task has waited longer.
			return false
		}
		return bad == nil && limit > 0
	})
	return found, cmp.Or(err, bad)
}
