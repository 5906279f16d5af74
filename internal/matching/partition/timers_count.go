package partition

import (
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// How many scheduled tasks are due. Memory tells as long as the timer index there reaches beyond the present. When more
// tasks are due than fit, their rows are counted in the store, each once, and the marks of rows.TimerCounts are moved
// past them. That happens in rounds:
//
//  1. From the beginning of a round, all changes of the timer index are logged.
//  2. When the batches with earlier changes are durable, a read counts rows. It also says which batch it has seen last.
//  3. The changes of later batches are taken from the log.

// countEvery is the time between two counts that no Describe waits for, in nanoseconds.
const countEvery = int64(time.Second)

// dueCount is the state of these rounds. Its times are without rows.OwnTime.
type dueCount struct {
	// next has, for each clock, a time before which there is no row behind the mark.
	next [len(rows.Clocks)]int64
	// notBefore is when the next round may begin unasked, on the monotonic clock.
	notBefore int64
	// unstored is how many rows the marks have passed since a write was last made for their sake.
	unstored int64

	begun, reading bool
	void           bool   // a mark was reset during the round
	after          uint64 // the batch that must be durable before the read
	log            []timerChange
}

// timerChange is a row that was added to the timer index (n is 1) or deleted from it (n is -1).
type timerChange struct {
	timerKey
	attempt int32
	n       int32
	batch   uint64 // as the store numbers them; see rows.Meta.Batch
}

// countDue asks to move the marks towards the present.
type countDue struct {
	key   string // of the meta row
	marks [len(rows.Clocks)]rows.Mark
	now   [len(rows.Clocks)]int64
	limit int
}

// countedDue answers countDue. Its marks count only the rows that they have passed in this read.
type countedDue struct {
	batch uint64
	marks [len(rows.Clocks)]rows.Mark
	next  [len(rows.Clocks)]int64
	more  bool // the limit was reached
}

func (e countedDue) step(c *Partition) { c.gotCount(e) }

func (r countDue) Run(v rows.View, uid uint64) (_ Event, err error) {
	var out countedDue
	meta, _, err := v.Get(rows.SpaceMeta, []byte(r.key))
	if err != nil {
		return out, err
	}
	var ok bool
	if _, _, out.batch, ok = rows.MetaIdentity(meta); !ok {
		return out, rows.Corrupt("partition meta")
	}
	for i, m := range r.marks {
		m.Tasks, m.Retries = 0, 0
		if out.marks[i], out.next[i], err = m.Advance(v, uid, r.now[i], r.limit); err != nil {
			return out, err
		}
		out.more = out.more || out.next[i] <= r.now[i]&^rows.OwnTime
	}
	return out, nil
}

// countTimer records that the open batch adds a row to the timer index (n is 1) or deletes one (n is -1).
func (c *Partition) countTimer(at int64, seq uint64, attempt, n int32) {
	c.m.Counts.Scheduled += int64(n)
	c.m.Timers.Count(at, seq, attempt, int64(n))
	if i := rows.ClockOf(at); n > 0 && !c.m.Timers.Marks[i].Covers(at, seq) {
		c.due.next[i] = min(c.due.next[i], at&^rows.OwnTime)
	}
	if c.due.begun {
		// The open batch has a row now, so it is the next one to get a number.
		c.due.log = append(c.due.log, timerChange{timerKey{at, seq}, attempt, n, c.m.Batch + 1})
	}
}

// timerTimes returns the present as a time of each part of the timer index.
func (c *Partition) timerTimes() [len(rows.Clocks)]int64 {
	return [...]int64{c.timerNow(&c.delays), c.timerNow(&c.pauses)}
}

// manyTimers is the number of rows that a count without an owner can easily read by itself.
func (c *Partition) manyTimers() int64 { return int64(min(c.limits.TimerWindow, rows.TallyRows/2)) }

// resetMarksAhead starts counting anew on a clock that has been set back.
func (c *Partition) resetMarksAhead() {
	for i, now := range c.timerTimes() {
		if m := &c.m.Timers.Marks[i]; m.Ahead(now) {
			*m, c.due.next[i], c.due.void = rows.Mark{}, 0, c.due.begun
		}
	}
}

// countWake returns the time until the marks should be moved unasked, in nanoseconds, or rows.Never. That serves those
// who count by the rows alone, such as the metrics.
func (c *Partition) countWake() int64 {
	marks := &c.m.Timers.Marks
	if c.m.Counts.Scheduled-marks[0].Tasks-marks[1].Tasks <= c.manyTimers() || c.due.begun || c.closing {
		return rows.Never
	}
	w := int64(rows.Never)
	for i, now := range c.timerTimes() {
		if next := c.due.next[i]; next != rows.Never {
			w = min(w, max(next-now&^rows.OwnTime, c.due.notBefore-c.now))
		}
	}
	return w
}

// planCount begins a round if one is needed, and asks for its read.
func (c *Partition) planCount() {
	d := &c.due
	if !d.begun {
		c.resetMarksAhead()
		// A Describe may also be waiting for the first read of the timer index, after which memory mostly tells.
		asked := len(c.describes) > 0 && !c.delays.unread() && !c.pauses.unread()
		if !asked && c.countWake() > 0 {
			return
		}
		d.begun, d.after = true, c.batches
	}
	// The batch may have stayed empty, and then it never becomes durable.
	if !d.reading && (d.after <= c.durable || c.inFlight+len(c.pending) == 0) {
		d.reading = true
		c.reads = append(c.reads, countDue{key: c.key, marks: c.m.Timers.Marks, now: c.timerTimes(), limit: 4 * c.limits.TimerWindow})
	}
}

func (c *Partition) gotCount(r countedDue) {
	if !c.ended() {
		return
	}
	d := &c.due
	if !d.void {
		c.moveMarks(r)
	}
	d.begun, d.reading, d.void, d.log = false, false, false, nil
	if !r.more {
		d.notBefore = c.now + countEvery
	}
	c.describeWaiting()
}

// moveMarks brings what a read has counted up to date, and adds it to the marks.
func (c *Partition) moveMarks(r countedDue) {
	marks := &c.m.Timers.Marks
	for _, change := range c.due.log {
		switch i := rows.ClockOf(change.at); {
		case change.batch <= r.batch, marks[i].Covers(change.at, change.seq):
			// The read has seen it, or the old mark has counted it.
		case r.marks[i].Covers(change.at, change.seq):
			r.marks[i].Count(change.attempt, int64(change.n))
		case change.n > 0:
			r.next[i] = min(r.next[i], change.at&^rows.OwnTime)
		}
	}
	for i, to := range r.marks {
		c.due.unstored += to.Tasks
		marks[i] = rows.Mark{Time: to.Time, Seq: to.Seq, Tasks: marks[i].Tasks + to.Tasks, Retries: marks[i].Retries + to.Retries}
	}
	c.due.next = r.next
}

// storeMarks writes the meta row if the marks have moved far, since there may be no other write to carry them.
func (c *Partition) storeMarks() {
	if c.due.unstored > c.manyTimers()/2 && !c.closing {
		c.due.unstored = 0
		// A batch without a row is not written. Setting the alarm to what it is changes nothing.
		c.open().SetAlarm(c.m.UID, rows.Alarm{At: c.alarm.at, Partition: c.id})
	}
}

// dueTasks counts the scheduled tasks whose time has come. ok is false if the marks have to be moved first. They need
// only reach the times asked, or a partition in which tasks come due all the time would never answer.
func (c *Partition) dueTasks(asked [len(rows.Clocks)]int64) (due rows.Mark, ok bool) {
	c.resetMarksAhead()
	var inMemory [len(rows.Clocks)]bool
	for i, now := range c.timerTimes() {
		s := c.timersOf(rows.Clocks[i])
		if inMemory[i] = s.whole || s.horizonAt > now; !inMemory[i] {
			if c.due.next[i] <= min(asked[i], now)&^rows.OwnTime {
				return due, false
			}
			due.Tasks += c.m.Timers.Marks[i].Tasks
			due.Retries += c.m.Timers.Marks[i].Retries
			continue
		}
		// Some tasks may be due and still in the timer index, because there is no room for their bodies.
		for _, u := range s.heap {
			if !u.gone && u.at <= now {
				due.Count(u.Attempt, 1)
			}
		}
	}
	for _, u := range c.fetching {
		if inMemory[rows.ClockOf(u.at)] {
			due.Count(u.Attempt, 1)
		}
	}
	for _, t := range c.ready.due {
		if inMemory[rows.ClockOf(t.dueAt)] {
			due.Count(t.attempt, 1)
		}
	}
	return due, true
}
