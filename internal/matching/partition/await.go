package partition

import (
	"slices"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

// AwaitFor is a set of things that can happen to a task.
type AwaitFor uint8

// What an Await can wait for.
const (
	ForEnd      AwaitFor = 1 << iota // it has ended or died
	ForProgress                      // its worker has reported progress
	ForLeaseEnd                      // its lease is over
	ForLog                           // its log has grown
)

// Await is answered when something has happened to one of some tasks, and that is durable. The partition does not know
// what has happened before. So the caller submits an Await, then a Barrier, and then looks at the store.
type Await struct {
	Request
	IDs []routing.TaskID // must not change
	For AwaitFor
	// Closed is a result: the partition is leaving memory.
	Closed  bool
	waiting bool
}

func (a *Await) step(c *Partition) {
	if a.Closed = c.closing; a.Closed {
		c.answerNow(a, nil)
		return
	}
	if c.awaits == nil {
		c.awaits = map[routing.TaskID][]*Await{}
	}
	a.waiting = true
	for _, id := range a.IDs {
		c.awaits[id] = append(c.awaits[id], a)
	}
}

// CancelAwait has an Await answered, unless that is under way.
type CancelAwait struct{ Await *Await }

func (e CancelAwait) step(c *Partition) {
	if c.failure == nil && e.Await.waiting {
		c.removeAwait(e.Await)
		c.answerNow(e.Await, nil)
	}
}

func (c *Partition) removeAwait(a *Await) {
	a.waiting = false
	for _, id := range a.IDs {
		if rest := slices.DeleteFunc(c.awaits[id], func(other *Await) bool { return other == a }); len(rest) > 0 {
			c.awaits[id] = rest
		} else {
			delete(c.awaits, id)
		}
	}
}

// wakeAwaits answers those who wait for what has just happened to a task. Their answers go with the open batch, which has the
// change. Like the other hooks, it must not start a new one.
func (c *Partition) wakeAwaits(id routing.TaskID, what AwaitFor) {
	if len(c.awaits) == 0 {
		return
	}
	// With the list out of the table, removing thousands of callers from it does not take quadratic time.
	all := c.awaits[id]
	delete(c.awaits, id)
	for _, a := range all {
		switch {
		case !a.waiting: // It has named the task twice.
		case a.For&what == 0:
			c.awaits[id] = append(c.awaits[id], a)
		case len(c.pending) == 0:
			c.removeAwait(a)
			c.answerNow(a, nil) // Progress is not written.
		default:
			c.removeAwait(a)
			b := c.pending[len(c.pending)-1]
			b.Requests = append(b.Requests, &a.Request)
		}
	}
}

// takeAwaits empties the table, and returns each request once.
func (c *Partition) takeAwaits() (all []AnyRequest) {
	for _, list := range c.awaits {
		for _, a := range list {
			if a.waiting {
				a.waiting, a.Closed, all = false, true, append(all, a)
			}
		}
	}
	c.awaits = nil
	return all
}
