package partition

import (
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/partition/timers"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// A partition stores when it next has something to do, and package wakeup has it loaded by then. The stored time may be
// too early, which costs a needless load, but never too late: an earlier one is written in the batch of its cause.

const (
	// atOnce is a time that has passed on every clock.
	atOnce = 1
	// postponeEvery is how often the alarm is moved to a later time, in nanoseconds. In a busy partition, the right time
	// changes with every batch.
	postponeEvery = int64(10 * time.Second)
)

// alarm is the stored alarm, as of the last batch.
type alarm struct {
	at      int64 // wall clock, or rows.Never
	written int64 // monotonic clock
}

// dueAt returns when the partition has something to do even if nobody calls it, by the wall clock, or rows.Never. It is
// called in every turn, so each term must be cheap.
func (c *Partition) dueAt() int64 {
	// A sticky queue is of no use without its worker, whose polls load it.
	if c.id.Sticky != "" {
		return rows.Never
	}
	at := c.jobsDueAt()
	at = min(at, c.deadDueAt())
	at = min(at, c.delaysDueAt())
	at = min(at, c.schedules.dueAt())
	at = min(at, c.claimExpiriesDueAt())
	at = min(at, c.keptDueAt())
	at = min(at, c.dependenciesDueAt())
	at = min(at, c.handlersDueAt())
	at = min(at, c.stepper().dueAt())
	if c.stopping.len() > 0 {
		at = atOnce // No call may come that would free their slots.
	}
	return at
}

func (c *Partition) delaysDueAt() int64 {
	switch at, ok := c.timers.First(timers.Delays); {
	case ok && at > c.wall:
		return at
	case !ok && !c.timers.Whole(timers.Delays):
		return c.alarm.at // until the timer index has been read
	}
	// If tasks are due and still here, the window is full of ready ones, and only polls can change anything.
	return rows.Never
}

// alarmOutdated reports whether the alarm should be set to a time now.
func (c *Partition) alarmOutdated(at int64) bool {
	// An earlier time cannot wait, because a crash would leave the partition unloaded past it. A later one only saves a
	// load, which is not worth a row in every batch.
	return at < c.alarm.at && c.alarm.at > atOnce || at > c.alarm.at && c.now-c.alarm.written >= postponeEvery
}

// noteAlarm adds the alarm to a batch if it has changed.
func (c *Partition) noteAlarm(b *Batch) {
	// A stored time of 0 would be loaded as no alarm at all.
	if at := max(c.dueAt(), atOnce); c.alarmOutdated(at) {
		c.alarm = alarm{at, c.now}
		b.SetAlarm(c.m.UID, rows.Alarm{At: at, Partition: c.id})
	}
}

// tickAlarm writes the alarm if there may be no other write to carry it.
func (c *Partition) tickAlarm() {
	if !c.closing && c.alarmOutdated(c.dueAt()) {
		c.noteAlarm(c.open())
	}
}

// alarmWake returns the time until something is due, in nanoseconds, or rows.Never.
func (c *Partition) alarmWake() int64 {
	// Whatever is overdue is waiting for an event. Waking for it would make the runner spin.
	if at := c.dueAt(); at > c.wall && at != rows.Never {
		return min(at-c.wall, int64(maxSleep))
	}
	return rows.Never
}

// DueAt returns when the partition has to be in memory, in unix nanoseconds, or rows.Never.
func (c *Partition) DueAt() int64 {
	switch {
	case c.dropped && !c.sending(""):
		// Its rows are about to be deleted, and only its outbox still matters to anybody else.
		return rows.Never
	case c.failure != nil:
		// What memory takes for done may not be.
		return min(c.alarm.at, c.dueAt())
	}
	return c.dueAt()
}
