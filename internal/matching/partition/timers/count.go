package timers

import (
	"iter"
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/partition/turn"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// How many scheduled tasks are due. Memory tells as long as the timer index there reaches beyond the present. When more
// tasks are due than fit, their rows are counted in the store, each once, and the marks of rows.TimerCounts are moved
// past them. That happens in rounds:
//
//  1. From the beginning of a round, all changes of the timer index are logged.
//  2. When the batches with earlier changes are durable, a read counts rows. It also says which batch it has seen last.
//  3. The changes of later batches are taken from the log.

// countEvery is the time between two counts that nobody waits for, in nanoseconds.
const countEvery = int64(time.Second)

// count is the state of these rounds. Its times are without rows.OwnTime.
type count struct {
	// next has, for each clock, a time before which there is no row behind the mark.
	next [len(rows.Clocks)]int64
	// notBefore is when the next round may begin unasked, on the monotonic clock.
	notBefore int64
	// unstored is how many rows the marks have passed since a write was last made for their sake.
	unstored int64

	begun, reading bool
	void           bool   // a mark was reset during the round
	after          uint64 // the batch that must be durable before the read
	log            []change
}

// change is a row that was added to the timer index (n is 1) or deleted from it (n is -1).
type change struct {
	key
	attempt int32
	n       int32
	batch   uint64 // as the store numbers them; see rows.Meta.Batch
}

// Count asks to move the marks towards the present.
type Count struct {
	metaKey string
	marks   [len(rows.Clocks)]rows.Mark
	now     Times
	limit   int
}

// Counts answers Count.
type Counts struct {
	batch uint64
	marks [len(rows.Clocks)]rows.Mark // they count only the rows that they have passed in this read
	next  [len(rows.Clocks)]int64
	more  bool // the limit was reached
}

// Run counts the rows.
func (r Count) Run(v rows.View, uid uint64) (out Counts, err error) {
	meta, _, err := v.Get(rows.SpaceMeta, []byte(r.metaKey))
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

// countChange records that the open batch adds a row to the timer index (n is 1) or deletes one (n is -1).
func (t *Table) countChange(k key, attempt, n int32) {
	t.meta.Counts.Scheduled += int64(n)
	t.meta.Timers.Count(k.at, k.seq, attempt, int64(n))
	if i := rows.ClockOf(k.at); n > 0 && !t.meta.Timers.Marks[i].Covers(k.at, k.seq) {
		t.count.next[i] = min(t.count.next[i], k.at&^rows.OwnTime)
	}
	if t.count.begun {
		// The open batch has a row now, so it is the next one to get a number.
		t.count.log = append(t.count.log, change{k, attempt, n, t.meta.Batch + 1})
	}
}

// many is the number of rows that a count without an owner can easily read by itself.
func (t *Table) many() int64 { return int64(min(t.window, rows.TallyRows/2)) }

// resetMarksAhead starts counting anew on a clock that has been set back.
func (t *Table) resetMarksAhead(now Times) {
	for i := range now {
		if m := &t.meta.Timers.Marks[i]; m.Ahead(now[i]) {
			*m = rows.Mark{}
			t.count.next[i] = 0
			t.count.void = t.count.begun
		}
	}
}

// CountWake returns the time until the marks should be moved unasked, in nanoseconds, or rows.Never. That serves those
// who count by the rows alone, such as the metrics.
func (t *Table) CountWake(times Times, now turn.State) int64 {
	marks := &t.meta.Timers.Marks
	if t.meta.Counts.Scheduled-marks[Delays].Tasks-marks[Pauses].Tasks <= t.many() || t.count.begun || now.Closing {
		return rows.Never
	}
	w := int64(rows.Never)
	for i, next := range t.count.next {
		if next != rows.Never {
			w = min(w, max(next-times[i]&^rows.OwnTime, t.count.notBefore-now.Now))
		}
	}
	return w
}

// PlanCount begins a round if one is needed, and returns its read when it is time for that. asked says that someone waits for Due.
func (t *Table) PlanCount(metaKey string, times Times, now turn.State, asked bool) (_ Count, ok bool) {
	c := &t.count
	if !c.begun {
		t.resetMarksAhead(times)
		// After the first read of the timer index, memory mostly tells.
		if (!asked || t.Unread()) && t.CountWake(times, now) > 0 {
			return Count{}, false
		}
		c.begun = true
		c.after = now.Newest
	}
	if c.reading || !now.Readable(c.after) {
		return Count{}, false
	}
	c.reading = true
	return Count{metaKey: metaKey, marks: t.meta.Timers.Marks, now: times, limit: 4 * t.window}, true
}

// Counted takes the result of a Count, which ends its round.
func (t *Table) Counted(r Counts, now turn.State) {
	c := &t.count
	if !c.void {
		t.moveMarks(r)
	}
	*c = count{next: c.next, notBefore: c.notBefore, unstored: c.unstored}
	if !r.more {
		c.notBefore = now.Now + countEvery
	}
}

// moveMarks brings what a read has counted up to date, and adds it to the marks.
func (t *Table) moveMarks(r Counts) {
	marks := &t.meta.Timers.Marks
	for _, change := range t.count.log {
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
		t.count.unstored += to.Tasks
		marks[i] = rows.Mark{Time: to.Time, Seq: to.Seq, Tasks: marks[i].Tasks + to.Tasks, Retries: marks[i].Retries + to.Retries}
	}
	t.count.next = r.next
}

// TakeMovedMarks reports whether the marks have moved so far that the meta row is worth a write of its own, which the caller must make.
func (t *Table) TakeMovedMarks() bool {
	if t.count.unstored <= t.many()/2 {
		return false
	}
	t.count.unstored = 0
	return true
}

// Due counts the scheduled tasks whose time has come. ready yields the times and attempts of those that the partition has made ready.
// ok is false if the marks have to be moved first. They need only reach the times asked, or a partition in which tasks come due
// all the time would never answer.
func (t *Table) Due(now, asked Times, ready iter.Seq2[int64, int32]) (due rows.Mark, ok bool) {
	t.resetMarksAhead(now)
	var inMemory [len(rows.Clocks)]bool
	for i := range t.indexes {
		s := &t.indexes[i]
		inMemory[i] = s.whole || s.horizonAt > now[i]
		if !inMemory[i] {
			if t.count.next[i] <= min(asked[i], now[i])&^rows.OwnTime {
				return due, false
			}
			due.Tasks += t.meta.Timers.Marks[i].Tasks
			due.Retries += t.meta.Timers.Marks[i].Retries
			continue
		}
		// Some tasks may be due and still in the timer index, because there is no room for their bodies.
		for _, u := range s.heap {
			if !u.gone && u.At <= now[i] {
				due.Count(u.Attempt, 1)
			}
		}
	}
	for _, u := range t.fetching {
		if inMemory[rows.ClockOf(u.At)] {
			due.Count(u.Attempt, 1)
		}
	}
	for at, attempt := range ready {
		if inMemory[rows.ClockOf(at)] {
			due.Count(attempt, 1)
		}
	}
	return due, true
}
