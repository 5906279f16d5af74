package lag

import (
	"math"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/internal/diagnose/finding"
)

// timeToAct is the least time in which somebody could start more workers.
const timeToAct = 10 * time.Second

// judgeExpiry reports tasks that have expired, or are about to.
func (q *queue) judgeExpiry() {
	if q.Expired > 0 {
		lost := finding.Finding{Cause: finding.TasksExpired, Tasks: q.Expired}
		if q.Cause != None && q.Cause != Retrying {
			q.report(lost)
		} else {
			// A queue that lost its backlog to expiry has not kept up.
			rest := slices.DeleteFunc(q.Findings, func(f finding.Finding) bool { return f.Cause == finding.Idle || f.Cause == finding.KeepingUp })
			q.Cause, q.Findings = Expired, slices.Insert(rest, 0, lost)
		}
	}
	if q.Ready+q.Held == 0 {
		return
	}
	// The rate of the last seconds is too low for workers that have just begun, so their pace counts unless a limit binds.
	pace := q.CompleteRate
	if q.limit() == None && !q.stalled {
		pace = max(pace, q.Pace*float64(q.Workers))
	}
	ttl, still := q.TimeToLive, q.stopped() || q.Ready > 0 && q.Workers == 0
	switch {
	case ttl > 0 && (still || q.Ready > 0 && pace == 0 && q.Age > ttl/2):
		q.report(finding.Finding{Cause: finding.TasksMayExpire, Time: ttl})
	case ttl > 0 && q.Keyed && q.Held > q.Ready && q.Recent.Completed >= few && q.backlog()/q.CompleteRate > ttl.Seconds():
		// Keys limit how many tasks run at once, so more workers would not save any.
		q.willExpire(0, ttl, 0)
	case ttl > 0 && q.waiting && pace > 0 && float64(q.Ready)/pace > ttl.Seconds():
		q.willExpire(0, ttl, ttl-q.Age)
	case still || pace == 0:
		// Without a pace, mention only tasks that have less time left than the oldest has already waited.
		if n, first := q.deadlines(func(d Deadline) bool { return still || d.In < q.Age.Seconds() }); n > 0 {
			q.report(finding.Finding{Cause: finding.TasksMayExpire, Tasks: n, Time: first})
		}
	default:
		if n, first := q.deadlines(func(d Deadline) bool { return d.Place/pace > d.In }); n > 0 {
			q.willExpire(n, first, first)
		}
	}
}

// deadlines counts the tasks whose deadlines match, and returns the time until the first of them.
func (q *queue) deadlines(match func(Deadline) bool) (n int64, first time.Duration) {
	count, seconds := 0.0, float64(maxSeconds)
	for _, d := range q.Deadlines {
		if match(d) {
			count, seconds = count+d.Count, min(seconds, d.In)
		}
	}
	return min(int64(math.Round(count)), q.Ready), time.Duration(max(seconds, 1)) * time.Second
}

// willExpire reports that tasks will expire. left is the time in which more workers could still save them.
func (q *queue) willExpire(tasks int64, d, left time.Duration) {
	f := finding.Finding{Cause: finding.TasksWillExpire, Tasks: tasks, Time: d}
	if left >= timeToAct && q.Pace > 0 && q.CappedBy == None && q.inTime() > q.Workers {
		f.Remedies = []finding.Remedy{{Action: finding.ScaleWorkers, Value: float64(q.inTime())}}
	}
	q.report(f)
	// A time until done would suggest that all is well.
	q.DoneIn = 0
}

// inTime returns how many workers would start all tasks that can still be saved before they expire. Pace must be known.
func (q *queue) inTime() int {
	var need float64 // tasks per second
	meet := func(place, in float64) {
		if in >= timeToAct.Seconds() {
			need = max(need, place/in)
		}
	}
	for _, d := range q.Deadlines {
		meet(d.Place, d.In)
	}
	// No task has more time left than the queue allows. Where no deadline is known, that of the oldest has to do for all.
	if meet(q.backlog(), q.TimeToLive.Seconds()); len(q.Deadlines) == 0 {
		meet(float64(q.Ready), (q.TimeToLive - q.Age).Seconds())
	}
	return whole(min(need/q.Pace, q.backlog()+float64(q.Leased)))
}
