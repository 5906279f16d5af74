package rows

import (
	"cmp"
	"encoding/binary"
	"math"
)

// Clocks are the beginnings of the two parts of the timer index; see OwnTime. Whatever there is for each clock is in
// this order.
var Clocks = [2]int64{0, OwnTime}

// ClockOf returns the index in Clocks for a time of the timer index.
func ClockOf(at int64) int { return int(uint64(at) >> 63) }

// TimerCounts is the part of the meta row that tells scheduled tasks apart: ready, delayed and retrying ones.
//
// A task becomes ready without a write, and millions may do so at once. Counting their rows for every question would
// cost too much. So the owner of the partition counts them once and moves a mark past them, and only the rows between
// the mark and the present have to be read.
type TimerCounts struct {
	// Unknown says that the row is of a version without these counts. They are all 0 then, until Load has made them.
	Unknown bool
	// Retries are the scheduled tasks that have had an attempt, whether their time has come or not.
	Retries int64
	Marks   [len(Clocks)]Mark
}

// Mark is a place in one part of the timer index, with the number of rows up to it. The zero value is the beginning.
type Mark struct {
	// Time and Seq are as in the key of a row, except that Time is without OwnTime.
	Time int64
	Seq  uint64
	// Tasks are the rows up to and including that key, and Retries those of them that have had an attempt.
	Tasks, Retries int64
}

// Covers reports whether a row of the mark's clock is among those that it counts.
func (m *Mark) Covers(at int64, seq uint64) bool {
	t := at &^ OwnTime
	return t < m.Time || t == m.Time && seq <= m.Seq
}

// Count adds n tasks with a number of past attempts. n may be negative.
func (m *Mark) Count(attempt int32, n int64) {
	if m.Tasks += n; attempt > 0 {
		m.Retries += n
	}
}

// Ahead reports whether the mark is in the future, as after a clock was set back. It says nothing about the present
// then. The usual difference between the clocks of nodes is not worth counting everything again.
func (m *Mark) Ahead(now int64) bool { return m.Time-ClockError > now&^OwnTime }

// Count records that n rows are added to the timer index, or deleted if n is negative.
func (t *TimerCounts) Count(at int64, seq uint64, attempt int32, n int64) {
	if attempt > 0 {
		t.Retries += n
	}
	if m := &t.Marks[ClockOf(at)]; m.Covers(at, seq) {
		m.Count(attempt, n)
	}
}

// plausible reports whether the counts can be those of so many scheduled tasks, of which so many have had an attempt.
func (t *TimerCounts) plausible(scheduled, retries int64) bool {
	a, b := &t.Marks[0], &t.Marks[1]
	return t.Retries == retries && min(a.Retries, b.Retries, a.Tasks-a.Retries, b.Tasks-b.Retries) >= 0 &&
		a.Tasks+b.Tasks <= scheduled && a.Retries+b.Retries <= retries
}

func (t *TimerCounts) append(b []byte) []byte {
	b = binary.AppendVarint(b, t.Retries)
	for _, m := range t.Marks {
		b = binary.AppendUvarint(binary.AppendVarint(b, m.Time), m.Seq)
		b = binary.AppendVarint(binary.AppendVarint(b, m.Tasks), m.Retries)
	}
	return b
}

func (t *TimerCounts) read(r *Reader) {
	t.Retries = r.varint()
	for i := range t.Marks {
		t.Marks[i] = Mark{r.varint(), r.uvarint(), r.varint(), r.varint()}
	}
}

// Advance moves a mark towards now, which is a time of the timer index and so names the clock, past at most limit rows.
// next is the time of the first row behind the new mark, without OwnTime, or Never. If that is not after now, the limit
// was reached.
func (m Mark) Advance(v View, uid uint64, now int64, limit int) (to Mark, next int64, err error) {
	clock, now := now&OwnTime, now&^OwnTime
	// With another byte, the first key is the one behind the mark.
	from, end := append(AppendTimerKey(nil, uid, clock|m.Time, m.Seq), 0), UIDEnd(uid)
	if clock == 0 {
		end = AppendTimerKey(nil, uid, OwnTime, 0)
	}
	next = Never
	var bad error
	err = v.Scan(SpaceTimers, from, end, false, func(key, value []byte) bool {
		// The last error follows the attempts, and decoding it would cost an allocation for each row.
		k, r := Reader{Rest: key}, Reader{Rest: value}
		_, at, seq := k.U64(), int64(k.U64())&^OwnTime, k.U64()
		_, _, attempt := r.Byte(), r.Byte(), int32(r.uvarint())
		if k.Bad || r.Bad {
			bad = Corrupt("timer")
			return false
		}
		if at > now || limit == 0 {
			next = at
			return false
		}
		limit--
		m.Time, m.Seq = at, seq
		m.Count(attempt, 1)
		return true
	})
	// Going on to the present spares later scans the tombstones of the tasks that have left.
	if next > now && now >= m.Time {
		m.Time, m.Seq = now, math.MaxUint64
	}
	return m, next, cmp.Or(err, bad)
}

// countRetries makes the counts that a meta row of an older version lacks. It reads all timers of the partition's own
// clock, where the retries are, but only once in the life of a partition.
func countRetries(v View, uid uint64) (TimerCounts, error) {
	all, _, err := Mark{}.Advance(v, uid, OwnTime|(Never-1), math.MaxInt)
	return TimerCounts{Retries: all.Retries}, err
}
