package lag

import (
	"time"

	"github.com/switchyard-dev/switchyard/internal/diagnose/finding"
)

// growthTime is the least time from which the growth of a backlog is taken.
const growthTime = 15 * time.Second

// findGrowth finds a backlog that grows without adds. Tasks also become ready when their time comes or their parents
// end, which no rate shows. The counts of the last two minutes do, whatever the reason.
func (q *queue) findGrowth() {
	n := len(q.minutes)
	if n < 2 || !q.waiting || q.AddRate > q.CompleteRate {
		return
	}
	before, last := &q.minutes[n-2], &q.minutes[n-1]
	// A burst of adds that came just after a count is over, and no longer in the rate.
	burst := max(before.Added+last.Added-before.Completed-last.Completed, 0)
	grown := float64(q.Ready-before.Ready) - burst
	// Workers that take their tasks in batches make the number go up and down by that much.
	if q.Ready > last.Ready && last.Ready >= before.Ready && grown >= float64(enough+q.Leased+q.Free) && q.Now.Sub(before.Start) < memory {
		q.growth = grown / max(q.Now.Sub(before.Start.Add(time.Minute)), growthTime).Seconds()
	}
}

// inflow returns how many tasks become ready per second.
func (q *queue) inflow() float64 {
	if q.growth > 0 {
		return q.CompleteRate + q.growth
	}
	return q.AddRate
}

// keepsLetters reports whether the ready tasks are dead letters that no worker has been taking.
func (q *queue) keepsLetters() bool {
	return q.DeadLetters && q.Ready > 0 && q.Leased == 0 && q.Workers == 0 && !q.Paused
}

// explainLetters judges a dead-letter queue, which is never behind. An autoscaler pointed at it is meant to consume the
// letters, so workers are wanted as for any backlog.
func (q *queue) explainLetters() Explanation {
	q.findRates()
	q.findSince()
	q.findDemand()
	// In an ordered queue, only the first letter of each key is ready.
	q.Cause, q.Findings = DeadLetters, []finding.Finding{{Cause: finding.DeadLetters, Tasks: q.Ready + q.Held + q.Delayed}}
	q.advise()
	return q.Explanation
}
