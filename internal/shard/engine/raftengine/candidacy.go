package raftengine

import (
	"sync"
	"time"
)

// candidacy keeps two members that need each other's vote from standing in one term, because a split vote costs a whole
// election timeout.
//
// A member stands only if it has granted no pre-vote since it asked for its own, and then grants none for that term. For both
// to stand, each would have to answer the other before asking, which cannot be.
//
// Every refusal ends with time, so a member whose own requests are lost cannot keep another from being elected.
type candidacy struct {
	mu sync.Mutex
	// asked is when this member asked for pre-votes. It is zero once that round is over or void.
	asked time.Time
	// term is the last one in which this member stood, and stood is when.
	term  uint64
	stood time.Time
}

// ask begins a round of pre-votes.
func (c *candidacy) ask(now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.asked = now
}

// finish ends the round, and reports whether this member now stands in the term.
func (c *candidacy) finish(won bool, term uint64, now time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	stands := won && !c.asked.IsZero()
	c.asked = time.Time{}
	if stands {
		c.term = term
		c.stood = now
	}
	return stands
}

// stand notes that Raft has begun an election, which it also does without a round of ours.
func (c *candidacy) stand(term uint64, now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.term = term
	c.stood = now
}

// withdraw notes that Raft has not begun the election after all.
func (c *candidacy) withdraw() {
	c.stand(0, time.Time{})
}

// grant decides on another member's pre-vote for a term. Of two whose requests cross, the preferred one goes on.
func (c *candidacy) grant(term uint64, preferred bool, now time.Time, electionTimeout time.Duration) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if term <= c.term && now.Sub(c.stood) < electionTimeout {
		return false
	}
	// A round without answers lasts a whole timeout, so the other member gets its second half.
	if !preferred && !c.asked.IsZero() && now.Sub(c.asked) < electionTimeout/2 {
		return false
	}
	c.asked = time.Time{}
	return true
}
