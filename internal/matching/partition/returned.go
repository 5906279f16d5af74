package partition

import (
	"slices"

	"github.com/switchyard-dev/switchyard/internal/matching/partition/timers"
)

// A task that goes back to the ready ones passes through the timer index, since its body is only in the store. A request
// that returns tasks is answered when they are ready. Otherwise a poll right after it would get a task of a lower
// priority, or none.

// returned is a request that has returned tasks.
type returned struct {
	request AnyRequest
	tasks   []*timers.Timer // that may not be ready yet; nil for one that is held
	round   uint64          // of unique values, after which the held ones know whether they may run
}

// answerReturned answers a request when the tasks that it has returned are ready, and everything is durable.
func (c *Partition) answerReturned(r AnyRequest, tasks []*timers.Timer) {
	if len(tasks) == 0 {
		c.answerOnceDurable(r)
		return
	}
	c.returning = append(c.returning, returned{r, tasks, c.unique.rounds + 2})
}

// noteReturned answers the requests whose tasks have become ready in the meantime.
func (c *Partition) noteReturned() {
	c.returning = slices.DeleteFunc(c.returning, func(r returned) bool {
		for _, u := range r.tasks {
			if u == nil && c.successorComing() && c.unique.rounds < r.round || u != nil && !c.isBack(u) {
				return false
			}
		}
		c.answerOnceDurable(r.request)
		return true
	})
}

// isBack reports whether a returned task is ready, or will not be soon.
func (c *Partition) isBack(u *timers.Timer) bool {
	// Without room in memory, tasks wait until others have been handed out, and the request must not.
	return !u.Waiting() || c.closing || u.At > c.timerTimes()[timers.Pauses] || !c.roomForDue() || c.timers.Beyond(timers.Pauses, u)
}
