package switchyard

import (
	"time"

	"github.com/switchyard-dev/switchyard/api/reason"
)

const (
	// earliestCutoff tells a timeout from a refusal.
	earliestCutoff = time.Second
	// shortWaitFor is how long polls stay short before one finds out whether they have to.
	shortWaitFor = 10 * time.Minute
)

// pollWait keeps a series of polls below the timeout of a proxy. One poll that is cut off may have met a restart, so it takes
// a second one after about the same time.
type pollWait struct {
	wanted     time.Duration
	cutoff     time.Duration // when the last poll was cut off; 0 once a poll has lasted longer
	shortUntil time.Time
}

// next returns how long a poll that begins now may wait.
func (p *pollWait) next(now time.Time) time.Duration {
	if now.Before(p.shortUntil) {
		return min(p.wanted, p.cutoff/2)
	}
	return p.wanted
}

// polled takes the outcome of a poll.
func (p *pollWait) polled(start, end time.Time, err error) {
	took := end.Sub(start)
	switch {
	case err == nil && took > p.cutoff:
		p.cutoff, p.shortUntil = 0, time.Time{}
	case err == nil, reason.Of(err) != "", took < earliestCutoff, took >= p.next(start)+pollGrace: // nobody has cut it off
	default:
		if (took - p.cutoff).Abs() < took/4 {
			p.shortUntil = end.Add(shortWaitFor)
		}
		p.cutoff = took
	}
}
