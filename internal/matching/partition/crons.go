package partition

import (
	"container/heap"
	"errors"
	"math"
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// The schedules of a queue, which its root keeps.
//
// The partition knows only when each one is due. What a fire does depends on other partitions and on quotas, so the
// runner works it out, in rounds: FireCrons goes out, and CronsFired comes back. That step changes nothing. The new
// state of a schedule and its task then go into one batch, the task by way of the outbox. So after a crash either both
// are there, or the next owner finds the schedule still due: each fire happens once.

const (
	// roundCrons and roundBytes bound a round.
	roundCrons = 1000
	roundBytes = 1 << 20
	// roundPause follows a round that left schedules undecided. Rate quotas refill within this time.
	roundPause = int64(time.Second)
	// cronOverhead is about the memory of a schedule without its name and spec.
	cronOverhead = 320
)

// Reasons to refuse an EditCron.
var (
	// ErrCronQuota says that there are EditCron.Quota schedules already.
	ErrCronQuota = errors.New("matching: too many schedules")
	// ErrCronBytes says that the schedules would exceed Limits.CronBytes.
	ErrCronBytes = errors.New("matching: schedules too large")
)

// EditCron creates, changes or deletes a schedule.
type EditCron struct {
	Request
	Name string
	// Edit returns what replaces the schedule; nil stands for none. It runs in the partition's turn, so it must be pure.
	Edit func(old *rows.Cron, now int64) *rows.Cron
	// Quota is the number of schedules at which no more are created; negative for no limit.
	Quota    int64
	Old, New *rows.Cron // results
	Pending  bool       // result: the last task is still in the outbox
}

// FireCrons asks the runner what to do about schedules that are due at Now. It ends with CronsFired.
type FireCrons struct {
	Due []*rows.Cron
	Now int64
}

// CronsFired has the decisions. Schedules without one stay due.
type CronsFired struct{ Fires []CronFire }

// CronFire replaces the state of a schedule, and sends messages to its queue.
type CronFire struct {
	Old, New    *rows.Cron
	Cancel, Add *rows.Message // nil for none
}

type cronEntry struct {
	*rows.Cron
	pos     int
	sending bool // its last task is still in the outbox
}

// turn returns when the schedule can fire. It waits until its last task has arrived. That bounds the outbox while the
// queue is full, and it means that a previous task which cannot be found has ended. Meanwhile the outbox keeps the alarm set.
func (e *cronEntry) turn() int64 {
	if e.sending {
		return rows.Never
	}
	return e.Due
}

type cronsByDue struct{}

func (cronsByDue) before(a, b *cronEntry) bool { return a.turn() < b.turn() }
func (cronsByDue) moved(e *cronEntry, pos int) { e.pos = pos }

// cronTable has all schedules in memory.
type cronTable struct {
	byName  map[string]*cronEntry
	byDue   heapOf[*cronEntry, cronsByDue]
	bytes   int
	planned int64 // the latest PlannedAt
	round   int   // schedules in the round that is under way
	retryAt int64 // monotonic clock
	// sent has the schedules of the tasks in the outbox, by the number of the message.
	sent map[uint64]*cronEntry
}

func cronSize(s *rows.Cron) int {
	if s == nil {
		return 0
	}
	return cronOverhead + len(s.Name) + len(s.Spec)
}

func (t *cronTable) get(name string) *rows.Cron {
	if e := t.byName[name]; e != nil {
		return e.Cron
	}
	return nil
}

// replace does in memory what rows.Batch.ReplaceCron does in the store.
func (t *cronTable) replace(old, s *rows.Cron) {
	t.bytes += cronSize(s) - cronSize(old)
	e := &cronEntry{}
	if old != nil {
		e = t.byName[old.Name]
		heap.Remove(&t.byDue, e.pos)
		delete(t.byName, old.Name)
	}
	if s == nil {
		return
	}
	if t.byName == nil {
		t.byName, t.sent = map[string]*cronEntry{}, map[uint64]*cronEntry{}
	}
	e.Cron, t.byName[s.Name] = s, e
	heap.Push(&t.byDue, e)
	t.planned = max(t.planned, s.PlannedAt)
}

// awaitArrival holds a schedule back until its last task has left the outbox.
func (t *cronTable) awaitArrival(s *rows.Cron) {
	e := t.byName[s.Name]
	e.sending, t.sent[uint64(s.LastMessage)] = true, e
	heap.Fix(&t.byDue, e.pos)
}

// arrived takes note of any message that has left the outbox.
func (t *cronTable) arrived(number uint64) {
	if e := t.sent[number]; e != nil && t.byName[e.Name] == e {
		e.sending = false
		heap.Fix(&t.byDue, e.pos)
	}
	delete(t.sent, number)
}

func (t *cronTable) load(all []*rows.Cron) {
	for _, s := range all {
		// From here on the entry tracks this, and a flag in the row would go stale.
		row := *s
		row.Pending = false
		if t.replace(nil, &row); s.Pending {
			t.awaitArrival(s)
		}
	}
}

func (t *cronTable) dueAt() int64 {
	if len(t.byDue) == 0 {
		return rows.Never
	}
	return t.byDue[0].turn()
}

// due returns one round of schedules, the most overdue first.
func (t *cronTable) due(now int64) (round []*rows.Cron) {
	for size := 0; t.dueAt() <= now && len(round) < roundCrons && size < roundBytes; {
		s := heap.Pop(&t.byDue).(*cronEntry).Cron
		round, size = append(round, s), size+cronSize(s)
	}
	// They stay in the heap until they have fired, or a batch in between would store an alarm that is too late.
	for _, s := range round {
		heap.Push(&t.byDue, t.byName[s.Name])
	}
	return round
}

// noticeReset makes the schedules due that were planned by a clock far ahead of now, so that a round plans them anew.
func (t *cronTable) noticeReset(now int64) {
	if t.planned <= now+rows.ClockReset {
		return
	}
	t.planned = 0
	for _, e := range t.byDue {
		// This changes a copy, because other goroutines may be reading the schedule.
		if s := *e.Cron; s.PlannedAhead(now) {
			s.Due, e.Cron = now, &s
		} else {
			t.planned = max(t.planned, s.PlannedAt)
		}
	}
	heap.Init(&t.byDue)
}

func (c *Partition) editCron(r *EditCron) {
	r.Old = c.crons.get(r.Name)
	r.Pending = r.Old != nil && c.crons.byName[r.Name].sending
	r.New = r.Edit(r.Old, c.wall)
	// Only growth is refused, so that schedules can still be managed after a limit was lowered.
	switch growth := cronSize(r.New) - cronSize(r.Old); {
	case c.dropped:
		c.answerNow(r, ErrDropped)
	case growth > 0 && r.Old == nil && r.Quota >= 0 && int64(len(c.crons.byName)) >= r.Quota:
		c.answerNow(r, ErrCronQuota)
	case growth > 0 && c.crons.bytes+growth > c.limits.CronBytes:
		c.answerNow(r, ErrCronBytes)
	default:
		if r.New != r.Old {
			c.replaceCron(c.open(), r.Old, r.New)
		}
		// Even an edit that changes nothing waits: it may repeat one whose write is still in flight.
		c.answerOnceDurable(r)
	}
}

func (c *Partition) replaceCron(b *Batch, old, s *rows.Cron) {
	b.ReplaceCron(c.m.UID, old, s)
	c.countBytes(s.Bytes() - old.Bytes())
	c.crons.replace(old, s)
}

// mayFire reports whether a round may begin.
func (c *Partition) mayFire() bool {
	t := &c.crons
	// The tasks of deleted schedules must not pile up either.
	return len(t.byDue) > 0 && t.round == 0 && !c.closing && len(t.sent) < len(t.byDue)+roundCrons
}

func (c *Partition) fireCrons() {
	t := &c.crons
	if !c.mayFire() || c.now < t.retryAt {
		return
	}
	t.noticeReset(c.wall)
	if due := t.due(c.wall); len(due) > 0 {
		t.round = len(due)
		c.fwd.forwards = append(c.fwd.forwards, FireCrons{due, c.wall})
	}
}

// cronWake returns the time until fireCrons has something to do, if only the time holds it back.
func (c *Partition) cronWake() int64 {
	if !c.mayFire() {
		return math.MaxInt64
	}
	return max(min(c.crons.dueAt()-c.wall, int64(maxSleep)), c.crons.retryAt-c.now, 0)
}

func (c *Partition) cronsFired(r CronsFired) {
	if !c.ended() || c.closing {
		return
	}
	if len(r.Fires) < c.crons.round {
		c.crons.retryAt = c.now + roundPause
	}
	c.crons.round = 0
	b, lane := c.open(), rows.TaskLane(c.id.Queue)
	var adds []CronFire
	for _, f := range r.Fires {
		// The schedule was changed or deleted during the round. If it is still due, the next round has it.
		if c.crons.get(f.Old.Name) != f.Old {
			continue
		}
		if f.Cancel != nil {
			c.post(b, lane, f.Cancel)
		}
		if f.Add != nil {
			adds = append(adds, f)
		} else {
			c.replaceCron(b, f.Old, f.New)
		}
	}
	// In a full queue, a cancellation behind an add would wait for the very room that it makes.
	for _, f := range adds {
		c.post(b, lane, f.Add)
		f.New.LastMessage = int64(f.Add.Number) // Nobody shares the new row yet.
		c.replaceCron(b, f.Old, f.New)
		c.crons.awaitArrival(f.New)
	}
}
