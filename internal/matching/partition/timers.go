package partition

import (
	"github.com/switchyard-dev/switchyard/internal/matching/partition/timers"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Package timers keeps the scheduled tasks. This file runs its reads, and makes the tasks ready that it hands over.

type (
	readTimers struct{ timers.Read }
	timerRows  struct{ timers.Page }
	// FetchBodies asks for the bodies of tasks that came due. Of the requests in Work.Reads, it alone is exported, so that
	// tests of the runner can let this read fail.
	FetchBodies   struct{ timers.Fetch }
	fetchedBodies struct{ timers.Bodies }
	countDue      struct{ timers.Count }
	countedDue    struct{ timers.Counts }
)

func (r readTimers) Run(v rows.View, uid uint64) (Event, error) {
	page, err := r.Read.Run(v, uid)
	return timerRows{page}, err
}

func (e timerRows) step(c *Partition) {
	if !c.ended() {
		return
	}
	c.timers.Got(e.Page, c.turn(), c.ready.hasDue)
	c.trimHidden()
	c.describeWaiting()
}

func (r FetchBodies) Run(v rows.View, uid uint64) (Event, error) {
	bodies, err := r.Fetch.Run(v, uid)
	return fetchedBodies{bodies}, err
}

func (e fetchedBodies) step(c *Partition) {
	if c.ended() {
		c.timers.Fetched(e.Bodies, func(u *timers.Timer, body []byte) { c.cameDue(u, c.replaced.current(u.Seq, body), nil) })
	}
}

func (r countDue) Run(v rows.View, uid uint64) (Event, error) {
	counts, err := r.Count.Run(v, uid)
	return countedDue{counts}, err
}

func (e countedDue) step(c *Partition) {
	if c.ended() {
		c.timers.Counted(e.Counts, c.turn())
		c.describeWaiting()
	}
}

// timerTimes returns the present on the clocks of timers.
func (c *Partition) timerTimes() timers.Times {
	return timers.Times{timers.Delays: c.queue.At(c.wall), timers.Pauses: c.taskTime() + rows.OwnTime}
}

// dueRoom is what is left for tasks that come due. They have room of their own, half as much as fresh ones: if they shared it,
// a backlog could keep retries out, or a storm of retries new tasks.
func (c *Partition) dueRoom() timers.Room {
	return timers.Room{Tasks: (c.limits.WindowTasks+1)/2 - c.ready.dueCount(), Bytes: c.limits.WindowBytes/2 - c.ready.dueBytes}
}

// roomForDue reports whether more due tasks may be read into memory.
func (c *Partition) roomForDue() bool { return c.timers.Fits(c.dueRoom()) }

// dueComing reports whether tasks that are due may be about to become ready.
func (c *Partition) dueComing() bool {
	now, room := c.timerTimes(), c.dueRoom()
	if c.timers.Fetching() || c.timers.CanRefetch(room) {
		return true
	}
	return (c.timers.MayBeDue(now[timers.Delays]) || c.timers.MayBeDue(now[timers.Pauses])) && c.timers.Fits(room)
}

// tickTimers starts to read the bodies of due tasks, as far as there is room for them.
func (c *Partition) tickTimers() {
	for {
		f, ok := c.timers.Promote(c.timerTimes(), c.drift, c.dueRoom())
		if !ok {
			break
		}
		c.reads = append(c.reads, FetchBodies{f})
	}
	// There may be no other write to carry the marks.
	if !c.closing && c.timers.TakeMovedMarks() {
		// A batch without a row is not written. Setting the alarm to what it is changes nothing.
		c.open().SetAlarm(c.m.UID, rows.Alarm{At: c.alarm.at, Partition: c.id})
	}
}

// timerWake leaves out tasks that are due and still here. They wait for room in memory, or for the batch that schedules
// them to be durable. Both come with an event.
func (c *Partition) timerWake() int64 {
	w := c.timers.CountWake(c.timerTimes(), c.turn())
	if at, ok := c.timers.First(timers.Delays); ok && at > c.wall {
		w = min(w, at-c.wall, int64(maxSleep))
	}
	if at, ok := c.timers.First(timers.Pauses); ok && at-rows.OwnTime > c.time() {
		w = min(w, at-rows.OwnTime-c.time())
	}
	return w
}

// cameDue takes a due task to its key, and from there to the ready ones. f is the filter that has read it ahead, or nil.
func (c *Partition) cameDue(u *timers.Timer, body []byte, f *kindFilter) {
	// Only this partition deletes bodies, so either its memory or the store is wrong. Ignoring that would lose a task
	// silently.
	if body == nil {
		panic("matching: scheduled task without a body in " + c.id.String())
	}
	t := &task{
		seq: u.Seq, loc: u.Loc, readyAt: rows.WallTime(u.At, c.drift), dueAt: u.At,
		attempt: u.Attempt, outside: !u.Admitted, lastError: u.LastError, body: body,
	}
	if f != nil {
		t.ahead = f.slot + 1
	}
	if c.isSpent(t) {
		c.markUnleasedDead(t)
	} else if c.passesKey(t) {
		c.ready.pushDue(t)
	}
}

// timer returns the timer of a task that came due.
func (t *task) timer() *timers.Timer {
	row := rows.Scheduled{Loc: t.loc, Admitted: !t.outside, Attempt: t.attempt, LastError: t.lastError}
	return &timers.Timer{At: t.dueAt, Seq: t.seq, Scheduled: row}
}

// unschedule removes a scheduled task from memory, if it is there.
func (c *Partition) unschedule(at int64, seq uint64) {
	if c.ready.removeDue(seq) == nil {
		c.timers.Forget(at, seq)
	}
}
