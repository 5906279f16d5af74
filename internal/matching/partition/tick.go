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

// timedFeature is something that happens because time passes.
type timedFeature struct {
	// tick does what is due, at the start of Ready. It is nil if a later phase of Ready does that.
	tick func(*Partition)
	// nextWake returns in how many nanoseconds something is due, or rows.Never. Work that it leaves out is done late,
	// with the next event. Work that is due but waits for an event must be left out, or the runner spins.
	// It is nil if the work can always wait for an event.
	nextWake func(*Partition) int64
}

// timedFeatures tick in this order.
var timedFeatures = [...]timedFeature{
	{ageing((*Partition).noteNow), (*Partition).noteWake},
	{(*Partition).countGrowth, (*Partition).diskWake},
	{(*Partition).endHolds, (*Partition).holdWake},
	{(*Partition).resumeAskers, nil},
	{ageing((*Partition).fireSchedules), (*Partition).scheduleWake},
	{(*Partition).startExpiry, (*Partition).expiryWake},
	{ageing((*Partition).expireLeases), (*Partition).leaseWake},
	{ageing((*Partition).expireStopping), (*Partition).stoppingWake},
	{(*Partition).tickTimers, (*Partition).timerWake},
	{(*Partition).noteReturned, nil},
	{ageing((*Partition).startForgetting), nil}, // woken by the alarm
	{ageing(startJournalTimers), journalTimerWake},
	{(*Partition).resumeWithdrawals, (*Partition).withdrawalWake},
	{(*Partition).tickGate, (*Partition).gateWake},
	{(*Partition).sweep, (*Partition).sweepWake},
	{nil, (*Partition).rateWake},        // match
	{nil, (*Partition).neighbourWake},   // forward
	{nil, (*Partition).retentionWake},   // checkBounds
	{nil, (*Partition).alarmWake},       // tickAlarm
	{nil, (*Partition).claimExpiryWake}, // planValues
	{nil, (*Partition).aheadWake},       // plan
}

// ageing marks a tick that a frozen queue leaves out.
func ageing(tick func(*Partition)) func(*Partition) {
	return func(c *Partition) {
		if !c.frozen() {
			tick(c)
		}
	}
}

func (c *Partition) tick() {
	for _, f := range &timedFeatures {
		if f.tick != nil {
			f.tick(c)
		}
	}
}

// wake returns how long the partition can do without an event. It is asked at the end of a turn.
func (c *Partition) wake() time.Duration {
	// After a failure nothing ticks, so the due times stay in the past. The work that is under way ends with events.
	if c.failure != nil {
		return time.Duration(sweepEvery)
	}
	// The same goes for a frozen queue.
	if c.frozen() {
		return maxSleep
	}
	w := int64(rows.Never)
	for _, f := range &timedFeatures {
		if f.nextWake != nil {
			w = min(w, f.nextWake(c))
		}
	}
	return time.Duration(w)
}

func (c *Partition) sweep() {
	if c.now >= c.nextSweep {
		c.nextSweep = c.now + sweepEvery
		c.idSweep.due = true
		c.ready.SweepPasses(sweepRows, c.openRows)
		c.ready.SweepUsedUp(c.openRows)
		c.noteBusyWorkers()
		c.history.Sweep(c.now)
		c.ready.SweepFilters()
		c.forgetExpired()
		c.forgetAbandoned()
	}
}

func (c *Partition) sweepWake() int64 { return c.nextSweep - c.now }

func (c *Partition) rateWake() int64 {
	// A task that waits for a rate limit matters only if a poll could take it then: one that waits here, or one that
	// the parent would send for an offer.
	if c.pollers.n > 0 || c.fwd.hasParent {
		if at, ok := c.ready.LimitedUntil(); ok {
			return max(at-c.now, minSleep)
		}
	} else if c.leases.len() > 0 && (c.rateLimit != nil || c.ready.KeysAreLimited()) {
		// While all workers are busy, one turn notes that the limit has ceased to hold tasks back; see rateLimited.
		// No poll has made the keys without a token step aside, so that is done here.
		c.ready.Next()
		if at, ok := c.ready.LimitedUntil(); ok && at > c.now {
			return max(at-c.now, minSleep)
		}
	}
	return rows.Never
}

// neighbourWake covers forwarding, and the shares of the queue's rate and concurrency limits.
func (c *Partition) neighbourWake() int64 {
	w := int64(rows.Never)
	if at := c.forwardWake(); at != math.MaxInt64 {
		w = at - c.now
	}
	if at := min(c.allowanceWake(), c.loanWake(), c.slotsWake(), c.ready.DemandWake()); at != math.MaxInt64 {
		w = min(w, max(at-c.now, minSleep))
	}
	return w
}
