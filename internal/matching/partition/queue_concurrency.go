package partition

import (
	"errors"
	"math"

	"github.com/switchyard-dev/switchyard/internal/matching/feature/limits/slots"
)

// The concurrency limit of the whole queue. Package slots has the protocol. The root's ledger is outside its partition,
// so here the root is a partition like any other.

// CollectSlots takes back unused slots. It is answered when the ends of all leases that the report omits are durable.
type CollectSlots struct {
	Request
	Report slots.Report // result
}

func (r *CollectSlots) step(c *Partition) { c.collectSlots(r) }

// GrantSlots gives the partition slots.
type GrantSlots struct {
	Request
	Grant    slots.Grant
	Accepted bool // result
}

func (r *GrantSlots) step(c *Partition) { c.grantSlots(r) }

// ShareSlots, in Work.Forwards, calls for a round at the root. It comes back as an event when the call has ended, whatever
// the outcome.
type ShareSlots struct {
	Polls  bool          // Polls are waiting for slots.
	holder *slots.Holder // The limit may change during the call.
}

func (f ShareSlots) step(c *Partition) {
	c.ended()
	f.holder.Answered()
}

// errNoConcurrency answers a root that has not heard yet that the limit was removed.
var errNoConcurrency = errors.New("matching: the queue has no concurrency limit")

func (c *Partition) setConcurrency(limit *int32) {
	switch {
	case limit == nil:
		c.slots = nil
	case c.id.Sticky != "":
		// A sticky queue is not one of the partitions that the root collects from.
		c.slots = slots.Alone(int(*limit))
	case c.slots == nil || c.slots.Limit() != int(*limit):
		// Slots that were granted under the old limit could exceed the new one, so only the leases carry over.
		c.slots = slots.NewHolder(int(*limit), int(c.m.Counts.Leased)+c.stopping.len())
	}
}

// mayLease reports whether there is room for another lease.
func (c *Partition) mayLease() bool {
	return c.running() < c.limits.Leases && !c.outOfSlots() && c.disk.mayLease()
}

func (c *Partition) outOfSlots() bool { return c.slots != nil && c.slots.Free(c.running()) == 0 }

func (c *Partition) useSlot() {
	c.disk.leased()
	if c.slots != nil {
		c.slots.Use()
	}
}

func (c *Partition) slotLoad() slots.Load {
	l := slots.Load{Leased: c.running()}
	// Tasks that wait for something else, such as a rate limit, would keep slots from partitions that can use them.
	if c.queue.Paused || c.closing || c.ready.Peek() == nil || !c.ready.InDemand() {
		return l
	}
	l.Ready = max(min(c.ready.Len(), c.limits.Leases-l.Leased, c.slots.Limit()), 0)
	// A poll that is at the parent is called back as soon as there is a slot.
	for _, p := range c.fwd.forwarded {
		if c.ready.NextFor(&p.Selection) != nil {
			l.Polled += p.Max
		}
	}
	// This runs in every turn, so it stops early rather than count thousands of idle polls.
	for p := c.pollers.first; p != nil && l.Polled < l.Ready; p = p.next {
		if c.ready.NextFor(&p.Selection) != nil {
			l.Polled += p.Max
		}
	}
	l.Polled = min(l.Polled, l.Ready)
	return l
}

// seekSlots calls for a round if one is due.
func (c *Partition) seekSlots() {
	if c.slots == nil || c.closing {
		return
	}
	if l := c.slotLoad(); c.slots.Call(c.now, l) {
		c.fwd.forwards = append(c.fwd.forwards, ShareSlots{l.Polled > 0, c.slots})
	}
}

// slotsWake returns when seekSlots has something to do without an event, on the monotonic clock.
func (c *Partition) slotsWake() int64 {
	if c.slots == nil || c.closing {
		return math.MaxInt64
	}
	return c.slots.Wake(c.slotLoad())
}

func (c *Partition) awaitsSlots() bool { return c.slots != nil && c.slots.Expects(c.slotLoad()) }

func (c *Partition) collectSlots(r *CollectSlots) {
	if c.slots == nil {
		c.answerNow(r, errNoConcurrency)
		return
	}
	// The ticket is random so that a grant for an earlier owner cannot match it; 0 means that there is none.
	r.Report = c.slots.Collect(c.slotLoad(), max(c.rng.Uint64(), 1))
	// If the end of a lease were lost in a crash, the lease would return after its slot had gone to another partition.
	c.answerOnceDurable(r)
}

func (c *Partition) grantSlots(r *GrantSlots) {
	r.Accepted = c.slots != nil && c.slots.Take(r.Grant)
	// There is no write to wait for, because free slots are never stored.
	c.answerNow(r, nil)
}
