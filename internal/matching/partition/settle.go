package partition

import (
	"fmt"
	"time"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/timers"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

type settleKind uint8

// What a worker does with its leases.
const (
	SettleComplete settleKind = iota // the tasks are done
	SettleFail                       // the attempts have failed; the tasks are retried or become dead
	SettleRelease                    // the tasks go back to their places, and the attempts do not count
	SettleExtend                     // the leases get new deadlines
	SettleReport                     // the leases stay as they are; the items may have progress and checkpoints
	SettleAdmit                      // the leases stay as they are; the items ask whether steps fit on a full disk
)

// Settle ends leases, or extends them.
type Settle struct {
	Request
	Kind settleKind
	// AcceptExpired is for the caller, which then completes the tasks of Lost items with Remove if it can.
	AcceptExpired bool
	// Unstarted is for SettleRelease: no work on the tasks has begun.
	Unstarted bool
	Items     []settleItem
	// Unread is for the caller, which counts the messages that completed tasks have left.
	Unread []int32
	one    [1]settleItem // memory for Items, since most calls have one
}

func (e *Settle) step(c *Partition) { c.settle(e) }

// Make makes Items with n elements.
func (e *Settle) Make(n int) {
	if e.Items = e.one[:]; n != 1 {
		e.Items = make([]settleItem, n)
	}
}

// settleItem is one lease, as named by the worker's token.
type settleItem struct {
	Seq, Nonce uint64
	ID         routing.TaskID // if HasID: the item becomes Invalid if the lease is that of another task
	HasID      bool
	Invalid    bool // the token is not one of this partition; the item is ignored

	ErrorText    string          // for SettleFail; cut to maxErrorText
	ErrorParts   rows.ErrorParts // for SettleFail; stored as they are, if the feature level allows it
	FailedStep   *string         // for SettleFail; nil unless the worker has said, and the feature level allows it
	RetryDelay   time.Duration   // for SettleFail, if HasDelay: overrides the retry policy; for SettleRelease: a snooze
	HasDelay     bool
	NotRetryable bool          // for SettleFail: the task becomes dead, whatever attempts are left
	LeaseTime    time.Duration // for SettleExtend; 0: as long as before
	Begin        bool          // for SettleExtend: a suspect starts now
	Last         bool          // for SettleExtend: the worker exits, but the work may go on
	DeferTimeout time.Duration // for SettleExtend: the attempt does not time out within this time
	Value        *rows.Value   // the result for SettleComplete, or the checkpoint for SettleReport
	Progress     *Progress     // for SettleReport
	Bytes        int64         // for SettleAdmit

	// Results.

	// Lost says that the lease is not the current one of the task. The caller finds out why from the store.
	Lost    bool
	Refused bool // there is no room for the checkpoint
	Waits   bool // the disks are full, and the item has had no effect
	Dead    bool // the task is dead after this failure
	// HadSteps says that the task is completed, and has a journal.
	HadSteps bool
	// Held says that newer content was waiting, so the task may have been superseded instead of retried.
	Held bool
	// At is the time of the next attempt after SettleFail, by the wall clock, or the new deadline after SettleExtend,
	// by the monotonic clock; both in unix nanoseconds.
	At int64
}

// maxErrorText bounds the text of a failure, in bytes. It is kept in small rows that are read by the thousand.
const maxErrorText = 4096

func (c *Partition) settle(e *Settle) {
	var completed, failed int
	var back []*timers.Timer
	waitingGroups := map[string]bool{}
	for i := range e.Items {
		it := &e.Items[i]
		it.Waits = false
		// The other items of the call are still applied, each with its own result.
		if it.Invalid {
			continue
		}
		// The sequence number alone is not enough: the task may have been leased again since, and a slow worker must
		// not end the lease of another one.
		l := c.leases.bySeq[it.Seq]
		if it.Lost = l == nil || l.Nonce != it.Nonce; it.Lost {
			if e.Kind != SettleReport && e.Kind != SettleAdmit {
				c.history.CameLate(c.now)
				c.settleStopping(e.Kind, it)
			}
			continue
		}
		if it.Invalid = it.HasID && it.ID != l.ID; it.Invalid {
			continue
		}
		if c.disk.isFull() && c.mustWait(e.Kind, l, it, waitingGroups) {
			it.Waits = true
			continue
		}
		switch e.Kind {
		case SettleComplete:
			c.measures.ran(l.taskKind(), c.ranFor(l))
			c.meter.Ran(c.ranFor(l))
			c.history.Finished(l.Identity, c.now, false)
			it.HadSteps = l.Constraints.Has(rows.FlagSteps)
			c.complete(l, it.Value)
			completed++
		case SettleFail:
			c.measures.ran(l.taskKind(), c.ranFor(l))
			c.meter.Ran(c.ranFor(l))
			c.measures.failed(l.taskKind())
			c.history.Finished(l.Identity, c.now, true)
			b := c.open()
			c.acquit(b, l.seq)
			u := c.failAttempt(b, l, it)
			if !it.Dead {
				back, it.Held = append(back, u), u == nil
			}
			failed++
		case SettleRelease:
			if e.Unstarted && c.mayUnstart(l) {
				c.unstart(l, it.RetryDelay)
				continue
			}
			back = append(back, c.release(l, it.RetryDelay))
		case SettleExtend:
			l.Confirm()
			c.extend(l, it)
		case SettleReport:
			l.Confirm()
			c.report(l, it)
		case SettleAdmit:
		}
	}
	if completed > 0 {
		c.stats.completedAt = c.now
	}
	c.stats.count(c.now, StatCompleted, completed)
	c.stats.count(c.now, StatFailed, failed)
	c.answerReturned(e, back)
}

// endLease removes a lease from memory and from the store.
func (c *Partition) endLease(b *Batch, l *heldLease) {
	c.touch(l.seq)
	c.leases.remove(l)
	c.disk.forget(l)
	b.DeleteRow(rows.SpaceLeases, c.m.UID, l.seq)
	c.m.Counts.Leased--
	// The body of a first lease is still in the backlog. A read that covers its position may return it until b is
	// durable, and without the lease it would pass for a fresh task.
	if !l.Loc.Deferred && c.ready.MayRead(l.Loc.Position(l.seq)) {
		c.hideFresh(l.seq, b)
	}
	c.onLeaseEnded(b, l)
}

// moveBody moves the body of a task that outlives its first lease out of the backlog; see rows.Location.
func (c *Partition) moveBody(b *Batch, l *heldLease) {
	if !l.Loc.Deferred {
		b.ParkBody(l.Loc, c.m.UID, l.seq)
		b.moved += int(l.Size)
		c.disk.grow(int(l.Size)) // The old copy stays until a compaction.
		l.Loc = rows.Location{Deferred: true}
	}
}

func (c *Partition) complete(l *heldLease, result *rows.Value) {
	b := c.open()
	l.charge.Succeeded()
	c.endLease(b, l)
	c.countLeaseEnd(b, l, rows.KindCounts{Completed: 1})
	t := rows.StoredTask{Seq: l.seq, ID: l.ID, AddedAt: l.AddedAt, Loc: l.Loc, Size: int(l.Size), ErrorSize: len(l.LastError),
		Attempt: l.Attempt, State: rows.StoredLeased, Constraints: l.Constraints}
	o := l.Extensions.Options()
	if c.keeps(result, o) {
		c.keep(b, &t, &Completion{Result: result, Options: o, Attempt: c.runningAttempt(l), Kind: l.Extensions.Kind(), Body: l.body})
		return
	}
	c.noteUnkept(o.KeepCompleted, rows.EndingNone)
	c.erase(b, &t, rows.Attempt{}, rows.EndingNone)
}

// failAttempt ends a lease with a failure. It returns nil if the task is dead or held.
func (c *Partition) failAttempt(b *Batch, l *heldLease, it *settleItem) *timers.Timer {
	if c.disk.isFull() {
		it.shortenError()
	}
	text := api.CutError(it.ErrorText, maxErrorText)
	if it.NotRetryable {
		c.endLease(b, l)
	} else {
		c.noteFailure(l)
		c.endAttempt(b, l)
	}
	c.noteAttempt(b, l, text, it.ErrorParts, it.FailedStep, false)
	if it.NotRetryable || lastAttempt(l.Attempt, c.maxAttempts(l)) {
		c.markDead(b, l, text, it.ErrorParts)
		it.Dead = true
		return nil
	}
	// The pause is a duration, so it is measured by the partition's clock. The worker learns the time on the wall
	// clock.
	at := c.time() + int64(it.RetryDelay)
	if !it.HasDelay {
		at = l.charge.RetryAt(l.Attempt, c.time()+int64(c.backoff(l)))
	}
	it.At = at + c.drift
	u := c.reschedule(b, l, l.Attempt, at, text)
	if !it.HasDelay {
		c.noteBackoff(l, u)
	}
	return u
}

// markDead keeps a task whose lease has just ended as dead. It is not handed out again unless it is redriven.
func (c *Partition) markDead(b *Batch, l *heldLease, text string, parts rows.ErrorParts) {
	c.countKind(b, l.taskKind(), rows.KindCounts{Dead: 1})
	c.moveBody(b, l)
	c.countBytes(len(text) - len(l.LastError))
	if l.Constraints.Has(rows.FlagHandled) {
		c.disk.grow(int(l.Size)) // The failure handler gets a copy.
	}
	c.die(b, l.ref(), &rows.DeadRow{Attempt: l.Attempt, Loc: l.Loc, DeadAt: c.wall, LastError: text, Cause: rows.Cause{Kind: rows.CauseFailed}}, parts)
}

// reschedule lets a task whose lease has just ended wait until at, on the partition's clock. attempts is how many
// count. It returns nil if the task is held instead.
func (c *Partition) reschedule(b *Batch, l *heldLease, attempts int32, at int64, text string) *timers.Timer {
	c.moveBody(b, l)
	c.countBytes(len(text) - len(l.LastError))
	// Newer content has waited for this attempt. Unless that is gone by now, the next round ends the task.
	if l.Constraints.Has(rows.FlagOutdated) {
		c.hold(b, l.seq, &rows.Held{Reasons: rows.HeldByValue, At: at + rows.OwnTime, Attempt: attempts, LastError: text})
		c.unique.Reconsider(&b.Batch, l.ref(), c.time())
		return nil
	}
	if l.spared {
		c.spareReturned(l.seq)
	}
	at = c.unlessWithdrawn(l, at)
	released := attempts < l.Attempt && at <= c.time()
	admitted := released && c.regainKeySlot(l.Constraints)
	// This goes through the timer index even if the time has come already. So there is one way back to the ready tasks,
	// and it starts from what is stored.
	u := c.schedule(b, l.seq, at+rows.OwnTime, rows.Scheduled{Admitted: admitted, Attempt: attempts, LastError: text})
	u.Size = l.Size
	return u
}

// release puts a task back into its old place, snoozes it, or suspends it. The attempt does not count.
func (c *Partition) release(l *heldLease, snooze time.Duration) *timers.Timer {
	b := c.open()
	if l.advanced {
		l.charge.Succeeded()
	}
	c.endAttempt(b, l)
	if l.WaitsUntil() != 0 {
		c.stepper().suspend(b, l)
		return nil
	}
	if snooze > 0 {
		if l.Begun() {
			c.acquit(b, l.seq)
		}
		c.stats.count(c.now, StatSnoozed, 1)
		return c.reschedule(b, l, l.Attempt-1, c.time()+int64(snooze), l.LastError)
	}
	if l.advanced {
		return c.stepper().goOn(b, l)
	}
	c.stats.count(c.now, StatReleased, 1)
	return c.putBack(b, l)
}

// putBack returns a task whose lease has just ended to its old place.
func (c *Partition) putBack(b *Batch, l *heldLease) *timers.Timer {
	// The old place is a time on the wall clock. If that has jumped since, converting it can lead far away: below 1 it
	// would be outside the range of the partition's times, and beyond the present it would delay the task.
	at := max(l.ReadyAt-c.drift, 1)
	return c.reschedule(b, l, l.Attempt-1, min(at, c.time()), l.LastError)
}

func (c *Partition) extend(l *heldLease, it *settleItem) {
	if it.Begin && !l.Begun() {
		l.SetIsolation(l.Isolation() &^ rows.NotBegun)
		l.StartedAt = c.time()
	}
	if it.DeferTimeout > 0 {
		c.deferTimeout(l, it.DeferTimeout)
	}
	if it.LeaseTime > 0 {
		l.Duration = int64(it.LeaseTime)
	}
	// An extension counts from now, not from the old deadline. It also ends the grace after a reload, because the
	// worker has reached this owner.
	l.Deadline = c.time() + l.Duration
	l.ends = l.endAt(l.Deadline, timeoutGrace)
	c.leases.moved(l)
	c.noteExtension(l)
	c.open().PutRow(rows.SpaceLeases, c.m.UID, l.seq, &l.Lease)
	it.At = c.now + c.timeLeft(l)
}

// supersedeLate keeps the worker of an expired lease from completing a task that has been leased again. An expired lease
// counts as an attempt, so a first attempt has no such row.
func (c *Partition) supersedeLate(b *Batch, l *heldLease) {
	if l.Attempt > 1 {
		b.DeleteRow(rows.SpaceLate, c.m.UID, l.seq)
	}
}

// expireLeases takes back the tasks of workers that did not answer in time.
func (c *Partition) expireLeases() {
	for {
		d, ok := c.leases.first()
		if !ok || d > c.time() {
			return
		}
		l := c.leases.heap[0]
		if c.keepsLeases() {
			c.prolong(l)
			continue
		}
		if c.gaveUpWaiting(l) {
			c.endStalePolls(l.Identity, d-c.ahead)
			c.release(l, 0)
			continue
		}
		if !l.Begun() {
			c.endStalePolls(l.Identity, d-c.ahead)
			c.release(l, 0) // It has not run.
			continue
		}
		if l.Restored() {
			c.endRestored(l)
			continue
		}
		if until := c.abandonedBy(l); until > c.time() {
			c.endStalePolls(l.Identity, d-c.ahead)
			l.ends = until
			c.leases.moved(l)
			continue
		}
		b := c.open()
		c.suspect(b, l)
		if l.TimesOutAt() <= l.Deadline {
			c.timeOut(b, l)
			continue
		}
		c.endStalePolls(l.Identity, d-c.ahead)
		// Release 1c08e9f6 parses this text, so it must not change.
		text := fmt.Sprintf("lease ran out: worker %q did not answer within %v", l.Identity, time.Duration(l.Duration)) + l.verdict()
		c.endAttempt(b, l)
		if at := l.TimesOutAt(); at == rows.Never {
			b.PutRow(rows.SpaceLate, c.m.UID, l.seq, rows.Late(l.Nonce))
		} else {
			b.PutRow(rows.SpaceLate, c.m.UID, l.seq, rows.TimedLate{Late: rows.Late(l.Nonce), Until: at + timeoutGrace})
		}
		c.noteAttempt(b, l, text, rows.ErrorParts{}, nil, true)
		c.stats.count(c.now, StatLeaseExpired, 1)
		c.history.Lapsed(l.Identity, c.now)
		c.measures.failed(l.taskKind())
		// The attempt counts. Otherwise a task that crashes its workers would do so indefinitely.
		if lastAttempt(l.Attempt, c.maxAttempts(l)) {
			c.markDead(b, l, text, rows.ErrorParts{Type: api.ErrorWorkerCrashed})
			continue
		}
		// There is no pause, unlike after a failure: the lease itself was one.
		c.reschedule(b, l, l.Attempt, c.time(), text)
	}
}

func (c *Partition) leaseWake() int64 {
	if deadline, ok := c.leases.first(); ok {
		return deadline - c.time()
	}
	return rows.Never
}

func (c *Partition) maxAttempts(l *heldLease) int32 {
	if l.Policy.MaxAttempts != 0 {
		return l.Policy.MaxAttempts
	}
	return c.queue.MaxAttempts
}

// lastAttempt reports whether a limit allows no attempt after this one. A negative limit allows any number.
func lastAttempt(attempt, limit int32) bool { return limit >= 0 && attempt >= limit }
