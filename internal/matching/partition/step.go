package partition

import "github.com/switchyard-dev/switchyard/internal/matching/rows"

// Step takes one event: a request, or the end of something that the partition has asked for. It only changes memory and
// collects rows. Tasks meet polls in Ready, once for all events of a turn, so that they share a batch and its sync.
func (c *Partition) Step(ev Event) {
	if c.abandoned {
		c.dismiss(ev)
		return
	}
	r, ok := ev.(AnyRequest)
	switch {
	case !ok:
		// The ends of work are taken even after a failure: the partition is idle only when all of its work has ended,
		// and some of it has callers who wait for the outcome.
		ev.step(c)
	case c.failure != nil:
		// Memory may contain changes that the store will never have. A decision based on them could lose a task or
		// hand it out twice.
		c.answerNow(r, c.failure)
	case !c.unique.park(r) && !c.waitsForLines(r) && !c.waitsForExpiry(r):
		r.step(c)
	}
}

// Ready does what follows from the events of a turn and from the time: it matches tasks with polls, turns to the
// neighbours with what is left over, and hands out the resulting work, each piece once. The lists of w must be empty.
func (c *Partition) Ready(w *Work) {
	if c.failure == nil {
		// Each step builds on the one before. Tasks that come due take part in matching; what matching leaves over is
		// forwarded; and forwarding may hold the writes back for a moment, until a poll arrives that can share them.
		c.addNewValues()
		c.tick()
		c.match()
		c.forward()
		c.checkBounds()
		c.tickAlarm()
		for !c.writesDelayed() {
			b := c.take()
			if b == nil {
				break
			}
			w.Batches = append(w.Batches, b)
		}
		// Some reads wait until nothing is pending. That is known only now, because take has just answered and dropped
		// an empty batch.
		c.plan()
		w.Reads, c.reads = c.reads, w.Reads
		w.Forwards, c.fwd.forwards = c.fwd.forwards, w.Forwards
		w.Jobs, c.jobs.begun = c.jobs.begun, nil
		c.underWay += len(w.Reads) + len(w.Forwards)
	}
	// Answers are handed out after a failure too: they are how everyone who waits learns of it.
	w.Answers, c.answers = c.answers, w.Answers
	w.Wake = c.now + int64(c.wake())
	w.Full = c.pendingBytes > c.limits.PendingBytes || len(c.unique.parked) > c.limits.PendingCalls
	w.Idle = c.idle()
	w.Failure = c.failure
}

// plan asks for the reads that keep the ready tasks and the timer index in memory filled.
func (c *Partition) plan() {
	if read, ok := c.ready.PlanRead(c.turn()); ok {
		c.reads = append(c.reads, readFresh{read})
	}
	if f, ok := c.timers.Refetch(c.drift, c.ready.DueRoom()); ok {
		c.reads = append(c.reads, FetchBodies{f})
	}
	c.planValues()
	c.planLines()
	c.planExpiry()
	c.planSweep()
	if count, ok := c.timers.PlanCount(c.key, c.timerTimes(), c.turn(), len(c.describes) > 0); ok {
		c.reads = append(c.reads, countDue{count})
	}
	around := c.surroundings()
	if read, ok := c.ready.PlanAhead(&around, &c.lookups); ok {
		c.reads = append(c.reads, readAhead{read})
	}
	for clock := range rows.Clocks {
		if read, ok := c.timers.PlanRead(clock, c.turn()); ok {
			c.reads = append(c.reads, readTimers{read})
		}
	}
}

// loading reports whether the store may have ready tasks that are about to be read into memory, or tasks are held
// back for a moment. Until that is over, it is not certain that there is no task for a poll.
func (c *Partition) loading() bool {
	return c.ready.FreshComing() || c.linesMoving() || c.awaitsAllowance() || c.ready.AwaitsLoan() || c.awaitsSlots() || c.congested() || c.successorComing() ||
		c.dueComing() || (c.gate != nil && c.gate.Expecting() && c.ready.Len() > 0)
}
