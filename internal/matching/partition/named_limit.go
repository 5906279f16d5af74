package partition

import (
	"math"
	"slices"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/limits/asks"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/limits/permits"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/ready"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// A queue with a named limit or a breaker hands out only the tasks for which the limit's owner has granted a permit. Package permits has
// the rules. named_limit_leases.go has what happens to these tasks afterwards.

type (
	// AskLimit asks the owner of a limit. LimitAnswered ends it.
	AskLimit struct {
		Ask  *asks.Question
		gate *permits.Gate // The queue may get another limit during the call.
	}
	// LimitAnswered has the answer, which is nil after an error.
	LimitAnswered struct {
		AskLimit
		Answer *asks.Answer
	}
)

// maxTakers bounds the polls that are looked at. There may be thousands of idle ones.
const maxTakers = 256

func (c *Partition) setNamedLimit(name string, breaker bool) {
	needed := name != "" || breaker
	if c.gate != nil && (!needed || c.gate.Name != name) {
		c.answerTakes(true)
		c.gate = nil
	}
	if needed && c.gate == nil {
		c.gate = &permits.Gate{Name: name}
	}
	c.ready.ShareByCost(name != "")
}

func (p *Poll) taker() permits.Taker {
	return permits.Taker{Selection: &p.Selection, Room: p.room(), Batches: p.Batches}
}

// takers returns the polls that would take a task here. One that is at the parent would be called back for it.
func (c *Partition) takers() (all []permits.Taker) {
	add := func(p *Poll) {
		at := slices.IndexFunc(all, func(t permits.Taker) bool { return t.KindsHash() == p.KindsHash() && len(t.Batches) == len(p.Batches) })
		if at < 0 {
			all = append(all, p.taker())
		} else {
			all[at].Room += p.room()
		}
	}
	for _, p := range c.fwd.forwarded {
		add(p)
	}
	for p, n := c.pollers.first, 0; p != nil && n < maxTakers; p, n = p.next, n+1 {
		add(p)
	}
	return c.gate.WithVisitors(all)
}

// mayStart returns how many more tasks the queue's other limits let the partition lease. That of its rate allows no exact number.
func (c *Partition) mayStart() int {
	if c.queue.Paused || c.closing || !c.mayLease() || c.ready.AtLimit() {
		return 0
	}
	if c.slots != nil {
		return c.slots.Free(c.running())
	}
	return c.limits.Leases - c.running()
}

// seekPermits returns the permits that cannot be used, and asks for others.
func (c *Partition) seekPermits() {
	g := c.gate
	if g == nil {
		return
	}
	for _, p := range slices.Clone(g.Permits()) {
		if c.mayStart() == 0 || !c.isStartable(p) {
			g.Return(p)
		}
	}
	c.dropExpiredHeads()
	c.answerTakes(c.closing)
	if c.closing {
		return
	}
	// A question settles the last permits, and a worker has none of their tasks before the leases are durable.
	if c.permitsUsedIn > c.durable {
		g.Postpone()
		return
	}
	ask := g.Next(&permits.Situation{
		Now: c.now, Wall: c.wall, Ready: &c.ready, Leases: c.running(), MayStart: c.mayStart(), Takers: c.takers,
		MaxAttempts: c.queue.MaxAttempts, BatchBytes: c.limits.PollBytes,
	})
	if ask == nil {
		return
	}
	ask.Namespace = c.id.Namespace
	ask.Limit = g.Name
	ask.Asker = &asks.Asker{Queue: c.id.Queue, Partition: c.id.Number, StickyWorker: c.id.Sticky}
	ask.UID = c.m.UID
	ask.RangeID = c.m.RangeID
	c.fwd.forwards = append(c.fwd.forwards, AskLimit{ask, g})
}

// dropExpiredHeads keeps the limit from saving up for tasks that will not start.
func (c *Partition) dropExpiredHeads() {
	for t := c.ready.Next(); t != nil && !c.queue.Paused && !c.closing && c.isExpired(t); t = c.ready.Next() {
		c.open()
		c.ready.Pop(t, false)
		c.expire(t)
	}
}

func (e LimitAnswered) step(c *Partition) {
	if !c.ended() || e.gate != c.gate {
		return
	}
	for _, b := range c.gate.Answered(c.now, e.Answer) {
		c.endBackoff(b)
	}
	if len(c.gate.Permits()) > 0 {
		c.fwd.offerAt = 0 // The pause after an offer without a task is over.
	}
}

func (c *Partition) isStartable(p *permits.Permit) bool {
	for i, t := range p.Tasks {
		if p.Unchanged(i) && c.ready.MayPop(t) {
			return true
		}
	}
	return false
}

// hasPermitFor reports whether a poll could use one of the permits.
func (c *Partition) hasPermitFor(t permits.Taker) bool {
	return slices.ContainsFunc(c.gate.Permits(), t.Suits)
}

// servePermits is serve under a named limit.
func (c *Partition) servePermits(p *Poll) {
	bytes := 0
	for _, permit := range slices.Clone(c.gate.Permits()) {
		if p.room() == 0 || c.mayStart() == 0 {
			return
		}
		size := 0
		for _, t := range permit.Tasks {
			size += len(t.Body) + int(c.checkpoints[t.Seq])
		}
		fits := len(p.Granted) == 0 || (bytes+size <= c.limits.PollBytes && len(p.Granted)+len(permit.Tasks) <= api.MaxBatchTasks)
		if fits && p.taker().Suits(permit) {
			bytes += size
			c.usePermit(p, permit)
		}
	}
}

// usePermit leases those tasks of a permit that can still start.
func (c *Partition) usePermit(p *Poll, permit *permits.Permit) {
	var charge func(i int) *permits.Charge
	first := len(p.Granted)
	for i, t := range permit.Tasks {
		if c.mayStart() == 0 || !permit.Unchanged(i) || !c.ready.MayPop(t) || !p.Takes(t.Body) {
			continue
		}
		b := c.open()
		constraints, ok := c.mayHandOut(b, t)
		if !ok {
			continue
		}
		if charge == nil {
			charge = c.gate.Use(c.now, permit)
		}
		c.handOut(b, t, constraints, p)
		c.leases.bySeq[t.Seq].charge = charge(i)
		c.permitsUsedIn = b.number
	}
	if charge == nil {
		c.gate.Return(permit)
		return
	}
	p.riders += int32(len(p.Granted) - first - 1)
	for i := first; i < len(p.Granted) && p.Batches[permit.Kind] > 0; i++ {
		p.Granted[i].Batch = int32(first + 1)
	}
}

// seeksTakers reports whether there are tasks that some workers may be missing. An offer then brings their polls here.
func (c *Partition) seeksTakers() bool {
	if c.gate == nil || c.ready.Len() == 0 || c.mayStart() == 0 {
		return false
	}
	return !slices.ContainsFunc(c.takers(), func(t permits.Taker) bool { return t.TakesAll() })
}

// takersWithoutPermit returns the hashes of the lists of kinds whose polls are known here, and would get nothing now.
func (c *Partition) takersWithoutPermit() (kinds []uint64) {
	takers := c.takers()
	for _, t := range takers {
		served := func(other permits.Taker) bool { return other.KindsHash() == t.KindsHash() && c.hasPermitFor(other) }
		if !slices.ContainsFunc(takers, served) && len(kinds) < ready.MaxFilters {
			kinds = append(kinds, t.KindsHash())
		}
	}
	return kinds
}

// waitsForLimit reports whether the named limit keeps ready tasks from workers.
func (c *Partition) waitsForLimit() bool { return c.gate != nil && c.gate.Waiting() }

func (c *Partition) tickGate() {
	if c.gate != nil {
		c.gate.Tick(c.now)
	}
}

func (c *Partition) gateWake() int64 {
	if c.gate == nil || c.closing {
		return rows.Never
	}
	at := c.gate.Wake()
	if at == math.MaxInt64 || (at <= c.now && c.permitsUsedIn > c.durable) {
		return rows.Never
	}
	return max(at-c.now, minSleep)
}
