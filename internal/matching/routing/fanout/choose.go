package fanout

import (
	"math/rand/v2"
	"sync"
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

// This file chooses the partition for an add (writeTo) and for a poll (choosePoll). Package routing has the arithmetic.

// writeTo is the partition where the search for a task starts.
func (k *known) writeTo(id routing.TaskID) int32 { return k.placement.Home(id) }

// WritePartition is the partition, of n, to which a task goes.
func WritePartition(id [16]byte, n int32) int32 { return routing.Uniform(n, routing.TaskBits(id)) }

// choosePoll chooses where a poll waits next, and for how long: by the backlogs, if they
// are known, else where this process has the fewest polls. The poll counts there until
// e.polls.end.
func (e *queueEntry) choosePoll(k *known, t *pollTurns, left time.Duration) (int32, time.Duration) {
	switch {
	case k.byBacklog:
		by, turn := k.polls, &t.empty
		if t.wasEmpty {
			by = k.bare
		}
		p := by.Choose(e.random.Next())
		e.polls.beginAt(p)
		if t.wasEmpty = k.backlogs[p] == 0; !t.wasEmpty {
			turn = &t.backlog
		}
		*turn++
		return p, routing.PollTurn(k.backlogs[p], *turn-1, left)
	case k.backlogs != nil:
		left = min(left, routing.ChooseAgain) // there may be a backlog by then
	}
	return e.polls.begin(k.counts.GetRead()), left
}

// pollTurns is what a poll carries from one turn to the next.
type pollTurns struct {
	empty, backlog int              // how often it has waited at partitions without backlog and with it
	wasEmpty       bool             // the last one
	waited         time.Duration    // before this turn
	stale          bool             // see PartitionPollTasksResponse
	head           routing.Head     // of the partition that was chosen last
	completions    *pollCompletions // nil for none
}

// pollCounts are the outstanding polls of this process by partition.
type pollCounts struct {
	mu    sync.Mutex
	n     []int32
	begun bool
	next  int32 // of those with as few polls, the one whose turn it is
	// heads has what the last poll of each partition has seen, and old is how many of them have waited long.
	heads    []routing.Head
	old      int
	favoured bool  // the last poll went to a partition that is behind
	helped   int32 // the last one that was found to be
}

// begin chooses the partition, of n, with the fewest polls and counts a poll there until
// end. Those with as few take turns, so that all partitions are polled as often: with
// chance instead, the ages of their backlogs would drift apart. That keeps a difference
// of ages as it is, though, so every other poll goes to a partition that is far behind.
func (c *pollCounts) begin(n int32) int32 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.begun {
		c.begun, c.next = true, rand.Int32N(n) // processes start at different places
	}
	c.grow(n)
	best := routing.Fewest(c.n[:n], c.next%n)
	if c.favoured = c.old > 0 && !c.favoured; c.favoured {
		// Polls that pile up there show that it has run out of tasks, or that a limit holds them back.
		var ok bool
		if c.helped, ok = routing.Behind(c.heads[:n], c.helped); ok && c.n[c.helped] <= 2*c.n[best] {
			c.n[c.helped]++
			return c.helped
		}
	}
	c.n[best]++
	c.next = (best + 1) % n
	return best
}

// beginAt counts a poll at partition p until end.
func (c *pollCounts) beginAt(p int32) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.grow(p + 1)
	c.n[p]++
}

func (c *pollCounts) grow(n int32) {
	for len(c.n) < int(n) {
		c.n, c.heads = append(c.n, 0), append(c.heads, routing.Head{})
	}
}

// end takes the end of a poll, and what it has seen.
func (c *pollCounts) end(p int32, head routing.Head) {
	c.mu.Lock()
	c.n[p]--
	if c.heads[p].Old() {
		c.old--
	}
	if c.heads[p] = head; head.Old() {
		c.old++
	}
	c.mu.Unlock()
}
