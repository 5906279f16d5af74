package partition

import (
	"math"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/partition/ready"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/retry"
)

// How a partition works with its neighbours in the tree of a queue.
//
// A poll moves. A partition with a poll and no task forwards the poll to its parent, which leases it one of its own
// tasks.
//
// A task stays where it is. A partition with tasks and no poll offers them to its parent, where the offer waits for a
// poll. The parent then polls the child in that poll's place, and the child leases the task in its own log. So an
// offered task is as durable as any other, and its lease ends at the child.
//
// Offers wait in the order of their heads (ready.Head): by priority, then by age. A poll takes the first task here or the first
// offer, whichever has the higher priority. With equal ones it takes the older, and if they are within a second of each
// other the task here, which is nearer.
//
// At most one poll is forwarded and one offer stands at a time. A request that was forwarded up goes down only as a
// poll to a child that has offered tasks. A request that was forwarded down never goes up, because such a poll does not
// wait. So there are no loops.
//
// Polls that take only some kinds (ready/kinds.go) do not stand for others, so one of each list of kinds is forwarded. Tasks
// that they leave over are offered all the same. The offer names the lists for which it has nothing, and is renewed when
// that is no longer true.

// Forwarding bounds what partitions send to each other. Fields that are zero take their defaults.
type Forwarding struct {
	// OfferInterval is the least time between two offers to a parent on another node, if the first one brought no poll
	// that took a task. A parent in the same process costs no more to reach than a child, and may be asked at any time.
	// Default 100 ms.
	OfferInterval time.Duration
	// OfferRate is the number of successful offers per second that a partition may make to a parent on another node.
	// Each saves a task some waiting, at the price of two calls. Bursts of one second are allowed. Default 100.
	OfferRate int
	// OfferHold is how long an offer waits at the parent before it is made again. Default 60 s.
	OfferHold time.Duration
	// BacklogAge is the age of the oldest ready task from which on a partition neither offers nor forwards to another
	// node. Old backlogs are then processed by the polls that arrive there, at the same pace in all partitions. Default 5 s.
	BacklogAge time.Duration
	// PollerAbsence is how long a partition with an old backlog must have seen no poll of its own before it offers and
	// forwards again. Default 200 ms.
	PollerAbsence time.Duration
	// Off disables forwarding, for comparisons.
	Off bool
}

// WithDefaults returns f with the defaults filled in.
func (f Forwarding) WithDefaults() Forwarding {
	def := func(v *time.Duration, d time.Duration) {
		if *v <= 0 {
			*v = d
		}
	}
	def(&f.OfferInterval, 100*time.Millisecond)
	if f.OfferRate <= 0 {
		f.OfferRate = 100
	}
	def(&f.OfferHold, time.Minute)
	def(&f.BacklogAge, 5*time.Second)
	def(&f.PollerAbsence, 200*time.Millisecond)
	return f
}

// Durations in nanoseconds.
const (
	// olderBy is how much older the tasks of an offer must be to go before one here.
	olderBy = int64(time.Second)
	// forwardPause follows a forwarded poll or a local offer that achieved nothing.
	forwardPause = int64(50 * time.Millisecond)
	// writeDelay is how long a write is held back for a poll that is on its way here from the same process, so that a
	// task and its lease share the write.
	writeDelay = int64(500 * time.Microsecond)
	// The pauses after a neighbour could not be reached double from neighbourPause to maxNeighbourPause.
	neighbourPause    = int64(100 * time.Millisecond)
	maxNeighbourPause = int64(5 * time.Second)
)

// forwarding is the part of a partition that concerns its neighbours. All times are on the monotonic clock.
type forwarding struct {
	options   Forwarding
	hasParent bool
	lastPoll  int64 // when a poll last arrived that was not asked for by an offer

	near             bool     // the parent was in this process when it was last called
	delayWritesUntil int64    // no batch is written before this, unless the expected poll arrives
	offering         bool     // an offer is at the parent
	offerServed      bool     // it has brought a poll that took a task
	rootLoaded       bool     // RootLoaded has arrived since it was made
	offerAt          int64    // no offer before this
	offerWait        int64    // the pause if the next offer fails as well
	nothingFor       []uint64 // as in that offer
	renewals         uint32   // counts the offers that have replaced another one
	paidTo           int64    // OfferRate as a debt: each successful offer moves this on by its share of a second

	forwarded []*Poll // the polls that are at the parent
	// Polls with different kinds may wait here until mixedUntil. lastKinds are those of the last poll, and no poll so far
	// waits beyond lastUntil.
	mixedUntil, lastUntil int64
	lastKinds             uint64
	forwardAt             int64 // no poll is forwarded before this
	forwardWait           int64 // the pause if the next forwarded poll fails as well

	offers []*Offer // of children, the oldest tasks first
	// away lists the polls that are at the parent or at a child.
	away pollList

	forwards []Forward // requests for the runner
}

// Origin says how a poll got to a partition.
type Origin uint8

// The origins of polls.
const (
	FromWorker Origin = iota
	FromChild         // the child has polls and no tasks, and has forwarded one of them
	FromParent        // the parent has polls, and answers an offer with one of them
)

// pollRoute is the part of a poll that concerns its way between partitions.
type pollRoute struct {
	Origin    Origin
	Source    int32 // the number of the partition that sent it, unless it is from a worker
	Until     int64 // when its wait ends; monotonic clock, unix nanoseconds
	gone      bool  // it is at another partition
	wasAway   bool  // it has been at another partition, and is back
	cancelled bool  // it ends when it is back, even without tasks
	recalled  bool  // it is at the parent, and has been asked to come back
}

// Calls to other partitions, for Work.Forwards, and the events that end them.
type (
	// ForwardPoll asks for a poll at the parent in P's place. PollReturned ends it.
	ForwardPoll struct{ P *Poll }
	// CancelForwarded ends the poll at the parent, so that it comes back with what it has. ForwardCancelled ends this
	// call, and PollReturned still ends the ForwardPoll.
	CancelForwarded struct{ P *Poll }
	// PollChild asks for a poll in P's place at the child that made the offer. It must not wait there. PollReturned
	// ends it.
	PollChild struct {
		P     *Poll
		Offer *Offer
	}
	// OfferTasks asks for an offer at the parent. OfferReturned ends it.
	OfferTasks struct {
		Tasks      int
		Oldest     int64    // when the first task became ready, in unix nanoseconds
		Priority   uint8    // of the first task
		NothingFor []uint64 // see Offer
		Renewal    uint32   // for OfferReturned
	}

	// PollReturned says that a poll is back from another partition. The runner keeps the tasks that it was given: they
	// are leased by the other partition, and this one does not need to know them.
	PollReturned struct {
		P     *Poll
		Offer *Offer // as in PollChild; nil for a forwarded poll
		Local bool   // the other partition is in this process
		Stale bool   // see Poll.Stale
		Tasks int
		Err   error
	}
	// OfferReturned says that an offer has ended. Taken is the parent's Offer.Taken.
	OfferReturned struct {
		Local, Taken bool
		Renewal      uint32 // as in OfferTasks
		Err          error
	}
	// ForwardCancelled ends a CancelForwarded, whether it was successful or not.
	ForwardCancelled struct{}
	// WithdrawOffer ends an offer of a child that does not need a poll any more.
	WithdrawOffer struct{ Offer *Offer }
	// RootLoaded says that the root has just been loaded, so that an offer can succeed now.
	RootLoaded struct{}
)

func (e PollReturned) step(c *Partition)   { c.back(e) }
func (ForwardCancelled) step(c *Partition) { c.ended() }

func (f *forwarding) init(c *Partition, id routing.Partition, options Forwarding) {
	f.options = options.WithDefaults()
	_, f.hasParent = id.Parent()
	f.hasParent = f.hasParent && !options.Off
	f.lastPoll = c.now
	f.offerWait, f.forwardWait = neighbourPause, neighbourPause
}

// polled records that a poll has arrived.
func (f *forwarding) polled(p *Poll, now int64) {
	// A poll that an offer has brought does not show that workers poll here. But it is the one that writes may be
	// waiting for.
	if p.Origin == FromParent {
		f.delayWritesUntil = 0
		return
	}
	f.lastPoll = now
	if f.hasParent && !p.NoWait {
		if kinds := p.KindsHash(); kinds != f.lastKinds {
			f.mixedUntil, f.lastKinds = f.lastUntil, kinds
		}
		f.lastUntil = max(f.lastUntil, p.Until)
	}
}

// writesDelayed reports whether writes are held back for a poll that is on its way.
func (c *Partition) writesDelayed() bool { return c.now < c.fwd.delayWritesUntil }

// delayWrites holds back the tasks that are about to be written. A call within the process takes less time than the
// sync that a second write would cost.
func (c *Partition) delayWrites() {
	if c.fwd.near && len(c.pending) > 0 {
		c.fwd.delayWritesUntil = c.now + writeDelay
	}
}

// servable reports whether a poll would get a task here now.
func (c *Partition) servable() bool {
	return !c.queue.Paused && !c.closing && c.mayLease() && c.ready.Peek() != nil && (c.gate == nil || len(c.gate.Permits()) > 0)
}

// backlogIsOld reports whether the backlog is to be left to the polls that arrive here.
func (c *Partition) backlogIsOld() bool {
	// Within a process an offer costs little, and without it polls could idle at other partitions.
	// A named limit sets the pace of all partitions itself.
	if c.fwd.near || c.gate != nil {
		return false
	}
	// If no worker polls here, the backlog would never be processed. Then it takes part in forwarding again. So it
	// does if the workers that poll here take none of it.
	oldest := c.ready.Oldest()
	return oldest != 0 && c.wall-oldest > int64(c.fwd.options.BacklogAge) && c.now-c.fwd.lastPoll < int64(c.fwd.options.PollerAbsence) &&
		!c.ready.PassesOver()
}

// sendAway takes a poll out of line while it is at another partition.
func (c *Partition) sendAway(p *Poll) {
	c.pollers.remove(p)
	c.fwd.away.insert(p, nil)
	p.waiting, p.gone = false, true // waiting means here
	if !p.NoWait {
		p.Waited = time.Duration(c.now - p.sent)
	}
}

// forward turns to the parent with what match has left over: polls without a task, or tasks without a poll.
func (c *Partition) forward() {
	f := &c.fwd
	if !f.hasParent || c.closing || c.queue.Paused {
		return
	}
	if c.ready.Len() == 0 || !c.mayLease() {
		// Polls have taken all that can run, so more of them would not have helped. The next task needs one at once.
		f.lastPoll = 0
	}
	wanted := c.servable() || len(f.offers) > 0
	recalled := false
	for _, p := range f.forwarded {
		// The poll is at the parent, and now there is a task for it here. Bringing it back is quicker than an offer, which
		// would have to wait for another poll. If the parent has just given it a task, it comes back with that.
		if wanted && !p.recalled && (c.pollers.n == 0 || c.refused()) && ((p.TakesAll() && c.gate == nil) || c.hasTaskFor(p)) {
			c.recall(p)
			c.delayWrites()
		}
		recalled = recalled || p.recalled
	}
	// This is decided first, because an offer is not to follow a poll in the same turn.
	offer := (wanted || c.ready.Withholds() || c.seeksTakers()) && !recalled && c.leftOver() && c.now >= f.offerAt && (!f.offering || c.offerIsOutdated()) && !c.backlogIsOld()
	if c.mayForward() {
		c.forwardPolls()
	}
	if offer {
		c.offerTasks()
	}
}

// hasTaskFor reports whether a poll would get a task here, or be sent to a child.
func (c *Partition) hasTaskFor(p *Poll) bool {
	here := c.servable() && c.ready.NextFor(&p.Selection) != nil && (c.gate == nil || c.hasPermitFor(p.taker()))
	return here || slices.ContainsFunc(c.fwd.offers, func(o *Offer) bool { return o.suits(p) })
}

// mayForward reports whether a poll may be waiting here for which no other one stands at the parent.
func (c *Partition) mayForward() bool {
	f := &c.fwd
	return c.pollers.n > 0 && (len(f.forwarded) == 0 || c.now < f.mixedUntil && len(f.forwarded) < ready.MaxFilters)
}

// forwardPolls sends polls to the parent, unless a task for them is about to be read from the store here.
func (c *Partition) forwardPolls() {
	f := &c.fwd
	// A poll goes even if tasks here wait for the limit of the queue, because another partition may have the allowance.
	if c.now < f.forwardAt || c.loading() || c.backlogIsOld() {
		return
	}
	var next *Poll
	for p := c.pollers.first; p != nil && c.mayForward(); p = next {
		next = p.next
		standsFor := func(there *Poll) bool { return there.TakesAll() || there.KindsHash() == p.KindsHash() }
		// A poll that does not wait has no time for the journey. That includes all polls from the parent, which must
		// not go up again.
		if !p.NoWait && p.Until > c.now && !slices.ContainsFunc(f.forwarded, standsFor) {
			c.sendAway(p)
			f.forwarded = append(f.forwarded, p)
			f.forwards = append(f.forwards, ForwardPoll{p})
		}
	}
}

// recall asks the parent for a poll that was forwarded to it.
func (c *Partition) recall(p *Poll) {
	p.recalled = true
	c.fwd.forwards = append(c.fwd.forwards, CancelForwarded{p})
}

// back takes a poll that was at another partition. It is answered with what it got there, or waits here again.
func (c *Partition) back(b PollReturned) {
	// After a failure, this continues: its worker has no other way to get an answer, and it may have tasks.
	c.ended()
	p := b.P
	c.fwd.away.remove(p)
	p.gone, p.wasAway = false, true
	if b.Offer != nil {
		c.endOffer(b.Offer, b.Err == nil)
	} else {
		c.forwardedBack(b)
	}
	p.Stale = p.Stale || b.Stale
	if b.Tasks == 0 && !p.Stale && !p.cancelled && !c.closing {
		// It was first in line when it left, so it is again.
		c.pollers.insert(p, nil)
		if p.NoWait {
			c.noWaits = append(c.noWaits, p)
		}
		return
	}
	c.pollEnded(p)
	c.answerNow(p, nil)
}

func nextNeighbourPause(last int64) int64 {
	return int64(retry.Doubling(time.Duration(neighbourPause), time.Duration(maxNeighbourPause)).After(time.Duration(last)))
}

// forwardedBack decides when the next poll may be forwarded.
func (c *Partition) forwardedBack(b PollReturned) {
	f := &c.fwd
	f.near, f.delayWritesUntil = b.Local, 0
	switch {
	case b.Err != nil:
		f.forwardAt, f.forwardWait = c.now+f.forwardWait, nextNeighbourPause(f.forwardWait)
	case b.Tasks > 0 || b.Stale || b.P.recalled:
		// The parent had tasks, or was not given the time to find any, so there is no reason for a pause.
		f.forwardWait = neighbourPause
	default:
		f.forwardAt, f.forwardWait = c.now+forwardPause, neighbourPause
	}
	f.forwarded = slices.DeleteFunc(f.forwarded, func(p *Poll) bool { return p == b.P })
	b.P.recalled = false
}

// cancelAway ends a poll that is at another partition as soon as it is back.
func (c *Partition) cancelAway(p *Poll) {
	p.cancelled = true
	// A poll at a child does not wait there, and comes back by itself.
	if !p.recalled && slices.Contains(c.fwd.forwarded, p) {
		c.recall(p)
	}
}

// closeForwarding ends the offers of children, and the polls at the parent.
func (c *Partition) closeForwarding() {
	for _, o := range c.fwd.offers {
		c.endOffer(o, false)
	}
	c.fwd.offers = nil
	for _, p := range c.fwd.forwarded {
		c.cancelAway(p)
	}
}

// forwardWake returns when forward, or a delayed write, may have something to do without an event, on the monotonic
// clock. It is MaxInt64 if only an event can change that.
func (c *Partition) forwardWake() int64 {
	f := &c.fwd
	if f.delayWritesUntil > c.now {
		return f.delayWritesUntil
	}
	wake := int64(math.MaxInt64)
	if !f.hasParent || c.closing {
		return wake
	}
	notBefore := func(at int64) {
		if c.backlogIsOld() {
			at = max(at, f.lastPoll+int64(f.options.PollerAbsence))
		}
		// If the time has come and nothing has happened, it waits for something else. Returning the past would make the
		// runner spin.
		if at > c.now {
			wake = min(wake, at)
		}
	}
	if c.mayForward() {
		notBefore(f.forwardAt)
	}
	if (!f.offering || len(f.nothingFor) > 0) && c.ready.Len()+len(f.offers) > 0 && c.leftOver() {
		notBefore(f.offerAt)
	}
	return wake
}
