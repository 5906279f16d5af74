package lag

import (
	"fmt"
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
	if q.TimeToLive == 0 || q.Ready+q.Held == 0 {
		return
	}
	// The rate of the last seconds is too low for workers that have just begun, so their pace counts unless a limit binds.
	pace := q.CompleteRate
	if q.limit() == None && !q.stalled {
		pace = max(pace, q.Pace*float64(q.Workers))
	}
	switch {
	case q.stopped(), q.Ready > 0 && (q.Workers == 0 || pace == 0 && q.Age > q.TimeToLive/2):
		q.Summary += fmt.Sprintf("; tasks expire unless they start within its time to live of %v", q.TimeToLive)
	case q.Keyed && q.Held > q.Ready && q.Recent.Completed >= few && q.backlog()/q.CompleteRate > q.TimeToLive.Seconds():
		// Keys decide how many run at once, so what the workers could do does not matter.
		q.Summary += fmt.Sprintf("; at this rate the backlog takes longer than its time to live of %v, so tasks will expire", q.TimeToLive)
		q.DoneIn = 0
	case q.waiting && pace > 0 && float64(q.Ready)/pace > q.TimeToLive.Seconds():
		q.Summary += fmt.Sprintf("; the backlog takes longer than its time to live of %v, so tasks will expire", q.TimeToLive)
		// A backlog that expires is never done, and a time for that would read as if all were well.
		q.Expiring, q.DoneIn = true, 0
		// No ready task has less time left than the oldest.
		if left := q.TimeToLive - q.Age; left >= timeToAct && q.Pace > 0 && q.CappedBy == None {
			n := whole(min(float64(q.Ready)/left.Seconds()/q.Pace, float64(q.Ready+q.Leased)))
			if n > q.Workers {
				q.Summary += fmt.Sprintf("; %d workers, started now, would get to the ready tasks in time", n)
			}
		}
	}
}
