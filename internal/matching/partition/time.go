package partition

import (
	"encoding/binary"
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// A partition's own time.
//
// A lease and the pause before a retry are durations, not points in time. They are measured by a clock of the
// partition's own, which does not follow jumps of a wall clock, and which continues when another process or node takes
// the partition:
//
//   - While the partition has an owner, its time runs with the owner's monotonic clock.
//   - The owner stores a note of the time, together with what its clocks show: with its writes once a second, every two
//     seconds while there are leases, and immediately when the wall clock has jumped.
//   - The next owner continues from the last note. It adds the time that has passed since according to the clocks, and
//     never goes backwards.
//
// A process starts its monotonic clock from the wall clock. If they differ later, the wall clock was set, and it is
// unknown which of them is right. So there are four differences between a clock of the last owner and one of the next,
// and the shortest plausible one counts: it is better for a lease to end late than early.
//
// So a wait takes as long as it should, however often the partition is loaded, and whichever node wrote the row. Only
// the time without an owner has to be taken from wall clocks. On a node that was started with a wrong clock, these are
// wrong without any sign of it. A retry may come early because of that, but a lease must not end early. So at most
// ownerless of the time without an owner counts towards leases. This is also fair to the workers, which cannot extend a
// lease during that time.
//
// The partition's time starts as the wall clock, and stays close to it as long as that is not set.

const (
	// noteTimeEvery is the time between two notes, in nanoseconds. Differences between clocks that are smaller than
	// this do not count as a jump.
	noteTimeEvery = int64(time.Second)
	// noteLeasedEvery is the longest time between two notes while there are leases. What is left of ownerless covers
	// the time that it takes to notice that an owner is gone and to load the partition elsewhere.
	noteLeasedEvery = 2 * noteTimeEvery
)

// time returns the partition's own time.
func (c *Partition) time() int64 { return c.now + c.ahead }

// TimeAhead returns how far the partition's own time is ahead of the monotonic clock, in nanoseconds. It never changes,
// so others can convert the partition's times without asking it.
func (c *Partition) TimeAhead() int64 { return c.ahead }

// early returns the earlier one of the wall clock and the monotonic clock. Everything that may be forgotten once it is
// old is judged by it. So a wall clock that is ahead for a while neither ends a task's time to live nor drops its id.
func (c *Partition) early() int64 { return c.queue.At(min(c.wall, c.now)) }

// Drift returns how far a wall clock is ahead of a partition's own time, both in nanoseconds. The small difference that
// clocks always have counts as 0. So a time that is converted from one to the other and back, such as that of a
// released task, stays exactly the same.
func Drift(wall, own int64) int64 {
	if d := wall - own; d > noteTimeEvery || d < -noteTimeEvery {
		return d
	}
	return 0
}

// noteTime adds a note to a batch if it is time for one.
func (c *Partition) noteTime(b *Batch) {
	// noteFrom keeps notes back while leases are being postponed; see loadLeases. Searches of a frozen queue need a note
	// from before its time.
	if b.number < c.noteFrom || c.frozen() || (c.time()-c.noted.Time < noteTimeEvery && !c.jumped()) {
		return
	}
	c.noted = rows.TimeNote{Time: c.time(), Wall: c.wall, Monotonic: c.now}
	k := b.Op(rows.OpPut, rows.SpaceClock)
	b.Args = binary.BigEndian.AppendUint64(b.Args, c.m.UID)
	b.EndKey(k)
	v := b.BeginValue()
	b.Args = c.noted.Append(b.Args)
	b.EndValue(v)
}

// noteNow writes a note if one is needed and there may be no other write to carry it.
func (c *Partition) noteNow() {
	// A closing partition has to come to rest, and each note would be another write to wait for.
	if c.closing {
		return
	}
	// The next owner takes the time since the last note for time without an owner, and postpones leases by all of it
	// but ownerless. So with an old note they would last too long. After a jump, the note says nothing about the clock
	// that the next owner will compare with.
	leased := c.leases.len() > 0 && c.time()-c.noted.Time >= noteLeasedEvery
	if leased || c.jumped() && c.m.Counts.Leased+c.m.Counts.Scheduled > 0 {
		c.noteTime(c.open())
	}
}

func (c *Partition) noteWake() int64 {
	if c.leases.len() == 0 || c.closing {
		return rows.Never
	}
	return c.noted.Time + noteLeasedEvery - c.time()
}

// jumped reports whether the wall clock has been set since the last note.
func (c *Partition) jumped() bool { return Drift(c.wall-c.noted.Wall, c.time()-c.noted.Time) != 0 }
