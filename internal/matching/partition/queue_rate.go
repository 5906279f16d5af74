package partition

import (
	"math"

	"github.com/switchyard-dev/switchyard/internal/matching/feature/limits/allowance"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// The limit of the whole queue. The root decides from its ledger. The other partitions hold allowances, for which they ask
// the root. Package allowance has the protocol and says why the limit holds over all partitions, whatever fails.

// TakeAllowance asks a root for an allowance. It is answered when the grant is durable.
type TakeAllowance struct {
	Request
	From   int32 // the partition that asks
	Ask    allowance.Ask
	Answer allowance.Answer // result
}

func (r *TakeAllowance) step(c *Partition) { c.takeAllowance(r) }

// ReturnAllowance makes a partition return what it does not use. It is answered when that is durable.
type ReturnAllowance struct {
	Request
	All    bool             // also what it has for tasks that wait for polls, unless it has offered them
	Report allowance.Report // result
}

func (r *ReturnAllowance) step(c *Partition) { c.returnAllowance(r) }

// Calls to other partitions, for Work.Forwards, and the events that end them.
type (
	// AskAllowance asks for a TakeAllowance at the root. AllowanceAnswered ends it.
	AskAllowance struct{ Ask allowance.Ask }
	// AllowanceAnswered has the answer of the root.
	AllowanceAnswered struct {
		Answer allowance.Answer
		Err    error
	}
	// RecallAllowance asks for a ReturnAllowance at another partition, which has to be loaded for it if necessary.
	// AllowanceReturned ends it.
	RecallAllowance struct {
		From int32
		All  bool // see ReturnAllowance
	}
	// AllowanceReturned has the answer of that partition. Gone says that the queue does not have it any more.
	AllowanceReturned struct {
		From   int32
		Report allowance.Report
		Gone   bool
		Err    error
	}
)

func (e AllowanceAnswered) step(c *Partition) { c.allowanceAnswered(e) }
func (e AllowanceReturned) step(c *Partition) { c.allowanceReturned(e) }

// queueLimit is what a partition knows of the limit of its queue. Only queues that have or had one need it.
type queueLimit struct {
	rate   float64
	ledger *allowance.Ledger // of a root
	holder *allowance.Holder // of the others
	// ahead is Partition.ahead: the ledger runs on the partition's own time, which continues from owner to owner.
	ahead int64
	// changed says that the next batch has to store the ledger's state, and stored is what is stored of the holder.
	changed bool
	stored  allowance.Report
}

func (c *Partition) newQueueLimit(rate float64, from rows.Allowances) *queueLimit {
	l := &queueLimit{rate: rate, ahead: c.ahead}
	if _, hasParent := c.id.Parent(); hasParent {
		l.holder, l.stored = allowance.NewHolder(from.Report, rate), from.Report
	} else {
		l.ledger = allowance.NewLedger(c.time(), rate, from.Ledger, from.Accounts)
	}
	return l
}

// setQueueLimit applies the limit of the settings.
func (c *Partition) setQueueLimit(rate *float64) {
	if rate == nil {
		// What the partition knows is kept. Otherwise switching a limit off and on would grant another burst.
		c.rateLimit = nil
		c.ready.SetLimit(nil)
		return
	}
	if c.limit == nil {
		c.limit = c.newQueueLimit(*rate, c.limitStored)
	}
	l := c.limit
	c.rateLimit = l
	c.ready.SetLimit(l)
	if l.ledger != nil {
		l.ledger.SetBurst(int(c.queue.Burst))
	}
	if l.rate == *rate {
		return
	}
	l.rate = *rate
	if l.ledger != nil {
		l.ledger.SetRate(c.time(), l.rate)
	} else {
		l.holder.SetRate(l.rate)
		c.storeReturned()
	}
}

// storeReturned stores what the holder has returned. Batches store the report anyway, but there may be none soon, and one
// without any other change would be taken for empty.
func (c *Partition) storeReturned() {
	if r := c.limit.holder.Report(); r != c.limit.stored {
		c.open().PutAllowanceReport(r)
	}
}

// Ready reports whether a task may be started, and if not, when one may be, unless an event comes first.
func (l *queueLimit) Ready(now int64) (ok bool, at int64) {
	switch {
	case l.rate <= 0:
		return false, math.MaxInt64
	case l.ledger != nil:
		ok, wait := l.ledger.Ready(now + l.ahead)
		return ok, now + int64(wait)
	}
	return l.holder.Left() > 0, math.MaxInt64 // see seekAllowance
}

// Use counts a task that Ready has let pass.
func (l *queueLimit) Use() {
	if l.ledger != nil {
		l.ledger.Use()
		l.changed = true
		return
	}
	l.holder.Use()
}

// seekAllowance does what is due for the queue's limit: a root whose polls wait gets in line, and other partitions ask for
// an allowance.
func (c *Partition) seekAllowance() {
	l := c.rateLimit
	if l == nil || c.queue.Paused || c.closing {
		return
	}
	if l.ledger != nil {
		l.ledger.SetOvertaking(c.ready.KeysAreLimited())
		if c.pollers.n > 0 && c.ready.Next() != nil && c.pollsWait() && c.ready.InDemand() {
			l.ledger.Join(c.time())
		}
		if from, all, ok := l.ledger.Recall(c.time()); ok {
			c.fwd.forwards = append(c.fwd.forwards, RecallAllowance{from, all})
		}
		return
	}
	if ask, ok := l.holder.Next(c.now, c.allowanceWanted(), c.pollsWait()); ok {
		c.fwd.forwards = append(c.fwd.forwards, AskAllowance{ask})
	}
}

// allowanceWanted returns how many tasks could be started here if the queue had no limit.
func (c *Partition) allowanceWanted() int {
	// An allowance for tasks that wait for the limits of their keys would only be held, while others could use it.
	if c.rateLimit.rate <= 0 || c.ready.Next() == nil || !c.ready.InDemand() {
		return 0
	}
	return c.ready.Len()
}

// awaitsAllowance reports whether tasks here may get an allowance in a moment.
func (c *Partition) awaitsAllowance() bool {
	l := c.rateLimit
	return l != nil && l.holder != nil && c.allowanceWanted() > 0 && l.holder.Asking()
}

// pollsWait reports whether a poll would take a task here. One that is at the parent would be called back for it.
func (c *Partition) pollsWait() bool {
	for p := c.pollers.first; p != nil; p = p.next {
		if !p.FindsNothing() {
			return true
		}
	}
	for _, p := range c.fwd.forwarded {
		if !p.FindsNothing() {
			return true
		}
	}
	// A poll that has refused the other tasks may well take those that wait for the limits of their keys.
	return c.ready.KeysWait() && c.pollers.n+len(c.fwd.forwarded) > 0
}

// allowanceWake returns when seekAllowance has something to ask without an event, on the monotonic clock.
func (c *Partition) allowanceWake() int64 {
	l := c.rateLimit
	if l == nil || l.holder == nil || c.queue.Paused || c.closing {
		return math.MaxInt64
	}
	return l.holder.Wake(c.allowanceWanted(), c.pollsWait())
}

// storeLimit adds to a batch what has changed of the limit since the last one.
func (c *Partition) storeLimit(b *Batch) {
	l := c.limit
	if l == nil {
		return
	}
	if l.changed {
		l.changed = false
		b.PutAllowanceLedger(c.m.UID, l.ledger.State())
	}
	if l.holder != nil {
		if b.used = l.holder.Report(); b.used != l.stored {
			l.stored = b.used
			b.PutAllowanceReport(b.used)
		}
	}
}

// durable takes the end of a batch that is durable.
func (l *queueLimit) durable(b *Batch) {
	if l != nil && l.holder != nil && b.used.UID != 0 {
		l.holder.Stored(b.used)
	}
}

func (c *Partition) takeAllowance(t *TakeAllowance) {
	l := c.rateLimit
	if l == nil || l.ledger == nil {
		// Either this root or the partition that asks has not heard yet that the limit was set or removed. If the root
		// granted anything now, it would be used under a limit that has just been set.
		t.Answer = allowance.Answer{Granted: t.Ask.Granted, OtherLimit: true}
		c.answerNow(t, nil)
		return
	}
	b := c.open()
	var changed bool
	if t.Answer, changed = l.ledger.Ask(c.time(), t.From, t.Ask); changed {
		l.changed = true
		b.PutAllowanceAccount(c.m.UID, t.From, l.ledger.Account(t.From))
	}
	// Without a change, the answer may still rest on a grant that is not durable yet.
	c.answerOnceDurable(t)
}

func (c *Partition) returnAllowance(r *ReturnAllowance) {
	if c.limit == nil {
		c.limit = c.newQueueLimit(0, c.limitStored)
	}
	if l := c.limit; l.holder != nil {
		// Polls that wait elsewhere reach an offer sooner than the allowance would reach them.
		offered := c.fwd.offering && c.servable()
		if r.All && !offered || c.ready.Len() == 0 || !c.ready.InDemand() {
			l.holder.Return()
		}
		r.Report = l.holder.Report()
		c.storeReturned()
	}
	c.answerOnceDurable(r)
}

func (c *Partition) allowanceAnswered(a AllowanceAnswered) {
	if c.ended() {
		c.limit.holder.Answered(c.now, a.Answer, a.Err)
		c.storeReturned()
	}
}

func (c *Partition) allowanceReturned(r AllowanceReturned) {
	if !c.ended() || r.Err != nil && !r.Gone {
		return
	}
	b, l := c.open(), c.limit
	if r.Gone {
		if l.ledger.Forget(c.time(), r.From) {
			l.changed = true
			b.DeleteAllowanceAccount(c.m.UID, r.From)
		}
	} else if l.ledger.Returned(c.time(), r.From, r.Report) {
		l.changed = true
		b.PutAllowanceAccount(c.m.UID, r.From, l.ledger.Account(r.From))
	}
}
