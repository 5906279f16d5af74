package partition

import (
	"github.com/switchyard-dev/switchyard/internal/matching/partition/timers"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Reschedule changes when a waiting task can start.
type Reschedule struct {
	Request
	Look uint64     // BeginLookup.Number
	Task rows.Found // found by the lookup; result: Changed
	At   int64      // wall clock, in unix nanoseconds; a past time means now
}

func (r *Reschedule) step(c *Partition) { c.changeStart(r) }

func (c *Partition) changeStart(r *Reschedule) {
	t := &r.Task.StoredTask
	t.Changed = c.lookups.ChangedSince(r.Look, t.Seq)
	c.lookups.End()
	// The key is the last gate, so the time of a task that waits for it has come.
	due := t.State == rows.StoredFresh || t.Held.Reasons == rows.HeldByKey ||
		t.State == rows.StoredScheduled && t.At <= c.timerTimes().On(t.At)
	// Asking for a task to run now must not cost it its place.
	if !t.Changed && (!due || r.At > c.wall) {
		c.startFoundAt(c.open(), &r.Task, r.At)
	}
	c.answerOnceDurable(r)
}

// startFoundAt lets a waiting task start at a time of the wall clock, or now if that has passed.
func (c *Partition) startFoundAt(b *Batch, f *rows.Found, at int64) {
	if at <= c.wall && f.State == rows.StoredScheduled && f.At > c.timerTimes().On(f.At) {
		c.stats.count(c.now, StatBroughtForward, 1)
	}
	at = max(at, c.wall)
	// The clock of a task also says whether its time to live still applies.
	if f.Started() {
		at += c.timerTimes()[timers.Pauses] - c.wall
	}
	c.startAt(b, &f.StoredTask, at, rows.Scheduled{Attempt: f.Attempt, LastError: f.LastError})
}

// startAt gives a waiting task another start time, and updates t to match.
func (c *Partition) startAt(b *Batch, t *rows.StoredTask, at int64, row rows.Scheduled) {
	c.leaveState(b, t)
	c.deferBody(b, t)
	// The tasks that it waits for come before its time, and its key comes after.
	if t.Held.Reasons&^rows.HeldByKey != 0 {
		t.Held.At = at
		c.hold(b, t.Seq, &t.Held)
		return
	}
	// leaveState has freed its slot, so that a postponed task does not use up its key's limit.
	t.State, t.At, t.Attempt, t.Held, t.Admitted = rows.StoredScheduled, at, row.Attempt, rows.Held{}, false
	c.schedule(b, t.Seq, at, row)
}
