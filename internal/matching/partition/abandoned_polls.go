package partition

import (
	"maps"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/partition/pollers"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/timers"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// An attempt counts only if a worker got the task. A lease is durable before its answer is sent, so only the worker can know that
// the answer was lost. It gives each poll an ID, which is stored with the poll's leases, and abandons those that have failed.
//
// This rests on one invariant: an answer has all leases of its poll's ID, or it has none and the worker abandons the poll. So a poll
// that may have been given tasks is never sent on or repeated; see fanout.MayHaveLeased.

const (
	// maxAbandoned is the size of a generation of abandonedPolls.
	maxAbandoned = 5000
	// abandonedStored is for how long the next owner learns of an abandoned poll, which may be waiting for it to load the partition.
	abandonedStored = int64(time.Minute)
)

// AbandonPolls ends polls, and puts back the tasks that were leased to them.
type AbandonPolls struct {
	Request
	IDs      map[rows.PollID]bool // must not have 0
	Released int                  // result
}

func (a *AbandonPolls) step(c *Partition) {
	c.abandonedPolls.add(a.IDs, c.now)
	c.eachPoll(func(p *Poll) {
		if a.IDs[p.Ref.ID] {
			p.Stale = true
			p.Abandoned = true
			c.cancelPoll(p)
		}
	})
	var lost []*heldLease
	for _, l := range c.leases.heap {
		if a.IDs[l.Poll().ID] {
			lost = append(lost, l)
		}
	}
	back := make([]*timers.Timer, len(lost))
	for i, l := range lost {
		b := c.open()
		c.endLease(b, l)
		back[i] = c.putBack(b, l)
	}
	a.Released = len(lost)
	c.stats.count(c.now, StatUndelivered, len(lost))
	c.freeSlotsOf(a.IDs)
	// A former owner does not have the leases of its successor. The store refuses its writes, so the answer waits for one even if
	// nothing has changed. No task has the sequence number 0.
	c.open().DeleteRow(rows.SpaceLate, c.m.UID, 0)
	if c.abandonedPolls.stored {
		for _, id := range slices.Sorted(maps.Keys(a.IDs)) {
			c.m.Abandoned.Add(id, c.time()+abandonedStored)
		}
	}
	c.answerReturned(a, back)
}

func (c *Partition) isAbandoned(id rows.PollID) bool {
	return c.abandonedPolls.has(id) || c.m.Abandoned.Has(id)
}

// forgetAbandoned forgets old polls. The next batch stores that.
func (c *Partition) forgetAbandoned() {
	c.abandonedPolls.forgetOld(c.now)
	if c.time() >= c.m.Abandoned.Until {
		c.m.Abandoned = rows.Abandoned{}
	}
}

// freeSlotsOf frees the slots of tasks that were cancelled while they were leased to some polls.
func (c *Partition) freeSlotsOf(polls map[rows.PollID]bool) {
	var unused []*heldLease
	for _, l := range c.stopping.heap {
		if polls[l.Poll().ID] {
			unused = append(unused, l)
		}
	}
	for _, l := range unused {
		c.stopped(l)
	}
}

// abandonedBy returns until when an expired lease stays because its poll may yet be abandoned, on the partition's clock. That can be
// in the past.
//
// If the way back falls silent, the worker notices only when the poll times out, which may be after a short lease has expired.
// Waiting for that would also delay the retry after a worker's crash. So it is done only where there is no retry, or where the owner
// that was to send the answer is gone.
func (c *Partition) abandonedBy(l *heldLease) int64 {
	seconds := l.Poll().AbandonSeconds
	if seconds == 0 || (!l.inherited() && !lastAttempt(l.Attempt, c.maxAttempts(l))) {
		return 0
	}
	// The lease has not been extended, so this is its start, postponed by the time without an owner.
	start := l.Deadline - l.Duration
	return start + int64(seconds)*int64(time.Second)
}

// abandonedPolls remembers IDs in case their polls are still on their way here. It keeps two generations, which bounds its size.
type abandonedPolls struct {
	current, previous map[rows.PollID]bool
	since             int64 // when the current generation began, on the monotonic clock
	// stored says that the feature level lets the meta row have the newest ones.
	stored bool
}

func (a *abandonedPolls) has(id rows.PollID) bool {
	return a.current[id] || a.previous[id]
}

func (a *abandonedPolls) add(ids map[rows.PollID]bool, now int64) {
	if len(a.current) >= maxAbandoned {
		a.rotate(now)
	}
	if a.current == nil {
		a.current = map[rows.PollID]bool{}
	}
	for id := range ids {
		a.current[id] = true
	}
}

// forgetOld forgets the polls that were abandoned much longer ago than any poll waits.
func (a *abandonedPolls) forgetOld(now int64) {
	if now-a.since > pollers.TTL {
		a.rotate(now)
	}
}

func (a *abandonedPolls) rotate(now int64) {
	*a = abandonedPolls{previous: a.current, since: now, stored: a.stored}
}
