package lag

import (
	"fmt"
	"math"
	"strings"
	"time"
)

// timeToAct is the least time in which somebody could start more workers.
const timeToAct = 10 * time.Second

// judgeExpiry adds to the summary that tasks have been lost to their time to live, or are about to be.
func (q *queue) judgeExpiry() {
	if q.Expired > 0 {
		lost := fmt.Sprintf("%d tasks have lately expired unstarted", q.Expired)
		if q.Expired == 1 {
			lost = "1 task has lately expired unstarted"
		}
		if q.Cause != None {
			q.Summary += "; " + lost
		} else {
			// A queue that has got rid of its backlog in this way has not kept up.
			rest := strings.TrimPrefix(strings.TrimPrefix(strings.TrimPrefix(q.Summary, "idle"), "keeps up"), "; ")
			q.Cause, q.Summary = Expired, strings.TrimSuffix(lost+"; "+rest, "; ")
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
		q.Summary += fmt.Sprintf("; tasks expire unless they start within its time to live of %v", ttl)
	case ttl > 0 && q.Keyed && q.Held > q.Ready && q.Recent.Completed >= few && q.backlog()/q.CompleteRate > ttl.Seconds():
		// Keys decide how many run at once, so what the workers could do does not matter.
		q.Summary += fmt.Sprintf("; at this rate the backlog takes longer than its time to live of %v, so tasks %s", ttl, willExpire)
		q.DoneIn = 0
	case ttl > 0 && q.waiting && pace > 0 && float64(q.Ready)/pace > ttl.Seconds():
		q.warnOfExpiry(fmt.Sprintf("the backlog takes longer than its time to live of %v, so tasks %s", ttl, willExpire), (ttl - q.Age).Seconds())
	case still || pace == 0:
		// Without a pace, only those are worth a word that have less time left than they may well have to wait.
		if n, first := q.deadlines(func(d Deadline) bool { return still || d.In < q.Age.Seconds() }); n > 0 {
			q.Summary += fmt.Sprintf("; a time to live runs for %d of its ready tasks, and the first ends in %s", n, secondsText(first))
		}
	default:
		if n, first := q.deadlines(func(d Deadline) bool { return d.Place/pace > d.In }); n > 0 {
			q.warnOfExpiry(fmt.Sprintf("up to %d of its tasks %s before their turn, the first in %s", n, willExpire, secondsText(first)), first)
		}
	}
}

const willExpire = "will expire"

// ForeseesExpiry reports whether a summary says that tasks will expire at the present pace.
func ForeseesExpiry(summary string) bool { return strings.Contains(summary, willExpire) }

func secondsText(s float64) string {
	return spanText(time.Duration(min(max(s, 1), maxSeconds)) * time.Second)
}

// deadlines counts the tasks with some of the deadlines, and returns in how many seconds the first of these is.
func (q *queue) deadlines(which func(Deadline) bool) (n int64, first float64) {
	count, first := 0.0, math.Inf(1)
	for _, d := range q.Deadlines {
		if which(d) {
			count, first = count+d.Count, min(first, d.In)
		}
	}
	return min(int64(math.Round(count)), q.Ready), first
}

// warnOfExpiry says that ready tasks will expire, of which the first has so many seconds left.
func (q *queue) warnOfExpiry(text string, left float64) {
	q.Summary += "; " + text
	// A backlog that expires is never done, and a time for that would read as if all were well.
	q.Expiring, q.DoneIn = true, 0
	if left >= timeToAct.Seconds() && q.Pace > 0 && q.CappedBy == None && q.inTime() > q.Workers {
		q.Summary += fmt.Sprintf("; %d workers, started now, would get to the ready tasks in time", q.inTime())
	}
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
