package partition

import "slices"

// How a partition ends, and what becomes of the work that it has under way.
//
// A partition fails when a write or a read fails, or when another node has taken it. Its memory may then contain
// changes that the store will never have. So it decides nothing any more and refuses everything that waits; the next
// owner starts from what is durable. But work that is under way continues, and the partition takes its ends as usual:
// each write has callers who want to know the outcome, and a poll that is at another partition may come back with
// tasks.

// fail ends the partition early. It refuses everything that waits, and all later requests, with err.
func (c *Partition) fail(err error) {
	// The first error is the cause. Others are often its consequences.
	if c.failure != nil {
		return
	}
	c.failure = err
	for _, b := range c.pending {
		for _, r := range b.Requests {
			c.answerNow(r, err)
		}
	}
	// The bytes must go with the batches. Otherwise Work.Full stays set, the runner leaves calls in its queue, and it
	// does not exit while there are any: the partition would be unreachable until the node restarts.
	c.pending, c.pendingBytes = nil, 0
	for p := c.pollers.first; p != nil; p = c.pollers.first {
		c.pollers.remove(p)
		c.answerNow(p, err)
	}
	for _, d := range c.describes {
		c.answerNow(d, err)
	}
	c.describes = nil
	for _, r := range c.waitingRequests() {
		c.answerNow(r, err)
	}
	c.returning, c.expiry.waiting, c.expiry.held = nil, nil, nil
	c.unique.parked = nil
	c.lines = lineReads{}
	c.closing = true
	// The cancellation that this may request is dropped with the other calls that were not begun: the runner breaks off
	// all calls to other partitions anyway.
	c.closeForwarding()
	c.fwd.forwards = nil
}

// waitingRequests returns the requests that wait for tasks to become ready or to expire, for unique values, for the ends
// of tasks, or for a limit. It forgets the last two of these.
func (c *Partition) waitingRequests() []AnyRequest {
	all := slices.Concat(c.expiry.waiting, c.expiry.held, c.unique.parked, c.lines.requests(), c.takeAwaits(), c.endedTakes(true))
	for _, r := range c.returning {
		all = append(all, r.request)
	}
	return all
}

// idle reports whether the partition may leave memory: nothing waits to be written, and no write, read or call to
// another partition is under way. Each of these ends with an event that some partition must take, because only it can
// answer the callers who wait for it.
func (c *Partition) idle() bool {
	return len(c.pending) == 0 && c.inFlight == 0 && c.underWay == 0
}

// readFailed takes the end of a read that has no result. The read is not repeated. Another node may have taken the
// partition, and then only loading it again can help; in all other cases that helps too.
func (c *Partition) readFailed(err error) {
	c.underWay--
	c.fail(err)
}

// ended counts the end of a read or of a call to another partition, and reports whether its result still matters.
func (c *Partition) ended() bool {
	c.underWay--
	return c.failure == nil
}

// Abandon ends a partition whose Step or Ready has panicked. A change may have been made halfway, so memory is only
// used to find out who is waiting. Everyone is answered with err, except callers whose write is under way; they get its
// outcome.
//
// events are the events of the turn, with nil for those that were finished. The first other one is the one that
// panicked, if it was in Step. out is the work of the turn, of which nothing has begun.
func (c *Partition) Abandon(err error, out *Work, events []Event) {
	// After a panic, one request may be in several lists, or answered and still in one. It must be answered exactly
	// once: after the first answer, its memory may already belong to another request.
	waiting := map[*Request]struct{}{}
	add := func(r answerable) {
		if b := r.Base(); !slices.Contains(c.answers, b) {
			waiting[b] = struct{}{}
		}
	}
	for _, b := range c.pending {
		for _, r := range b.Requests {
			add(r)
		}
	}
	// These batches were taken but not handed over, so no event will end them.
	for _, b := range out.Batches {
		c.inFlight--
		for _, r := range b.Requests {
			add(r)
		}
	}
	out.Reset()
	c.failure, c.abandoned = err, true
	// The list may be damaged. Counting keeps a cycle in it from holding up the goroutine.
	for p, n := c.pollers.first, 0; p != nil && n <= c.pollers.n; p, n = p.next, n+1 {
		add(p)
	}
	for _, d := range c.describes {
		add(d)
	}
	for _, r := range c.waitingRequests() {
		add(r)
	}
	for _, of := range c.fwd.offers {
		c.endOffer(of, false)
	}
	// These calls were not begun either, so their polls will not come back.
	for _, f := range c.fwd.forwards {
		switch f := f.(type) {
		case ForwardPoll:
			add(f.P)
		case PollChild:
			add(f.P)
			c.endOffer(f.Offer, false)
		}
	}
	c.pending, c.pendingBytes, c.fwd.forwards = nil, 0, nil
	c.unique.parked = nil
	current := true
	for _, ev := range events {
		switch {
		case ev == nil:
		case !current:
			c.dismiss(ev)
		default:
			current = false
			// The event that panicked has been counted if it ended some work, so it must not go through dismiss. But
			// its request may not be in any list yet.
			switch ev := ev.(type) {
			case PollReturned:
				add(ev.P)
			case *Offer:
				c.endOffer(ev, false)
			case AnyRequest:
				add(ev)
			}
		}
	}
	for r := range waiting {
		r.Err = err
		c.answers = append(c.answers, r)
	}
}

// dismiss takes an event after Abandon. It counts ended work and answers requests, without touching anything else.
func (c *Partition) dismiss(ev Event) {
	switch ev := ev.(type) {
	case Written:
		c.inFlight--
	case WriteFailed:
		c.inFlight--
		for _, r := range ev.Batch.Requests {
			c.answerNow(r, ev.Err)
		}
	case ReadFailed, freshTasks, aheadTasks, timerRows, countedDue, fetchedBodies, foundLines, sweptIDs, foundValues, scannedValues, expiredTasks, OfferReturned, SchedulesFired, ForwardCancelled, ShareSlots, AllowanceAnswered, AllowanceReturned, TokensLent, LimitAnswered:
		c.underWay--
	case PollReturned:
		c.underWay--
		if ev.Offer != nil {
			c.endOffer(ev.Offer, false)
		}
		// Tasks that the poll was given are leased by another partition, which has not failed.
		if ev.Tasks > 0 {
			c.answerNow(ev.P, nil)
		} else {
			c.answerNow(ev.P, c.failure)
		}
	case AnyRequest:
		c.answerNow(ev, c.failure)
	}
}
