package rows

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

// Cron is what users call a schedule; here that word is taken by the index of delayed tasks. It has two rows in the
// root of its queue, so that a fire does not send the spec through the log again.
//
// Goroutines share a Cron, so it is never modified. A change makes a copy.
type Cron struct {
	Name string
	Spec []byte // a switchyard.v1.ScheduleSpec
	CronState
	// Pending says that ReadCrons found LastTask still in the outbox. It is not stored.
	Pending bool
}

// CronState is the part of a Cron that fires change. Times are unix nanoseconds of the wall clock.
type CronState struct {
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
}

// ClockReset is how far the wall clock must go back for schedules to start over from the new time. After a smaller step
// they wait, so that no fire is repeated. Without this limit, a clock that was briefly a year ahead would silence them
// for a year. The classic cron draws the same line.
const ClockReset = int64(3 * time.Hour)

// PlannedAhead reports whether the clock has gone back by more than ClockReset since Next was computed.
func (s *CronState) PlannedAhead(now int64) bool { return s.PlannedAt > now+ClockReset }

// numbers has the integer fields in the order in which they are stored.
func (s *CronState) numbers() []*int64 {
	return []*int64{&s.CreatedAt, &s.Next, &s.PlannedAt, &s.Due, &s.RunAt, &s.LastFire, &s.LastMissed, &s.Fired, &s.Skipped, &s.LastMessage}
}

func (s *CronState) encode() []byte {
	b := append(make([]byte, 0, 128), FormatV1, 0)
	if s.Paused {
		b[1] = 1
	}
	for _, n := range s.numbers() {
		b = binary.AppendVarint(b, *n)
	}
	return appendString(append(append(b, s.RunTask[:]...), s.LastTask[:]...), s.LastKey)
}

func (s *CronState) decode(row []byte) error {
	r := Reader{Rest: row}
	if r.Byte() != FormatV1 {
		return Corrupt("state of a schedule")
	}
	s.Paused = r.Byte() != 0
	for _, n := range s.numbers() {
		*n = r.varint()
	}
	copy(s.RunTask[:], r.Bytes(16))
	copy(s.LastTask[:], r.Bytes(16))
	s.LastKey = r.str()
	return r.end("state of a schedule")
}

// CronBytes returns about how much the two rows of a schedule take, given the lengths of its name and spec.
func CronBytes(name, spec int) int { return 2*name + spec + 100 }

// Bytes returns what the schedule adds to Meta.Bytes. c may be nil.
func (c *Cron) Bytes() int {
	if c == nil {
		return 0
	}
	return CronBytes(len(c.Name), len(c.Spec))
}

func cronKey(uid uint64, name string) []byte {
	return append(binary.BigEndian.AppendUint64(nil, uid), name...)
}

func validCronSpec(row []byte) bool { return len(row) > 1 && row[0] == FormatV1 }

// ReplaceCron writes the change from old to c. A nil old creates the schedule, and a nil c deletes it.
func (b *Batch) ReplaceCron(uid uint64, old, c *Cron) {
	key := cronKey(uid, cmp.Or(c, old).Name)
	if c == nil {
		b.Change(Change{Space: SpaceCrons, Key: key})
		b.Change(Change{Space: SpaceFires, Key: key})
		return
	}
	// The spec includes the payload, and most changes are fires, which leave it alone.
	if old == nil || !bytes.Equal(old.Spec, c.Spec) {
		b.Change(Change{SpaceCrons, key, append([]byte{FormatV1}, c.Spec...)})
	}
	b.Change(Change{SpaceFires, key, c.encode()})
}

// ReadCrons returns up to limit schedules in the order of their names, beginning at the name from. It stops early once
// their specs have size bytes.
func ReadCrons(v View, uid uint64, from string, limit, size int) ([]*Cron, error) {
	var all []*Cron
	var bad error
	err := v.Scan(SpaceCrons, cronKey(uid, from), UIDEnd(uid), false, func(key, value []byte) bool {
		if !validCronSpec(value) {
			bad = Corrupt("spec of a schedule")
			return false
		}
		all = append(all, &Cron{Name: string(key[8:]), Spec: bytes.Clone(value[1:])})
		size -= len(value) - 1
		// The size is checked last, so that a page makes progress even if one spec exceeds it.
		return len(all) < limit && size > 0
	})
	if err = cmp.Or(err, bad); err != nil || len(all) == 0 {
		return nil, err
	}
	// Both spaces have the same keys. A second scan is much faster than a lookup for each, which may cost a round trip.
	rest := all
	err = v.Scan(SpaceFires, cronKey(uid, from), UIDEnd(uid), false, func(key, value []byte) bool {
		// A state without a spec does no harm, and is left to Check.
		if string(key[8:]) == rest[0].Name {
			bad, rest = rest[0].decode(value), rest[1:]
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

// markPending looks in every lane of tasks, because a message changes lanes on its way. Usually there are none.
func markPending(v View, uid uint64, all []*Cron) error {
	lanes, err := Lanes(v, uid)
	for _, l := range lanes {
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

// CountCrons returns the number of schedules of a partition.
func CountCrons(v View, uid uint64) (n int64, err error) {
	// Of a schedule's two rows, this is the small one.
	err = v.Scan(SpaceFires, cronKey(uid, ""), UIDEnd(uid), false, func(_, _ []byte) bool { n++; return true })
	return n, err
}

// cronSpec checks that a schedule has both of its rows.
func (c *checker) cronSpec(key, value []byte) {
	if !validCronSpec(value) {
		c.discard("the schedule cannot be read, and has to be put again")
		return
	}
	c.Census.Bytes += int64(CronBytes(len(key)-8, len(value)-1))
	if new(CronState).decode(c.get(SpaceFires, key)) != nil {
		// It may have been paused for a good reason, so resuming it is left to a person.
		c.report("the state of the schedule is missing or cannot be read", "pause the schedule")
		c.set(SpaceFires, key, (&CronState{CreatedAt: c.Now, Next: Never, Due: Never, Paused: true}).encode())
	}
}

func (c *checker) cronState(key, _ []byte) {
	if c.get(SpaceCrons, key) == nil {
		c.discard("the state belongs to no schedule")
	}
}
