package partition

import (
	"encoding/binary"
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/feature/failurehandlers/handlerrules"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// A task that comes back from a death is held until the failure handler of that death is withdrawn or has finished. This file
// has the writes of both sides; package handlerrules has the rules.

// postponement is how long a handler is kept from starting while its withdrawal is on the way, in nanoseconds.
const postponement = int64(2 * time.Minute)

type withdrawals struct {
	enabled bool // by the feature level
	// nextAt is when the job Withdraw looks at unfinished handlers again, on the monotonic clock, or 0 if there are none.
	nextAt int64
}

// newHandlerLink returns the link to the handler of the failure that is posted next.
func (c *Partition) newHandlerLink() *rows.HandlerLink {
	l := &rows.HandlerLink{SourceQueue: c.id.Queue, SourcePartition: c.id.Number, Number: c.m.NextSeq}
	// The ID is a UUID of version 7.
	millis := uint64(c.wall / int64(time.Millisecond))
	binary.BigEndian.PutUint64(l.ID[:8], millis<<16|0x7000|c.rng.Uint64N(0x1000))
	binary.BigEndian.PutUint64(l.ID[8:], 1<<63|c.rng.Uint64()>>2)
	return l
}

// beginWithdrawal begins to withdraw a handler, which may be nil. It returns the reason to hold task seq, if there is one.
func (c *Partition) beginWithdrawal(b *Batch, seq uint64, handler *rows.HandlerLink) rows.HoldReasons {
	if handler == nil {
		return 0
	}
	b.Change(rows.Put(c.m.UID, &rows.Withdrawal{Seq: seq, Handler: *handler, Since: c.time()}))
	c.needJob(Job{Kind: Withdraw}, 0)
	return rows.HeldByHandler
}

// formerHandler returns the failure handler of a task that is redriven from another queue, or nil.
func (it *AddItem) formerHandler() *rows.HandlerLink {
	if !it.movedByOperator() {
		return nil
	}
	return it.Arrival.Cause.Handler
}

func (c *Partition) resumeWithdrawals() {
	if at := c.withdrawals.nextAt; at != 0 && at <= c.now && !c.closing {
		c.withdrawals.nextAt = 0
		c.needJob(Job{Kind: Withdraw}, 0)
	}
}

func (c *Partition) withdrawalWake() int64 {
	if c.withdrawals.nextAt > c.now {
		return c.withdrawals.nextAt - c.now
	}
	return rows.Never
}

// WithdrawAgain has the job Withdraw started again after a pause.
type WithdrawAgain struct{ After time.Duration }

func (e WithdrawAgain) step(c *Partition) { c.withdrawals.nextAt = c.now + int64(e.After) }

// DescribeWithdrawals asks whether the job Withdraw is running. If not, it has tried each withdrawal at least once.
type DescribeWithdrawals struct {
	Request
	Running bool // result
}

func (r *DescribeWithdrawals) step(c *Partition) {
	_, r.Running = c.jobs.running[Job{Kind: Withdraw}]
	c.answerNow(r, nil)
}

// EndWithdrawals deletes withdrawals that are over, and releases their tasks.
type EndWithdrawals struct {
	Request
	Look  uint64 // BeginLookup.Number
	Ended []handlerrules.Ended
	Stale bool // result: some were left, because their tasks have changed
}

func (r *EndWithdrawals) step(c *Partition) {
	for i := range r.Ended {
		e := &r.Ended[i]
		if e.Seq != 0 && c.lookups.ChangedSince(r.Look, e.Seq) {
			r.Stale = true
			continue
		}
		b := c.open()
		if e.Waits != nil {
			c.noteHandlerStarted(b, *e.Withdrawal, e.Waits.Held)
			continue
		}
		b.Change(rows.Delete(c.m.UID, e.Withdrawal))
		if e.Release != nil {
			c.unhold(b, e.Release, rows.HeldByHandler|rows.HeldByStartedHandler)
		}
	}
	c.lookups.End()
	c.answerOnceDurable(r)
}

func (c *Partition) noteHandlerStarted(b *Batch, w rows.Withdrawal, held rows.Held) {
	w.Started = true
	b.Change(rows.Put(c.m.UID, &w))
	held.Reasons |= rows.HeldByStartedHandler
	b.PutRow(rows.SpaceHeld, c.m.UID, w.Seq, &held)
	c.touch(w.Seq)
}

// WithdrawHandlers keeps failure handlers of this partition from starting.
type WithdrawHandlers struct {
	Request
	Look uint64 // BeginLookup.Number
	// Unstarted handlers are cancelled, or with Postpone only postponed. Result: Changed.
	Unstarted []rows.Found
	Postpone  bool
	// Running has the sequence numbers of handlers that are leased.
	Running []uint64
	// Unsent handlers are in the outbox.
	Unsent []rows.HandlerLink
}

func (r *WithdrawHandlers) step(c *Partition) {
	for i := range r.Unstarted {
		f := &r.Unstarted[i]
		f.Changed = c.lookups.ChangedSince(r.Look, f.Seq)
		switch {
		case f.Changed:
		case !r.Postpone:
			c.endStored(&f.StoredTask, rows.EndingCancelled)
		case f.State != rows.StoredDead:
			c.startFoundAt(c.open(), f, c.wall+postponement)
		}
	}
	for _, seq := range r.Running {
		if l := c.leases.bySeq[seq]; l != nil && !l.Constraints.Has(rows.FlagWithdrawn) {
			b := c.open()
			l.Constraints = l.Constraints.With(rows.FlagWithdrawn)
			b.PutRow(rows.SpaceLeases, c.m.UID, seq, &l.Lease)
		}
	}
	for i := range r.Unsent {
		c.beginWithdrawal(c.open(), 0, &r.Unsent[i])
	}
	c.lookups.End()
	c.answerOnceDurable(r)
}

// unlessWithdrawn returns when a task whose lease has ended can start again. A handler must not overtake its withdrawal.
func (c *Partition) unlessWithdrawn(l *heldLease, at int64) int64 {
	if l.Constraints.Has(rows.FlagWithdrawn) && !l.Constraints.Has(rows.FlagSteps) {
		return max(at, c.time()+postponement)
	}
	return at
}
