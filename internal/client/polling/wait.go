package polling

import (
	"time"

	"github.com/switchyard-dev/switchyard/api/reason"
)

// Grace is how long after its wait a poll is given up. The server ends it
// itself; this is for one that does not.
const Grace = 10 * time.Second

const (
	// earliestCutoff tells a timeout from a refusal.
	earliestCutoff = time.Second
	// shortWaitFor is how long polls stay short before one finds out whether they have to.
	shortWaitFor = 10 * time.Minute
	// Only its timeout ends a poll that a proxy has sent to a silent node. So polls wait for busyWait, until busyFor after the last task.
	busyWait = 2 * time.Second
	busyFor  = time.Minute
)

// Wait keeps a series of polls below the timeout of a proxy. One poll that is cut off may have met a restart, so it takes
// a second one after about the same time.
type Wait struct {
	Wanted     time.Duration
	cutoff     time.Duration // when the last poll was cut off; 0 once a poll has lasted longer
	shortUntil time.Time
	busyUntil  time.Time
}

// Next returns how long a poll that begins now may wait.
func (p *Wait) Next(now time.Time) time.Duration {
	wait := p.Wanted
	if now.Before(p.shortUntil) {
		wait = min(wait, p.cutoff/2)
	}
	if now.Before(p.busyUntil) {
		wait = min(wait, busyWait)
	}
	return wait
}

// Served notes that a poll has brought tasks.
func (p *Wait) Served(now time.Time) { p.busyUntil = now.Add(busyFor) }

// Polled takes the outcome of a poll.
func (p *Wait) Polled(start, end time.Time, err error) {
	took := end.Sub(start)
	switch {
	case err == nil && took > p.cutoff:
		p.cutoff = 0
		p.shortUntil = time.Time{}
	case err == nil, reason.Of(err) != "", took < earliestCutoff, took >= p.Next(start)+Grace: // nobody has cut it off
	default:
		if (took - p.cutoff).Abs() < took/4 {
			p.shortUntil = end.Add(shortWaitFor)
		}
		p.cutoff = took
	}
}
