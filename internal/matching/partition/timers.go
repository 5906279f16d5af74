package partition

import (
	"github.com/switchyard-dev/switchyard/internal/matching/partition/ready"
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
	c.timers.Got(e.Page, c.turn(), c.ready.HasDue)
	c.trimHidden()
	c.describeWaiting()
}

func (r FetchBodies) Run(v rows.View, uid uint64) (Event, error) {
	bodies, err := r.Fetch.Run(v, uid)
	return fetchedBodies{bodies}, err
}

func (e fetchedBodies) step(c *Partition) {
	if c.ended() {
		c.timers.Fetched(e.Bodies, func(u *timers.Timer, body []byte) {
			c.cameDue(ready.CameDue(u, c.replaced.current(u.Seq, body), c.drift))
		})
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

// roomForDue reports whether more due tasks may be read into memory.
func (c *Partition) roomForDue() bool { return c.timers.Fits(c.ready.DueRoom()) }

// dueComing reports whether tasks that are due may be about to become ready.
func (c *Partition) dueComing() bool {
	now, room := c.timerTimes(), c.ready.DueRoom()
	if c.timers.Fetching() || c.timers.CanRefetch(room) {
		return true
	}
	return (c.timers.MayBeDue(now[timers.Delays]) || c.timers.MayBeDue(now[timers.Pauses])) && c.timers.Fits(room)
}

// tickTimers starts to read the bodies of due tasks, as far as there is room for them.
func (c *Partition) tickTimers() {
	for {
		f, ok := c.timers.Promote(c.timerTimes(), c.drift, c.ready.DueRoom())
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

// cameDue takes a due task to its key, and from there to the ready ones.
func (c *Partition) cameDue(t *ready.Task) {
	// Only this partition deletes bodies, so either its memory or the store is wrong. Ignoring that would lose a task
	// silently.
	if t.Body == nil {
		panic("matching: scheduled task without a body in " + c.id.String())
	}
	if c.isSpent(t) {
		c.markUnleasedDead(t)
	} else if c.passesKey(t) {
		c.ready.PushDue(t)
	}
}

// unschedule removes a scheduled task from memory, if it is there.
func (c *Partition) unschedule(at int64, seq uint64) {
	if c.ready.RemoveDue(seq) == nil {
		c.timers.Forget(at, seq)
	}
}

// knownDue returns how many scheduled tasks are known to be ready without looking.
func (c *Partition) knownDue() int64 {
	marks := &c.m.Timers.Marks
	return max(int64(c.ready.DueCount()+c.timers.WithoutBody()), marks[0].Tasks+marks[1].Tasks)
}
