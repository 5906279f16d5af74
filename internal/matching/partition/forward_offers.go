package partition

import (
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/partition/ready"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Offers, as a child makes them and as its parent serves them. forward.go says how they work together with polls.

// Offer is an offer that a child makes to this partition. It is answered when a poll has been sent to the child, or
// when the offer ends without one.
type Offer struct {
	Request
	Source int32 // the child's number
	Oldest int64 // when its head became ready, in unix nanoseconds
	// Priority is that of its head. 0 stands for the default.
	Priority uint8
	// NothingFor has the hashes of lists of kinds for which the child has no task; see Poll.KindsHash.
	NothingFor []uint64
	Taken      bool // result: a poll has been sent and has reached the child
	over       bool // it has been answered
}

func (o *Offer) step(c *Partition) { c.offer(o) }

// suits reports whether a poll may find a task at the child. One that this child has forwarded could not take a task
// there, and would only travel back and forth.
func (o *Offer) suits(p *Poll) bool {
	return !(p.Origin == FromChild && p.Source == o.Source) && (len(o.NothingFor) == 0 || !slices.Contains(o.NothingFor, p.KindsHash()))
}

// before reports whether the tasks of an offer go before those here. With equal priorities they have to be clearly older,
// because a task here costs no call to another partition.
func (o *Offer) before(here ready.Head) bool {
	if o.Priority != here.Priority {
		return o.Priority < here.Priority
	}
	return here.ReadyAt > o.Oldest+olderBy
}

func (e OfferReturned) step(c *Partition) { c.offerEnded(e) }

func (RootLoaded) step(c *Partition) {
	if c.failure == nil {
		// While the root was not in memory, offers failed, and the next one has been postponed.
		c.fwd.offerAt = 0
		c.fwd.rootLoaded = true
		if c.limit != nil && c.limit.holder != nil {
			c.limit.holder.Retry()
		}
		if c.slots != nil {
			c.slots.Retry()
		}
	}
}

func (e WithdrawOffer) step(c *Partition) {
	if c.failure == nil {
		c.withdraw(e.Offer)
	}
}

// offer takes an offer of a child.
func (c *Partition) offer(o *Offer) {
	if c.closing {
		c.endOffer(o, false)
		return
	}
	if o.Priority == 0 {
		o.Priority = rows.DefaultPriority
	}
	if i := slices.IndexFunc(c.fwd.offers, func(old *Offer) bool { return old.Source == o.Source && len(old.NothingFor) > 0 }); i >= 0 {
		c.withdraw(c.fwd.offers[i])
	}
	// Of offers with equally old tasks of one priority, the first one stays first.
	i, _ := slices.BinarySearchFunc(c.fwd.offers, o, func(a, b *Offer) int {
		if a.Priority < b.Priority || a.Priority == b.Priority && a.Oldest <= b.Oldest {
			return -1
		}
		return 1
	})
	c.fwd.offers = slices.Insert(c.fwd.offers, i, o)
}

// endOffer answers an offer. It may be called again, because an offer can be withdrawn while a poll is at the child.
func (c *Partition) endOffer(o *Offer, taken bool) {
	if !o.over {
		o.over, o.Taken = true, taken
		c.answerNow(o, nil)
	}
}

func (c *Partition) withdraw(o *Offer) {
	// If a poll is at the child, the offer is no longer in the list, and is answered when the poll is back.
	if i := slices.Index(c.fwd.offers, o); i >= 0 {
		c.fwd.offers = slices.Delete(c.fwd.offers, i, i+1)
		c.endOffer(o, false)
	}
}

// serveOffers sends waiting polls to the children that have offered tasks. With firstOnly, it stops at the first offer
// whose tasks do not go before those here.
func (c *Partition) serveOffers(firstOnly bool) {
	if c.queue.Paused || c.closing {
		return
	}
	for i := 0; i < len(c.fwd.offers); {
		o := c.fwd.offers[i]
		if firstOnly {
			if c.ready.Peek() == nil || !o.before(c.ready.Head()) {
				return
			}
		}
		p := c.pollers.first
		// One that does not wait goes to one child at most, so that it ends soon.
		for p != nil && (!o.suits(p) || p.NoWait && p.wasAway) {
			p = p.next
		}
		if p == nil {
			if c.pollers.first == nil {
				return
			}
			// Another child may still take the polls that are left.
			i++
			continue
		}
		// The offer ends with this poll. If the child has more tasks, it makes another one.
		c.fwd.offers = slices.Delete(c.fwd.offers, i, i+1)
		c.sendAway(p)
		c.fwd.forwards = append(c.fwd.forwards, PollChild{p, o})
	}
}

// leftOver reports whether the tasks here and below have no poll: there is none, or those that there are refuse them.
func (c *Partition) leftOver() bool { return c.pollers.n+len(c.fwd.forwarded) == 0 || c.refused() }

// refused reports whether the polls here may be waiting beside tasks only because of their kinds.
func (c *Partition) refused() bool {
	if c.gate != nil && !c.congested() && (c.servable() || c.seeksTakers()) {
		return true
	}
	return !c.congested() && (c.ready.PassesOver() || slices.ContainsFunc(c.fwd.offers, func(o *Offer) bool { return len(o.NothingFor) > 0 }))
}

// hasNothingFor reports whether it is known that the polls with a list of kinds would find no task here or below.
func (c *Partition) hasNothingFor(kinds uint64) bool {
	if c.mayHaveFor(kinds) {
		return false
	}
	return !slices.ContainsFunc(c.fwd.offers, func(o *Offer) bool { return !slices.Contains(o.NothingFor, kinds) })
}

// mayHaveFor reports whether a poll with a list of kinds may find a task here, or may make one come into demand.
func (c *Partition) mayHaveFor(kinds uint64) bool {
	withheld := c.ready.Withholds() && c.ready.WithholdsFrom(kinds)
	if c.gate != nil {
		return withheld || ((c.servable() || c.seeksTakers()) && !slices.Contains(c.takersWithoutPermit(), kinds))
	}
	return withheld || (c.servable() && c.ready.MayHaveFor(kinds))
}

// offerIsOutdated reports whether the offer at the parent keeps away polls for which there may be a task now.
func (c *Partition) offerIsOutdated() bool {
	return slices.ContainsFunc(c.fwd.nothingFor, func(kinds uint64) bool { return !c.hasNothingFor(kinds) })
}

// offerTasks makes an offer to the parent. It replaces the one that is there, if any.
func (c *Partition) offerTasks() {
	f := &c.fwd
	if f.offering {
		f.renewals++
	}
	f.offering, f.offerServed, f.nothingFor = true, false, nil
	f.rootLoaded = false
	switch {
	case c.gate != nil && (c.servable() || c.seeksTakers()):
		f.nothingFor = c.takersWithoutPermit()
	case c.servable() || c.ready.Withholds():
		f.nothingFor = slices.Collect(c.ready.FilterHashes)
	default:
		f.nothingFor = slices.Clone(f.offers[0].NothingFor)
	}
	f.nothingFor = slices.DeleteFunc(f.nothingFor, func(kinds uint64) bool { return !c.hasNothingFor(kinds) })
	// An offer stands for everything below this partition, so it tells of the task that goes first.
	offer := OfferTasks{Tasks: c.ready.Len() + len(f.offers), NothingFor: f.nothingFor, Renewal: f.renewals}
	if c.ready.Peek() != nil && (c.gate == nil || c.servable()) {
		h := c.ready.Head()
		offer.Oldest, offer.Priority = h.ReadyAt, h.Priority
	}
	if len(f.offers) > 0 {
		if o := f.offers[0]; offer.Priority == 0 || o.Priority < offer.Priority || o.Priority == offer.Priority && o.Oldest < offer.Oldest {
			offer.Oldest, offer.Priority = o.Oldest, o.Priority
		}
	}
	if offer.Priority == 0 {
		// It only looks for demand, so all real tasks go first.
		offer.Oldest, offer.Priority = c.wall, rows.MaxPriority
	}
	f.forwards = append(f.forwards, offer)
	c.delayWrites()
}

// offerEnded takes the end of an offer at the parent, and decides when the next one may be made.
func (c *Partition) offerEnded(r OfferReturned) {
	f := &c.fwd
	// The end of an offer that has been replaced says nothing.
	if !c.ended() || r.Renewal != f.renewals {
		return
	}
	f.offering, f.near, f.delayWritesUntil = false, r.Local, 0
	// There are four pauses, each of which prevents another waste.
	switch {
	case r.Err != nil && f.rootLoaded:
		// No pause: the news that the root has loaded can overtake its refusal, and the next offer may succeed.
		return
	case r.Err != nil:
		// Calls to a parent that cannot be reached. This pause doubles.
		f.offerAt, f.offerWait = c.now+f.offerWait, nextNeighbourPause(f.offerWait)
		return
	case !r.Local && r.Taken && f.offerServed:
		// Two calls over the network for each of many tasks. Offers are held to OfferRate, which allows bursts of a
		// second.
		f.paidTo = max(f.paidTo, c.now-int64(time.Second)) + int64(time.Second)/int64(f.options.OfferRate)
		f.offerAt = f.paidTo
	case !r.Local:
		// Calls over the network that achieve nothing, because there is no poll, or because it came too late.
		f.offerAt = c.now + int64(f.options.OfferInterval)
	case !r.Taken, !f.offerServed && (c.servable() || c.seeksTakers()):
		// The same within the process. These calls are cheap, but partitions whose polls cannot take what the others
		// offer would ask each other endlessly. If nothing is left to offer, another poll took the task, and no pause
		// is needed.
		f.offerAt = c.now + forwardPause
	}
	f.offerWait = neighbourPause
}
