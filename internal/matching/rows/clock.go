package rows

import (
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
