package rows

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

// Schedule is a stored schedule, which adds tasks by a cron expression or an interval. It has two rows in the root of
// its queue, so that a fire does not send the spec through the log again.
//
// Goroutines share a Schedule, so it is never modified. A change makes a copy.
type Schedule struct {
	Name string
	Spec []byte // a switchyard.v1.ScheduleSpec
	ScheduleState
	// Pending says that ReadSchedules found LastTask still in the outbox. It is not stored.
	Pending bool
}

// ScheduleState is the part of a Schedule that fires change. Times are unix nanoseconds of the wall clock.
type ScheduleState struct {
	CreatedAt int64
	// Next is the next fire time, or Never. PlannedAt is what the clock showed when it was computed.
	Next, PlannedAt int64
	// Due is when there is something to do: Next plus its jitter, or at once for a requested run.
	Due    int64
	Paused bool
	// RunTask is the task of the latest requested run. RunAt is the time of the request until it is carried out, then 0.
	RunTask routing.TaskID
	RunAt   int64
	// LastKey is the key of LastTask. The spec may have another one by now.
	LastTask             routing.TaskID
	LastKey              string
	LastFire, LastMissed int64
	Fired, Skipped       int64
	// LastMessage is the number with which LastTask was put into the outbox.
	LastMessage int64
	Extensions  Extensions
}

// Owed returns the fire times that had come, but not fired, when an edit changed the times. They fire before Next.
func (s *ScheduleState) Owed() (times []int64) {
	for b, _ := s.Extensions.Get(tagOwed); len(b) >= 8; b = b[8:] {
		times = append(times, int64(binary.BigEndian.Uint64(b)))
	}
	return times
}

// SetOwed replaces them. To store any takes feature.ExtensibleRows.
func (s *ScheduleState) SetOwed(times []int64) {
	var b []byte
	for _, at := range times {
		b = binary.BigEndian.AppendUint64(b, uint64(at))
	}
	s.Extensions = s.Extensions.With(tagOwed, b)
}

// Owner returns the program that declares the schedule, and since when that has left it out, or 0.
func (s *ScheduleState) Owner() (name string, omittedAt int64) {
	value, _ := s.Extensions.Get(tagOwner)
	r := Reader{Rest: value}
	omittedAt = int64(r.U64())
	return string(r.Rest), omittedAt
}

// SetOwner replaces them. It takes feature.ScheduleOwners.
func (s *ScheduleState) SetOwner(name string, omittedAt int64) {
	s.Extensions = s.Extensions.With(tagOwner, append(binary.BigEndian.AppendUint64(nil, uint64(omittedAt)), name...))
}

const (
	// ClockSlack is how far the wall clock can go back without a schedule noticing. The clocks of its owners differ by less.
	ClockSlack = int64(10 * time.Second)
	// ClockReset is how far the wall clock must go back for a schedule to start over although that repeats fires. Without this
	// limit, a clock that was a year ahead for a while would silence it for a year. The classic cron draws the same line.
	ClockReset = int64(3 * time.Hour)
)

// PlannedAhead reports whether the schedule is to start over, because the clock has gone back since Next was computed. It does
// if it has not fired for the time that the clock shows now, as after a jump forward that was corrected. Otherwise it waits for the
// clock to catch up, so that no fire is repeated.
func (s *ScheduleState) PlannedAhead(now int64) bool {
	switch {
	case s.PlannedAt <= now+ClockSlack:
		return false
	case s.PlannedAt > now+ClockReset, s.LastMissed > now, s.CreatedAt > now, s.Fired == 0:
		return true
	}
	// The time of an extra run hides that of the last regular one.
	return s.LastFire <= now && s.LastTask != s.RunTask
}

func (s *ScheduleState) Fields() []any {
	return []any{
		&s.Paused, &s.CreatedAt, &s.Next, &s.PlannedAt, &s.Due, &s.RunAt, &s.LastFire, &s.LastMissed, &s.Fired, &s.Skipped, &s.LastMessage,
		&s.RunTask, &s.LastTask, &s.LastKey, &s.Extensions,
	}
}

// ScheduleBytes returns about how much the two rows of a schedule take, given the lengths of its name and spec.
func ScheduleBytes(name, spec int) int { return 2*name + spec + 100 }

// Bytes returns what the schedule adds to Meta.Bytes. c may be nil.
func (c *Schedule) Bytes() int {
	if c == nil {
		return 0
	}
	return ScheduleBytes(len(c.Name), len(c.Spec))
}

func scheduleKey(uid uint64, name string) []byte {
	return append(binary.BigEndian.AppendUint64(nil, uid), name...)
}

func validScheduleSpec(row []byte) bool { return len(row) > 1 && row[0] == FormatV1 }

// ReplaceSchedule writes the change from old to c. A nil old creates the schedule, and a nil c deletes it.
func (b *Batch) ReplaceSchedule(uid uint64, old, c *Schedule) {
	key := scheduleKey(uid, cmp.Or(c, old).Name)
	if c == nil {
		b.Change(Change{Space: SpaceSchedules, Key: key})
		b.Change(Change{Space: SpaceFires, Key: key})
		return
	}
	// The spec includes the payload, and most changes are fires, which leave it alone.
	if old == nil || !bytes.Equal(old.Spec, c.Spec) {
		b.Change(Change{SpaceSchedules, key, append([]byte{FormatV1}, c.Spec...)})
	}
	b.Change(Change{SpaceFires, key, Encode(c)})
}

// ReadSchedules returns up to limit schedules in the order of their names, beginning at the name from. It stops early once
// their specs have size bytes.
func ReadSchedules(v View, uid uint64, from string, limit, size int) ([]*Schedule, error) {
	var all []*Schedule
	var bad error
	err := v.Scan(SpaceSchedules, scheduleKey(uid, from), UIDEnd(uid), false, func(key, value []byte) bool {
		if !validScheduleSpec(value) {
			bad = Corrupt("spec of a schedule")
			return false
		}
		all = append(all, &Schedule{Name: string(key[8:]), Spec: bytes.Clone(value[1:])})
		size -= len(value) - 1
		// The size is checked last, so that a page makes progress even if one spec exceeds it.
		return len(all) < limit && size > 0
	})
	if err = cmp.Or(err, bad); err != nil || len(all) == 0 {
		return nil, err
	}
	// Both spaces have the same keys. A second scan is much faster than a lookup for each, which may cost a round trip.
	rest := all
	err = v.Scan(SpaceFires, scheduleKey(uid, from), UIDEnd(uid), false, func(key, value []byte) bool {
		// A state without a spec does no harm, and is left to Check.
		if string(key[8:]) == rest[0].Name {
			bad, rest = Decode(value, rest[0]), rest[1:]
		}
		return bad == nil && len(rest) > 0
	})
	if bad == nil && len(rest) > 0 {
		bad = Corrupt("schedule without a state")
	}
	if err = cmp.Or(err, bad); err != nil {
		return nil, err
	}
	return all, markPending(v, uid, all)
}

// markPending looks in every stream of tasks, because a message changes streams on its way. Usually there are none.
func markPending(v View, uid uint64, all []*Schedule) error {
	streams, err := Streams(v, uid)
	for _, l := range streams {
		if !l.Tasks {
			continue
		}
		key := func(i int) []byte { return l.messageKey(uid, uint64(all[i].LastMessage)) }
		ahead := ReadAhead(v, len(all), func(v View, i int) { _, _, _ = v.Get(SpaceOutbox, key(i)) })
		for i, c := range all {
			if err == nil && !c.Pending {
				_, c.Pending, err = ahead.Get(SpaceOutbox, key(i))
			}
		}
	}
	return err
}

// CountSchedules returns the number of schedules of a partition.
func CountSchedules(v View, uid uint64) (n int64, err error) {
	// Of a schedule's two rows, this is the small one.
	err = v.Scan(SpaceFires, scheduleKey(uid, ""), UIDEnd(uid), false, func(_, _ []byte) bool { n++; return true })
	return n, err
}

// scheduleSpec checks that a schedule has both of its rows.
func (c *checker) scheduleSpec(key, value []byte) {
	if !validScheduleSpec(value) {
		c.discard("the schedule cannot be read, and has to be put again")
		return
	}
	c.Census.Bytes += int64(ScheduleBytes(len(key)-8, len(value)-1))
	if Decode(c.get(SpaceFires, key), new(ScheduleState)) != nil {
		// It may have been paused for a good reason, so resuming it is left to a person.
		c.report("the state of the schedule is missing or cannot be read", "pause the schedule")
		c.set(SpaceFires, key, Encode(&ScheduleState{CreatedAt: c.Now, Next: Never, Due: Never, Paused: true}))
	}
}

func (c *checker) scheduleState(key, _ []byte) {
	if c.get(SpaceSchedules, key) == nil {
		c.discard("the state belongs to no schedule")
	}
}
