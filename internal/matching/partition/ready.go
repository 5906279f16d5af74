package partition

import (
	"github.com/switchyard-dev/switchyard/internal/matching/partition/readahead"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/ready"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Package ready keeps the ready tasks. This file runs its reads, and tells it what it has to know of the rest of the partition.

type (
	// Fairness is the part of Settings that concerns fairness keys and rate limits.
	Fairness = ready.Fairness
	// KeySetting overrides what otherwise applies to a fairness key.
	KeySetting = ready.KeySetting
)

type (
	readFresh  struct{ ready.Read }
	freshTasks struct{ ready.Found }
	readAhead  struct{ readahead.Read }
	aheadTasks struct{ readahead.Found }
)

func (r readFresh) Run(v rows.View, uid uint64) (Event, error) {
	found, err := r.Read.Run(v, uid)
	return freshTasks{found}, err
}

func (e freshTasks) step(c *Partition) {
	if !c.ended() {
		return
	}
	c.ready.Got(e.Found, c.turn(), func(seq uint64, loc rows.Location, read []byte) ([]byte, bool) {
		return c.replaced.current(seq, read), !c.leftBacklog(seq, loc)
	})
	c.trimHidden()
}

func (r readAhead) Run(v rows.View, uid uint64) (Event, error) {
	found, err := r.Read.Run(v, uid)
	return aheadTasks{found}, err
}

func (e aheadTasks) step(c *Partition) {
	if !c.ended() {
		return
	}
	leased := func(seq uint64) bool { return c.leases.bySeq[seq] != nil }
	c.ready.GotAhead(e.Found, &c.lookups, c.drift, leased, func(t *ready.Task) {
		c.unschedule(t.DueAt, t.Seq)
		c.cameDue(t)
	})
}

func (c *Partition) surroundings() ready.Surroundings {
	return ready.Surroundings{State: c.turn(), Times: c.timerTimes(), RoomForDue: c.roomForDue()}
}

// aheadWake returns when a timer comes due that only a filter would notice.
func (c *Partition) aheadWake() int64 {
	s := c.surroundings()
	if w := c.ready.UntilAhead(&s); w != rows.Never {
		return min(max(w, minSleep), int64(maxSleep))
	}
	return rows.Never
}

// noteDemand puts the kinds of the waiting polls in demand.
func (c *Partition) noteDemand() {
	if !c.ready.BeginDemand() {
		return
	}
	for p := c.pollers.first; p != nil; p = p.next {
		c.ready.Demand(&p.Selection)
	}
	for _, p := range c.fwd.forwarded {
		c.ready.Demand(&p.Selection)
	}
}
