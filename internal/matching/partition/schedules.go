package partition

import (
	"container/heap"
	"errors"
	"math"
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/partition/heaps"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// The schedules of a queue, which its root keeps.
//
// The partition knows only when each one is due. What a fire does depends on other partitions and on quotas, so the
// runner works it out, in rounds: FireSchedules goes out, and SchedulesFired comes back. That step changes nothing. The new
// state of a schedule and its task then go into one batch, the task by way of the outbox. So after a crash either both
// are there, or the next owner finds the schedule still due: each fire happens once.

const (
	// roundSchedules and roundBytes bound a round.
	roundSchedules = 1000
	roundBytes     = 1 << 20
	// roundPause follows a round that left schedules undecided. Rate quotas refill within this time.
	roundPause = int64(time.Second)
	// scheduleOverhead is about the memory of a schedule without its name and spec.
	scheduleOverhead = 320
)

// Reasons to refuse an EditSchedule.
var (
	// ErrScheduleQuota says that there are EditSchedule.Quota schedules already.
	ErrScheduleQuota = errors.New("matching: too many schedules")
	// ErrScheduleBytes says that the schedules would exceed Limits.ScheduleBytes.
	ErrScheduleBytes = errors.New("matching: schedules too large")
)

// EditSchedule creates, changes or deletes a schedule.
type EditSchedule struct {
	Request
	Name string
	// Edit returns what replaces the schedule; nil stands for none. It runs in the partition's turn, so it must be pure.
	Edit func(old *rows.Schedule, now int64) *rows.Schedule
	// Quota is the number of schedules at which no more are created; negative for no limit.
	Quota    int64
	Old, New *rows.Schedule // results
	Pending  bool           // result: the last task is still in the outbox
}

func (r *EditSchedule) step(c *Partition) { c.editSchedule(r) }

// FireSchedules asks the runner what to do about schedules that are due at Now. It ends with SchedulesFired.
type FireSchedules struct {
	Due []*rows.Schedule
	Now int64
}

// SchedulesFired has the decisions. Schedules without one stay due.
type SchedulesFired struct{ Fires []ScheduleFire }

func (e SchedulesFired) step(c *Partition) { c.schedulesFired(e) }

// ScheduleFire replaces the state of a schedule, and sends messages to its queue.
type ScheduleFire struct {
	Old, New    *rows.Schedule
	Cancel, Add *rows.Message // nil for none
}

type scheduleEntry struct {
	*rows.Schedule
	pos     int
	sending bool // its last task is still in the outbox
}

// turn returns when the schedule can fire. It waits until its last task has arrived. That bounds the outbox while the
// queue is full, and it means that a previous task which cannot be found has ended. Meanwhile the outbox keeps the alarm set.
func (e *scheduleEntry) turn() int64 {
	if e.sending {
		return rows.Never
	}
	return e.Due
}

type schedulesByDue struct{}

func (schedulesByDue) Before(a, b *scheduleEntry) bool { return a.turn() < b.turn() }
func (schedulesByDue) Moved(e *scheduleEntry, pos int) { e.pos = pos }

// scheduleTable has all schedules in memory.
type scheduleTable struct {
	byName  map[string]*scheduleEntry
	byDue   heaps.Of[*scheduleEntry, schedulesByDue]
	bytes   int
	planned int64 // the latest PlannedAt
	round   int   // schedules in the round that is under way
	retryAt int64 // monotonic clock
	// sent has the schedules of the tasks in the outbox, by the number of the message.
	sent map[uint64]*scheduleEntry
}

// ScheduleSize returns what a schedule, which may be nil, counts towards Limits.ScheduleBytes.
func ScheduleSize(s *rows.Schedule) int {
	if s == nil {
		return 0
	}
	return scheduleOverhead + len(s.Name) + len(s.Spec) + len(s.Extensions)
}

func (t *scheduleTable) get(name string) *rows.Schedule {
	if e := t.byName[name]; e != nil {
		return e.Schedule
	}
	return nil
}

// replace does in memory what rows.Batch.ReplaceSchedule does in the store.
func (t *scheduleTable) replace(old, s *rows.Schedule) {
	t.bytes += ScheduleSize(s) - ScheduleSize(old)
	e := &scheduleEntry{}
	if old != nil {
		e = t.byName[old.Name]
		heap.Remove(&t.byDue, e.pos)
		delete(t.byName, old.Name)
	}
	if s == nil {
		return
	}
	if t.byName == nil {
		t.byName, t.sent = map[string]*scheduleEntry{}, map[uint64]*scheduleEntry{}
	}
	e.Schedule, t.byName[s.Name] = s, e
	heap.Push(&t.byDue, e)
	t.planned = max(t.planned, s.PlannedAt)
}

// awaitArrival holds a schedule back until its last task has left the outbox.
func (t *scheduleTable) awaitArrival(s *rows.Schedule) {
	e := t.byName[s.Name]
	e.sending, t.sent[uint64(s.LastMessage)] = true, e
	heap.Fix(&t.byDue, e.pos)
}

// arrived takes note of any message that has left the outbox.
func (t *scheduleTable) arrived(number uint64) {
	if e := t.sent[number]; e != nil && t.byName[e.Name] == e {
		e.sending = false
		heap.Fix(&t.byDue, e.pos)
	}
	delete(t.sent, number)
}

func (t *scheduleTable) load(all []*rows.Schedule) {
	for _, s := range all {
		// From here on the entry tracks this, and a flag in the row would go stale.
		row := *s
		row.Pending = false
		if t.replace(nil, &row); s.Pending {
			t.awaitArrival(s)
		}
	}
}

func (t *scheduleTable) dueAt() int64 {
	if len(t.byDue) == 0 {
		return rows.Never
	}
	return t.byDue[0].turn()
}

// due returns one round of schedules, the most overdue first.
func (t *scheduleTable) due(now int64) (round []*rows.Schedule) {
	for size := 0; t.dueAt() <= now && len(round) < roundSchedules && size < roundBytes; {
		s := heap.Pop(&t.byDue).(*scheduleEntry).Schedule
		round, size = append(round, s), size+ScheduleSize(s)
	}
	// They stay in the heap until they have fired, or a batch in between would store an alarm that is too late.
	for _, s := range round {
		heap.Push(&t.byDue, t.byName[s.Name])
	}
	return round
}

// noticeReset makes the schedules due that were planned by a clock that was ahead of now, so that a round plans them anew.
func (t *scheduleTable) noticeReset(now int64) {
	if t.planned <= now+rows.ClockSlack {
		return
	}
	t.planned = now // Those that wait for the clock have no reason to start over later.
	for _, e := range t.byDue {
		// This changes a copy, because other goroutines may be reading the schedule.
		if s := *e.Schedule; s.PlannedAhead(now) {
			s.Due, e.Schedule = now, &s
		}
	}
	heap.Init(&t.byDue)
}

func (c *Partition) editSchedule(r *EditSchedule) {
	r.Old = c.schedules.get(r.Name)
	r.Pending = r.Old != nil && c.schedules.byName[r.Name].sending
	r.New = r.Edit(r.Old, c.wall)
	// Only growth is refused, so that schedules can still be managed after a limit was lowered.
	switch growth := ScheduleSize(r.New) - ScheduleSize(r.Old); {
	case c.dropped:
		c.answerNow(r, ErrDropped)
	case growth > 0 && r.Old == nil && r.Quota >= 0 && int64(len(c.schedules.byName)) >= r.Quota:
		c.answerNow(r, ErrScheduleQuota)
	case growth > 0 && c.schedules.bytes+growth > c.limits.ScheduleBytes:
		c.answerNow(r, ErrScheduleBytes)
	default:
		if r.New != r.Old {
			c.replaceSchedule(c.open(), r.Old, r.New)
		}
		// Even an edit that changes nothing waits: it may repeat one whose write is still in flight.
		c.answerOnceDurable(r)
	}
}

func (c *Partition) replaceSchedule(b *Batch, old, s *rows.Schedule) {
	b.ReplaceSchedule(c.m.UID, old, s)
	c.countBytes(s.Bytes() - old.Bytes())
	c.schedules.replace(old, s)
}

// mayFire reports whether a round may begin.
func (c *Partition) mayFire() bool {
	t := &c.schedules
	// The tasks of deleted schedules must not pile up either.
	return len(t.byDue) > 0 && t.round == 0 && !c.closing && len(t.sent) < len(t.byDue)+roundSchedules
}

func (c *Partition) fireSchedules() {
	t := &c.schedules
	if !c.mayFire() || c.now < t.retryAt {
		return
	}
	t.noticeReset(c.wall)
	if due := t.due(c.wall); len(due) > 0 {
		t.round = len(due)
		c.fwd.forwards = append(c.fwd.forwards, FireSchedules{due, c.wall})
	}
}

// scheduleWake returns the time until fireSchedules has something to do, if only the time holds it back.
func (c *Partition) scheduleWake() int64 {
	if !c.mayFire() {
		return math.MaxInt64
	}
	return max(min(c.schedules.dueAt()-c.wall, int64(maxSleep)), c.schedules.retryAt-c.now, 0)
}

func (c *Partition) schedulesFired(r SchedulesFired) {
	if !c.ended() || c.closing {
		return
	}
	if len(r.Fires) < c.schedules.round {
		c.schedules.retryAt = c.now + roundPause
	}
	c.schedules.round = 0
	b, stream := c.open(), rows.TaskStream(c.id.Queue)
	var adds []ScheduleFire
	for _, f := range r.Fires {
		// The schedule was changed or deleted during the round. If it is still due, the next round has it.
		if c.schedules.get(f.Old.Name) != f.Old {
			continue
		}
		if f.Cancel != nil {
			c.post(b, stream, f.Cancel)
		}
		if f.Add != nil {
			adds = append(adds, f)
		} else {
			c.replaceSchedule(b, f.Old, f.New)
		}
	}
	// In a full queue, a cancellation behind an add would wait for the very room that it makes.
	for _, f := range adds {
		c.post(b, stream, f.Add)
		f.New.LastMessage = int64(f.Add.Number) // Nobody shares the new row yet.
		c.replaceSchedule(b, f.Old, f.New)
		c.schedules.awaitArrival(f.New)
	}
}
