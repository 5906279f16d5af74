package partition

import (
	"encoding/binary"
	"math"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/partition/ready"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// match gives ready tasks to waiting polls, in the order of both.
func (c *Partition) match() {
	if !c.begun() {
		return
	}
	c.noteDemand()
	// A poll should get the task that goes first, here or at a child: the one with the highest priority, and of these the
	// oldest. See Offer.before. The remaining polls go to the children below.
	c.serveOffers(true)
	var next *Poll
	for p := c.pollers.first; p != nil && !c.queue.Paused && !c.closing && !c.congested(); p = next {
		next = p.next
		c.serve(p)
		if len(p.Granted) == 0 {
			// Unless that is because of its kinds, no other poll would get anything either.
			if (p.FindsNothing() || c.gate != nil) && c.servable() {
				continue
			}
			break
		}
		c.endPoll(p)
		if p.reserved == 0 {
			c.answerServed(p)
		} else {
			c.lines.pollBytes += p.grantedBytes()
		}
	}
	c.noteDemand() // Serving may have made the first filter.
	c.serveOffers(false)
	c.seekAllowance()
	c.seekLoans()
	c.seekSlots()
	c.seekPermits()
	c.markWaiting()
	// A poll that does not wait may end empty only if there is nothing for it. So it stays while a ready task may be on
	// its way from the store into memory, unless it could not get that task either.
	if len(c.noWaits) > 0 && (c.queue.Paused || c.running() >= c.limits.Leases || !c.loading()) {
		left := 0
		around := c.surroundings()
		for _, p := range c.noWaits {
			if p.waiting && p.Origin == FromWorker && !c.queue.Paused && c.ready.ReadsAheadFor(&p.Selection, &around) {
				c.noWaits[left] = p
				left++
			} else if p.waiting && p.Origin == FromWorker {
				c.endPoll(p)
				// "There is no task" may rest on a lease whose write can still fail.
				c.answerOnceDurable(p)
			} else if p.gone && p.Origin == FromWorker {
				// serveOffers has just sent it to a child, whose offer may be out of date. There may be a task here, so
				// the poll is looked at again when it is back.
				continue
			} else {
				// For another partition, an empty answer does not claim that much: the poll goes on waiting there. The
				// list also has polls that were served, which this does not affect.
				c.cancelPoll(p)
			}
		}
		clear(c.noWaits[left:])
		c.noWaits = c.noWaits[:left]
	} else if len(c.noWaits) > 2*c.pollers.n {
		// With busy keys, loading may never end, and served polls must not pile up here.
		c.noWaits = slices.DeleteFunc(c.noWaits, func(p *Poll) bool { return !p.waiting && !p.gone })
	}
}

// congested reports whether polls have to wait for writes. A body stays in memory until its lease is durable, so
// otherwise many polls could pull a whole backlog into memory while the store is slow. The same goes for polls that
// wait for the rest of a run.
func (c *Partition) congested() bool {
	return max(c.grantedBytes, c.lines.pollBytes) >= c.maxGrantedBytes()
}

func (c *Partition) maxGrantedBytes() int { return max(c.limits.WindowBytes, c.limits.PollBytes) }

// keyedLeases is how many unwritten leases of tasks with keys make a partition congested. Each leads to many scattered rows, and
// workers ask for more the slower the store is. Without a limit, the writes of other queues would wait behind seconds of these.
const keyedLeases = 256

// leaseWeight returns how much a lease adds to grantedBytes. The tasks of a run share the rows of their key.
func (c *Partition) leaseWeight(t *ready.Task, constraints *rows.Constraints, p *Poll) int {
	if constraints.GetKey() == "" || p.MaxPerKey > 1 {
		return len(t.Body)
	}
	return max(len(t.Body), c.maxGrantedBytes()/keyedLeases)
}

// answerServed answers a poll that has got all its tasks.
func (c *Partition) answerServed(p *Poll) {
	p.Head = c.ready.HeadFor(&p.Selection).ForPolls(c.wall)
	c.stats.count(c.now, StatDispatched, len(p.Granted))
	if p.sync {
		c.stats.count(c.now, StatSyncMatched, len(p.Granted))
	}
	c.answerOnceDurable(p)
}

// begun reports whether the ready tasks are known well enough to choose among them. Right after loading, some may be in
// memory while others, of a higher priority, are still being read.
func (c *Partition) begun() bool {
	if !c.knowsTasks {
		c.knowsTasks = c.closing || !c.ready.Unread() && !c.timers.Unread() && !c.timers.Fetching()
	}
	return c.knowsTasks
}

// markWaiting marks the polls that are still waiting, so that what they get later counts as a sync match.
func (c *Partition) markWaiting() {
	// New polls are at the end of the list, so the first marked one ends the search. Polls from children do not: new
	// polls of workers are inserted before them.
	for p := c.pollers.last; p != nil && (!p.sync || p.Origin == FromChild); p = p.prev {
		p.sync = true
	}
}

// serve leases ready tasks to a poll until it is full or there are no more.
func (c *Partition) serve(p *Poll) {
	if c.gate != nil {
		c.servePermits(p)
		return
	}
	bytes := 0
	for p.room() > 0 && c.mayLease() && !c.ready.AtLimit() {
		t := c.ready.NextFor(&p.Selection)
		if t == nil {
			return
		}
		// If the batch is full, this closes it. That has to happen while t still counts as ready, because the lease
		// will be in the next batch.
		b := c.open()
		constraints, ok := c.mayHandOut(b, t)
		if !ok {
			continue
		}
		// The first task is always handed out. Otherwise one that is larger than the limit would block the queue.
		size := len(t.Body) + int(c.checkpoints[t.Seq])
		if bytes > 0 && bytes+size > c.limits.PollBytes {
			return
		}
		bytes += size
		c.handOut(b, t, constraints, p)
		if p.MaxPerKey > 1 {
			c.beginRun(p, t.Seq, constraints)
		}
	}
}

// mayHandOut returns the constraints of a task that goes next. If ok is false, it has expired or waits for its key, and is no longer ready.
func (c *Partition) mayHandOut(b *Batch, t *ready.Task) (constraints *rows.Constraints, ok bool) {
	if c.isExpired(t) {
		c.ready.Pop(t, false)
		c.expire(t)
		return nil, false
	}
	constraints = rows.BodyConstraints(t.Body)
	return constraints, constraints == nil || !c.sentBack(b, t, constraints)
}

func (c *Partition) handOut(b *Batch, t *ready.Task, constraints *rows.Constraints, p *Poll) {
	c.ready.Pop(t, true)
	c.unready(b, t)
	c.lease(b, t, constraints, p)
}

// isExpired reports whether a task's time to live is over.
func (c *Partition) isExpired(t *ready.Task) bool {
	// The time to live ends with the first lease. A negative time in the timer index means that a worker has had the
	// task, and then it must not disappear between two attempts.
	x := rows.BodyExpiresAt(t.Body)
	return x != 0 && x <= c.early() && t.DueAt >= 0
}

// lease leases a task, which has just left its state, to a poll.
func (c *Partition) lease(b *Batch, t *ready.Task, constraints *rows.Constraints, p *Poll) {
	c.stats.countPriority(c.now, t.Priority(), StatDispatched, 1)
	if p.sync {
		c.stats.countPriority(c.now, t.Priority(), StatSyncMatched, 1)
	}
	c.measures.Wait.observe(c.wall - t.ReadyAt)
	c.measures.LongestWait = max(c.measures.LongestWait, c.wall-t.ReadyAt)
	id, _ := rows.BodyID(t.Body) // checked when the body was read or written
	l := &heldLease{seq: t.Seq, kind: internKind(t.Body), Lease: rows.Lease{
		Attempt: min(t.Attempt, math.MaxInt32-1) + 1, ReadyAt: t.ReadyAt, ID: id, AddedAt: rows.BodyAddedAt(t.Body), Loc: t.Loc,
		Identity: p.Identity, LastError: t.LastError, Size: int32(len(t.Body)), Constraints: constraints, Heartbeat: p.Heartbeat,
		Extensions: c.leaseExtensions(p),
	}}
	if c.keepsHistory {
		l.Extensions = c.kindStats.WithKind(l.Extensions, l.taskKind())
	}
	l.first = t.Attempt == 0 && t.DueAt >= 0
	l.expiresAt = rows.BodyExpiresAt(t.Body)
	// The poll's lease time comes first, then the task's, then the queue's. Most tasks have no settings of their own,
	// and the flags show that without decoding the body.
	d := p.LeaseTime
	if t.Body[1]&(rows.BodyLeaseTime|rows.BodyMaxAttempts|rows.BodyRetry) != 0 {
		var full rows.Body
		if err := full.Decode(t.Body); err == nil {
			// The body leaves memory with the answer, so the lease keeps what a failure will need.
			l.Policy = rows.AttemptPolicy{MaxAttempts: full.MaxAttempts, Retry: full.Retry}
			if d == 0 {
				d = time.Duration(full.LeaseTime)
			}
		}
	}
	if d == 0 {
		d = c.queue.LeaseTime
	}
	// A random nonce keeps workers from guessing the tokens of others, and an old token from matching a later lease.
	l.Nonce, l.StartedAt, l.Duration, l.Deadline = c.rng.Uint64(), c.time(), int64(d), c.time()+int64(d)
	// There is no grace: this partition has measured the whole lease itself. See loadLeases.
	options := c.setOptions(l, t.Body)
	c.holdBody(l, t.Body, options)
	suspect := p.Isolates && c.isolate(l)
	l.ends = l.endAt(l.Deadline, timeoutGrace)
	b.PutRow(rows.SpaceLeases, c.m.UID, t.Seq, &l.Lease)
	c.ready.StoreUsedUp(&b.Batch, t)
	c.m.Counts.Leased++
	c.m.NoteLease(t.Body, c.wall)
	c.leases.add(l)
	c.useSlot()
	c.onLeased(b, l)
	weight := c.leaseWeight(t, constraints, p)
	b.granted += weight
	c.grantedBytes += weight
	p.Granted = append(p.Granted, grant{Seq: t.Seq, Nonce: l.Nonce, Attempt: l.Attempt, Deadline: c.now + c.timeLeft(l),
		Timeout: time.Duration(options.Timeout), HasCheckpoint: c.checkpoints[t.Seq] > 0, HasSteps: constraints.Has(rows.FlagSteps), Suspect: suspect, Alone: suspect && l.Isolation()&rows.Alone != 0,
		ReadyAt: t.ReadyAt, LastError: t.LastError, Body: t.Body, MaxAttempts: c.maxAttempts(l)})
}

// leaveReady updates rows and counts for a task that is no longer ready.
func (c *Partition) leaveReady(b *Batch, t *ready.Task) {
	c.unready(b, t)
	if !t.Outside {
		c.freeKeySlot(b, rows.BodyConstraints(t.Body))
	}
}

// unready is leaveReady for a task that keeps the slot of its key.
func (c *Partition) unready(b *Batch, t *ready.Task) {
	c.touch(t.Seq)
	if t.DueAt != 0 {
		// The row stays in the timer index until now, so that the task is not lost if the partition fails before it is
		// leased.
		c.timers.DeleteDue(&b.Batch, b.number, t.DueAt, t.Seq, t.Attempt)
		return
	}
	// A fresh task has no row that would have to go. The lease beside its body shows that it is no longer ready.
	c.m.Count(t.Loc.Priority, -1)
	c.lowAfter--
}

// expire ends a task whose time to live is over.
func (c *Partition) expire(t *ready.Task) {
	b := c.open()
	c.leaveReady(b, t)
	if t.ReadAhead() {
		c.hideFresh(t.Seq, b) // The window has yet to read its position.
	}
	ref := t.Ref()
	stored := rows.StoredTask{Seq: t.Seq, ID: ref.ID, AddedAt: rows.BodyAddedAt(t.Body), Loc: t.Loc, Size: len(t.Body), ErrorSize: len(t.LastError),
		Constraints: ref.Constraints, KeepCompleted: rows.BodyOptions(t.Body).KeepCompleted}
	c.erase(b, &stored, rows.Attempt{}, rows.EndingExpired)
	c.stats.countExpired(c.now)
}

// countBytes changes the size of what is stored. That could fall below 0, since earlier versions counted less.
func (c *Partition) countBytes(n int) { c.m.Bytes = max(c.m.Bytes+int64(n), 0) }

// erase ends a task that has left its state, unless it is completed and keeps is true. last is the attempt that was running, if any.
func (c *Partition) erase(b *Batch, t *rows.StoredTask, last rows.Attempt, how rows.Ending) {
	ref := t.Ref()
	if how == rows.EndingExpired {
		c.postFailure(b, ref, t.Loc, rows.Failure{})
	}
	stored := how
	if how == rows.EndingPurged || how == rows.EndingSelected {
		stored = rows.EndingCancelled
	}
	// A purge promises to delete.
	if how == rows.EndingNone || how == rows.EndingPurged || !c.keepUnfinished(b, t, last, stored) {
		c.deleteWhole(b, t)
		c.name(b, t, nil, how)
	}
	c.countBytes(-t.Size - t.ErrorSize)
	c.stepper().report(b, ref, how.Outcome(), nil, rows.ErrorParts{})
	c.onEnded(b, ref, how)
	if how == rows.EndingPurged || t.KeepCompleted == keepNothing {
		c.stepper().purged(b, ref)
	}
	c.lookups.Erase(t.Seq)
	// The sweep finds the id in this list later and deletes it.
	b.ended = append(b.ended, t.ID[:]...)
	b.ended = binary.BigEndian.AppendUint64(b.ended, t.Seq)
	// An id without a body stands for a completed task, so the most frequent ending needs no write here.
	if how != rows.EndingNone && how != rows.EndingSuperseded { // supersede writes its own
		row := rows.IDRow{Seq: t.Seq, AddedAt: t.AddedAt, Loc: t.Loc, Ending: stored, Sequence: t.Constraints.GetSequence()}
		if how == rows.EndingExpired {
			row.ExpiredAt = c.wall
		}
		b.PutID(c.m.UID, t.ID, &row)
	}
}
