package partition

import (
	"github.com/switchyard-dev/switchyard/internal/matching/partition/timers"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// What tests outside the package look at inside a partition.

// InMemory is how many tasks are held in memory: ready ones, and of those that wait for the wall clock or for a
// length of time the times.
func (c *Partition) InMemory() (ready, delays, pauses int) {
	return c.ready.Len(), c.timers.Len(timers.Delays), c.timers.Len(timers.Pauses)
}

// OwnTime is what the partition's clock shows when the monotonic one shows now.
func (c *Partition) OwnTime(now int64) int64 { return c.time() + now - c.now }

// FreshOf is how many tasks of a fairness key of the default priority are in memory.
func (c *Partition) FreshOf(key string) int { return c.ready.FreshOf(rows.DefaultPriority, key) }

// CheckWindow compares, at rest, the fresh tasks in memory with those in the store.
func (c *Partition) CheckWindow(v rows.View) error {
	return c.ready.Check(v, func(seq uint64) bool { return c.leases.bySeq[seq] != nil })
}

// KeysRemembered is how many fairness keys' passes are remembered.
func (c *Partition) KeysRemembered() int { return c.ready.KeysRemembered() }

// Forwarded is the poll that is at the parent, nil for none, and Offering says whether an offer stands there.
func (c *Partition) Forwarded() *Poll {
	if len(c.fwd.forwarded) == 0 {
		return nil
	}
	return c.fwd.forwarded[0]
}
func (c *Partition) Offering() bool { return c.fwd.offering }

// Offers is how many offers of children wait here.
func (c *Partition) Offers() int { return len(c.fwd.offers) }

// FirstPoll is the poll that is served next.
func (c *Partition) FirstPoll() *Poll { return c.pollers.first }

// BatchesMade is the number of the newest batch.
func (c *Partition) BatchesMade() uint64 { return c.batches }

// Idle says what the next turn would say.
func (c *Partition) Idle() bool { return c.idle() }

// AnyLease is a lease that is held.
func (c *Partition) AnyLease() (seq, nonce uint64, ok bool) {
	for _, l := range c.leases.bySeq {
		return l.seq, l.Nonce, true
	}
	return 0, 0, false
}

// KnowsID says whether a repeated add of a task is recognised without a look into the store.
func (c *Partition) KnowsID(it *AddItem) bool {
	known, sure := c.knowsID(it)
	return known && sure
}

// Added says whether an add has added a task.
func (it *AddItem) Added() bool { return it.Result == added }

const (
	LeaseGrace   = leaseGrace
	WriteDelay   = writeDelay
	ForwardPause = forwardPause
	SweepEvery   = sweepEvery
)

// OfferWasServed pretends that the offer at the parent has brought a poll that took a task.
func (c *Partition) OfferWasServed() { c.fwd.offerServed = true }

// AtRest says whether nothing is on its way to the store or from it.
func (c *Partition) AtRest() bool {
	return len(c.pending)+c.inFlight == 0 && !c.timers.Fetching() && !c.ready.Reading() && !c.timers.Reading() && !c.idSweep.due && !c.ready.InAheadRound()
}

// TimersRead says whether the result of a read is one of the timer index that has a task.
func TimersRead(result Event, seq uint64) bool {
	r, ok := result.(timerRows)
	return ok && r.Has(seq)
}

// LeasedKind returns the kind of the leased task seq, as its lease has it.
func (c *Partition) LeasedKind(seq uint64) string { return c.leases.bySeq[seq].taskKind() }

// InternKind is how a lease gets the kind of its task.
var InternKind = internKind

// Drift returns how far the wall clock is ahead of the partition's own time.
func (c *Partition) Drift() int64 { return c.drift }
