package partition

import (
	"math"
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

const (
	// minSleep keeps a rate limit from waking the partition for each task; those of a millisecond go together.
	minSleep = int64(time.Millisecond)
	// maxSleep bounds how long it takes to notice that the wall clock has jumped past the time of a delayed task.
	maxSleep = time.Second
)

// Step takes one event: a request, or the end of something that the partition has asked for. It only changes memory and
// collects rows. Tasks meet polls in Ready, once for all events of a turn, so that they share a batch and its sync.
func (c *Partition) Step(ev any) {
	if c.abandoned {
		c.dismiss(ev)
		return
	}
	// These end work, or the partition itself. They are taken even after a failure, because the partition is idle only
	// when all of its work has ended, and some of it has callers who wait for the outcome.
	switch ev := ev.(type) {
	case Written:
		c.written(ev.Batch)
		return
	case WriteFailed:
		c.writeFailed(ev.Batch, ev.Err)
		return
	case freshTasks:
		c.gotFresh(ev)
		return
	case timerRows:
		c.gotTimers(ev)
		return
	case countedDue:
		c.gotCount(ev)
		return
	case fetchedBodies:
		c.gotBodies(ev)
		return
	case foundValues:
		c.gotValues(ev)
		return
	case foundLines:
		c.gotLines(ev)
		return
	case sweptIDs:
		c.gotSweep(ev)
		return
	case rows.Expired:
		c.gotExpired(ev)
		return
	case ReadFailed:
		c.readFailed(ev.Err)
		return
	case PollReturned:
		c.back(ev)
		return
	case OfferReturned:
		c.offerEnded(ev)
		return
	case SchedulesFired:
		c.schedulesFired(ev)
		return
	case ForwardCancelled:
		c.ended()
		return
	case ShareSlots:
		c.ended()
		ev.holder.Answered()
		return
	case AllowanceAnswered:
		c.allowanceAnswered(ev)
		return
	case AllowanceReturned:
		c.allowanceReturned(ev)
		return
	case Fail:
		c.fail(ev.Err)
		return
	}
	// After a failure, memory may contain changes that the store will never have. A decision based on them could lose a
	// task or hand it out twice, so no request is looked at any more.
	if c.failure != nil {
		if r, ok := ev.(AnyRequest); ok {
			c.answerNow(r, c.failure)
		}
		return
	}
	if !c.waitsForValues(ev) && !c.waitsForLines(ev) && !c.waitsForExpiry(ev) {
		c.handle(ev)
	}
}

// handle takes an event that may change the partition.
func (c *Partition) handle(ev any) {
	switch ev := ev.(type) {
	case *Add:
		c.add(ev)
	case *Poll:
		c.fwd.polled(ev, c.now)
		c.poll(ev)
	case *Offer:
		c.offer(ev)
	case WithdrawOffer:
		c.withdraw(ev.Offer)
	case RootLoaded:
		// While the root was not in memory, offers failed, and the next one has been postponed.
		c.fwd.offerAt = 0
		if c.limit != nil && c.limit.holder != nil {
			c.limit.holder.Retry()
		}
		if c.slots != nil {
			c.slots.Retry()
		}
	case *CollectSlots:
		c.collectSlots(ev)
	case *GrantSlots:
		c.grantSlots(ev)
	case *TakeAllowance:
		c.takeAllowance(ev)
	case *ReturnAllowance:
		c.returnAllowance(ev)
	case *EditSchedule:
		c.editSchedule(ev)
	case *CancelWorker:
		c.cancelWorker(ev)
	case CancelPoll:
		c.cancelPoll(ev.Poll)
	case *Settle:
		c.settle(ev)
	case *BeginLookup:
		c.beginLookup(ev)
	case *Barrier:
		// Barriers can overtake each other, and a placement that was confirmed must stay confirmed.
		c.placement = max(c.placement, ev.Placement)
		c.answerOnceDurable(ev)
	case *Remove:
		c.remove(ev)
	case *Trim:
		c.trim(ev)
	case OldestDeath:
		c.noteDeath(ev.At)
	case *Reschedule:
		c.changeStart(ev)
	case *Redrive:
		c.redrive(ev)
	case *Move:
		c.move(ev)
	case *UpdateTasks:
		c.updateTasks(ev)
	case *PutOperation:
		c.putOperation(ev)
	case *ApplyPlan:
		c.applyPlan(ev)
	case *PostNotes:
		c.postNotes(ev)
	case *DescribeWatches:
		ev.Crowded = c.crowded()
		c.answerNow(ev, nil)
	case *CheckIn:
		c.checkIn(ev)
	case *UpdateLane:
		c.updateLane(ev)
	case *DescribeOutbox:
		ev.Sending = c.sending(ev.Queue)
		c.answerOnceDurable(ev)
	case *ForgetReceipts:
		c.forgetReceipts(ev)
	case EndLookup:
		c.endLookup()
	case *Drop:
		c.drop(ev)
	case *Describe:
		ev.asked = c.timerTimes()
		c.describe(ev)
	case *Survey:
		c.survey(ev)
	case Configure:
		c.configure(ev.Settings, c.ready.rates.share)
	case SetShare:
		c.setShare(ev.Share)
	case Close:
		c.close()
	default:
		panic("matching: unknown event")
	}
}

// Ready does what follows from the events of a turn and from the time: it matches tasks with polls, turns to the
// neighbours with what is left over, and hands out the resulting work, each piece once. The lists of w must be empty.
func (c *Partition) Ready(w *Work) {
	if c.failure == nil {
		// Each step builds on the one before. Tasks that come due take part in matching; what matching leaves over is
		// forwarded; and forwarding may hold the writes back for a moment, until a poll arrives that can share them.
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

// tick does what is due because of the time alone.
func (c *Partition) tick() {
	c.noteNow()
	c.resumeAskers()
	c.fireSchedules()
	c.startExpiry()
	c.expireLeases()
	c.promote()
	c.storeMarks()
	c.noteReturned()
	if c.now >= c.nextSweep {
		c.nextSweep = c.now + sweepEvery
		c.startSweep()
		c.sweepPasses()
		c.sweepUsedUp()
		c.history.prune(c.now, goneTTL)
		c.history.pruneKinds()
		c.forgetExpired()
	}
}

// plan asks for the reads that keep the ready tasks and the timer index in memory filled.
func (c *Partition) plan() {
	c.planFresh()
	c.planUnfetched()
	c.planValues()
	c.planLines()
	c.planExpiry()
	c.planCount()
	for _, s := range [...]*timerIndex{&c.delays, &c.pauses} {
		if s.wantsRead(c.inFlight+len(c.pending) == 0) {
			s.reading, s.readFrom = true, c.durable
			c.reads = append(c.reads, readTimers{afterAt: s.horizonAt, afterSeq: s.horizonSeq, limit: c.limits.TimerWindow / 2})
		}
	}
}

// loading reports whether the store may have ready tasks that are about to be read into memory, or tasks are held
// back for a moment. Until that is over, it is not certain that there is no task for a poll.
func (c *Partition) loading() bool {
	return c.freshComing() || c.linesMoving() || c.fetches > 0 || c.awaitsAllowance() || c.awaitsSlots() || c.congested() || c.successorComing() ||
		c.roomForUnfetched() || (c.delays.mayBeDue(c.wall) || c.pauses.mayBeDue(c.timerNow(&c.pauses))) && c.roomForDue()
}

// wake returns how long the partition can do without an event. It is asked at the end of a turn and must mirror
// everything that tick, match and forward do because of the time alone. If a condition is missing here, its step
// happens too late, with the next event. If one is included that is due but cannot be acted on yet, the runner spins.
func (c *Partition) wake() time.Duration {
	// After a failure nothing is done because of the time, and the times below stay in the past. The work that is under
	// way ends with events.
	if c.failure != nil {
		return time.Duration(sweepEvery)
	}
	w := min(c.nextSweep-c.now, c.alarmWake(), c.scheduleWake(), c.countWake())
	if at := c.deadDueAt(); at != rows.Never {
		w = min(w, at-c.early())
	}
	if !c.expiry.busy {
		w = min(w, max(c.expiry.at-c.early(), 0))
	}
	if c.unique.round == nil && !c.closing {
		w = min(w, c.unique.lapses.Next-c.time())
	}
	if d, ok := c.leases.first(); ok {
		w = min(w, d-c.time())
		if !c.closing {
			w = min(w, c.noted.Time+noteLeasedEvery-c.time())
		}
	}
	// Scheduled tasks that are due and still here wait for something other than the time: for room in memory, or for
	// the batch that schedules them to be durable. Both come with an event.
	if at, ok := c.delays.first(); ok && at > c.wall {
		w = min(w, at-c.wall, int64(maxSleep))
	}
	if at, ok := c.pauses.first(); ok && at-rows.OwnTime > c.time() {
		w = min(w, at-rows.OwnTime-c.time())
	}
	if at := c.forwardWake(); at != math.MaxInt64 {
		w = min(w, at-c.now)
	}
	// A task that waits for a rate limit matters only if a poll could take it then: one that waits here, or one that
	// the parent would send for an offer.
	if c.pollers.n > 0 || c.fwd.hasParent {
		if at, ok := c.ready.limitedUntil(); ok {
			w = min(w, max(at-c.now, minSleep))
		}
	} else if c.leases.len() > 0 && (c.ready.limit != nil || len(c.ready.buckets) > 0) {
		// While all workers are busy, one turn notes that the limit has ceased to hold tasks back; see rateLimited.
		// No poll has made the keys without a token step aside, so that is done here.
		c.ready.next()
		if at, ok := c.ready.limitedUntil(); ok && at > c.now {
			w = min(w, max(at-c.now, minSleep))
		}
	}
	if at := min(c.allowanceWake(), c.slotsWake()); at != math.MaxInt64 {
		w = min(w, max(at-c.now, minSleep))
	}
	return time.Duration(w)
}
