package rows

import (
	"cmp"
	"encoding/binary"
	"math"
	"time"
)

// TimeNote is the row of the space clock: the time of the partition's own clock, and what the clocks of its owner
// showed at that moment. All three are in nanoseconds since the unix epoch, more or less: the monotonic clock is the wall
// clock at the start of the process plus the monotonic time since, and the partition's clock continues from owner to
// owner. internal/matching/partition/time.go explains why a partition has a clock of its own.
type TimeNote struct{ Time, Wall, Monotonic int64 }

// Append appends the stored form of n.
func (n TimeNote) Append(b []byte) []byte {
	b = append(b, FormatV1)
	for _, t := range [...]int64{n.Time, n.Wall, n.Monotonic} {
		b = binary.BigEndian.AppendUint64(b, uint64(t))
	}
	return b
}

// readTime reads a partition's note. It is zero if there is none.
func readTime(v View, uid uint64) (n TimeNote, err error) {
	row, ok, err := v.Get(SpaceClock, binary.BigEndian.AppendUint64(nil, uid))
	// A missing row is no error: the partition has not saved its time yet.
	if err != nil || !ok {
		return n, err
	}
	r := Reader{Rest: row}
	if r.Byte() != FormatV1 {
		return n, Corrupt("partition's time")
	}
	n = TimeNote{int64(r.U64()), int64(r.U64()), int64(r.U64())}
	return n, r.end("partition's time")
}

// TimeAt estimates the time of a partition's own clock when the wall clock shows wall, from its rows alone.
func TimeAt(v View, uid uint64, wall int64) (int64, error) {
	// The next owner would continue the clock in the same way, except that it has a monotonic clock too.
	note, err := readTime(v, uid)
	return note.At(wall, wall), err
}

// ClockError is the largest difference, in nanoseconds, that is expected between the clocks of healthy nodes.
const ClockError = int64(5 * time.Second)

// At returns the partition's time, given that it has had no owner since the note was written and that the clocks of
// this process show wall and monotonic.
func (n TimeNote) At(wall, monotonic int64) int64 {
	// The clock of a new partition starts as the wall clock.
	if n == (TimeNote{}) {
		return wall
	}
	return n.Time + n.Passed(wall, monotonic)
}

// Passed returns how long the partition has had no owner, in nanoseconds.
func (n TimeNote) Passed(wall, monotonic int64) int64 {
	passed := int64(math.MaxInt64)
	// A monotonic clock differs from its wall clock if that was set while the process ran, and there is no telling which
	// of them is right. The shortest plausible time is safe: it can only make a lease or a pause end late.
	for _, now := range [...]int64{wall, monotonic} {
		for _, then := range [...]int64{n.Wall, n.Monotonic} {
			// Going backwards by more than the usual error means that one of the two clocks is wrong. Such a pair
			// is ignored: counted as zero, it would win over the pairs that say how long it really was.
			if d := now - then; d > -ClockError {
				passed = min(passed, max(d, 0))
			}
		}
	}
	if passed == math.MaxInt64 { // every pair was implausible, and the partition's clock must not go backwards
		return 0
	}
	return passed
}

// OwnTime separates the two kinds of times in the timer index. A task that was added with a run_at waits for a point in
// time, so its key has the time of the wall clock. A retry waits for a duration, so its key has the time of the
// partition's own clock plus OwnTime. That sets the top bit: as int64 these times are negative, and as keys they form a
// range of their own behind the others.
const OwnTime = math.MinInt64

// WallTime converts a time in the timer index to the wall clock, in unix nanoseconds. drift is how far the wall clock is
// ahead of the partition's.
func WallTime(at, drift int64) int64 {
	// The sign says which clock a time is on: OwnTime makes those of the partition's clock negative.
	if at < 0 {
		return at - OwnTime + drift
	}
	return at
}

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
