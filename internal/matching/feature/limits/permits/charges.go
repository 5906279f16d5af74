package permits

import (
	"maps"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/matching/feature/limits/asks"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// maxReports bounds the corrections and the outcomes that wait for a question, in case the limit's owner cannot be reached.
const maxReports = 4096

// maxFruitlessRuns is after how many runs in a row that have needed more than a whole amount, and recorded no step, a task is no
// longer sent to wait. The second has had all that it can get in advance.
const maxFruitlessRuns = 2

// Cost has an amount for some rates, by their names.
type Cost map[string]float64

// beyond returns by how much c exceeds another cost, for the rates where it does.
func (c Cost) beyond(other Cost) (more Cost) {
	for rate, amount := range c {
		if amount > other[rate] {
			more = more.with(rate, amount-other[rate])
		}
	}
	return more
}

func (c Cost) plus(other Cost) Cost {
	sum := maps.Clone(c)
	for rate, amount := range other {
		sum = sum.with(rate, sum[rate]+amount)
	}
	return sum
}

func (c Cost) with(rate string, amount float64) Cost {
	if c == nil {
		c = Cost{}
	}
	c[rate] = amount
	return c
}

func (c Cost) row(terms *asks.Terms) (row []float64) {
	for _, rate := range terms.GetRates() {
		row = append(row, c[rate])
	}
	return row
}

// request is the start of one task or of a batch.
type request struct {
	epoch     int64
	probe     bool
	startedAt int64
	leases    int // that have not ended
	// calls is false as long as it has cost nothing. It then says nothing about the provider.
	calls     bool
	succeeded bool
	failed    *asks.Candidate
	// retryAt has the time of the next attempt of its tasks, by the number of the one that has failed.
	retryAt map[int32]int64
}

// Charge is what a lease has taken of the limit. Its methods may be called on nil, for a lease that no gate has granted.
type Charge struct {
	gate    *Gate
	request *request
	seq     uint64
	flow    *asks.Flow
	// start is the task's own cost. paid is that of its last call, at paidAt.
	start, paid Cost
	paidAt      int64
	// prepaid has been granted for calls to come, and taken is what the handler has asked for since its last step.
	prepaid, taken Cost
	// overflowed says that it was refused more than it can get in advance, and stepped that it has recorded a step.
	overflowed, stepped, ended bool
}

// Use takes a permit of which a task is about to be leased, and returns a function that makes the Charge of each.
func (g *Gate) Use(now int64, p *Permit) (charge func(i int) *Charge) {
	g.drop(p)
	r := &request{epoch: p.epoch, probe: p.probe, startedAt: now, calls: len(p.rates) == 0}
	return func(i int) *Charge {
		seq := p.Tasks[i].Seq
		c := &Charge{gate: g, request: r, seq: seq, flow: p.want.Flow, paidAt: now, prepaid: g.reserves[seq]}
		delete(g.reserves, seq)
		for column, rate := range p.rates {
			c.start = c.start.with(rate, p.want.Costs[i*len(p.rates)+column]-c.prepaid[rate])
			r.calls = r.calls || c.start[rate] > 0
		}
		c.paid = c.start
		r.leases++
		if r.leases > 1 {
			g.riders++
		}
		return c
	}
}

// Adopt returns a Charge for a lease that another gate has granted, or none, so that it can make further calls.
func (g *Gate) Adopt(seq uint64) *Charge {
	return &Charge{gate: g, request: &request{leases: 1}, seq: seq, flow: &asks.Flow{Priority: rows.DefaultPriority, Weight: 1}}
}

// Of reports whether the charge is one of a gate.
func (c *Charge) Of(g *Gate) bool { return c != nil && c.gate == g }

// Forget drops what a gate knows of a task that has ended.
func (g *Gate) Forget(seq uint64) {
	delete(g.reserves, seq)
	delete(g.fruitless, seq)
}

// Stepped notes that the handler has recorded a step, which will not run again.
func (c *Charge) Stepped() {
	if c != nil {
		c.taken = nil
		c.stepped = true
		delete(c.gate.fruitless, c.seq)
	}
}

// Succeeded notes that the attempt has done its work.
func (c *Charge) Succeeded() {
	if c != nil {
		c.request.succeeded = true
	}
}

// Failed notes that the attempt has failed, perhaps because of the provider.
func (c *Charge) Failed(task func() *asks.Candidate) {
	if c != nil && c.request.failed == nil && c.gate.terms.GetBreaker() {
		c.request.failed = task()
	}
}

// RetryAt returns the time of the next attempt, which is the same for all tasks of a batch that have had as many.
func (c *Charge) RetryAt(attempt int32, own int64) int64 {
	if c == nil {
		return own
	}
	r := c.request
	if r.retryAt == nil {
		r.retryAt = map[int32]int64{}
	}
	if _, ok := r.retryAt[attempt]; !ok {
		r.retryAt[attempt] = own
	}
	return r.retryAt[attempt]
}

// End takes the end of the lease.
func (c *Charge) End(now int64) {
	if c == nil {
		return
	}
	g, r := c.gate, c.request
	c.ended = true
	if c.overflowed && !c.stepped {
		if g.fruitless == nil {
			g.fruitless = map[uint64]int{}
		}
		g.fruitless[c.seq]++
	}
	for _, t := range slices.Clone(g.takes) {
		if t.charge == c {
			g.refuse(t)
		}
	}
	r.leases--
	if r.leases > 0 {
		g.riders--
	} else if g.terms.GetBreaker() {
		g.addOutcome(now, r)
	}
}

func (g *Gate) addOutcome(now int64, r *request) {
	o := &asks.Outcome{Epoch: r.epoch, Probe: r.probe, Took: now - r.startedAt}
	switch {
	case r.calls && r.succeeded:
		o.Successes = 1
	case r.calls && r.failed != nil:
		o.Failed = r.failed
	case !r.probe && !g.last.GetRecovering():
		return
	}
	if n := len(g.outcomes); n > 0 && o.Successes > 0 && g.outcomes[n-1].Successes > 0 && g.outcomes[n-1].Epoch == o.Epoch {
		g.outcomes[n-1].Successes++
	} else if n < maxReports {
		g.outcomes = append(g.outcomes, o)
	}
}

// Correct says what the last call has really cost. It reports false if that call is not known.
func (c *Charge) Correct(now int64, cost Cost) bool {
	if c == nil || c.paid == nil {
		return false
	}
	var more Cost
	c.paid = maps.Clone(c.paid)
	for rate, amount := range cost {
		if amount != c.paid[rate] {
			more = more.with(rate, amount-c.paid[rate])
			c.paid[rate] = amount
		}
		c.request.calls = c.request.calls || amount > 0
	}
	if more != nil {
		c.gate.addCorrection(&asks.Correction{Flow: c.flow, More: more, Age: now - c.paidAt})
	}
	return true
}

// addCorrection adds one that does not fit to the last, if it raises a cost.
func (g *Gate) addCorrection(c *asks.Correction) {
	if len(g.corrections) < maxReports {
		g.corrections = append(g.corrections, c)
		return
	}
	last := g.corrections[len(g.corrections)-1]
	last.More = Cost(last.More).beyond(nil).plus(Cost(c.More).beyond(nil))
}

// Take is a handler's wait for a further call.
type Take struct {
	Cost Cost
	// Until is when the wait is over.
	Until int64
	// Caller belongs to the partition.
	Caller any
	// These are the result. Futile says that no further run would get past this call either.
	Taken, Futile bool

	charge *Charge
}

// whole returns the cost with a 1 for each rate that it does not name.
func (t *Take) whole(terms *asks.Terms) (cost Cost) {
	for _, rate := range terms.GetRates() {
		amount, named := t.Cost[rate]
		if !named {
			amount = 1
		}
		cost = cost.with(rate, amount)
	}
	return cost
}

// missing returns what has not been paid in advance.
func (t *Take) missing(terms *asks.Terms) Cost { return t.whole(terms).beyond(t.charge.prepaid) }

// Take begins a wait. EndedTakes returns it with its result.
func (c *Charge) Take(now int64, t *Take) {
	g := c.gate
	t.charge = c
	g.takes = append(g.takes, t)
	if c.prepaid != nil && t.missing(g.terms) == nil {
		g.allow(now, t)
	}
}

func (g *Gate) allow(now int64, t *Take) {
	c, cost := t.charge, t.whole(g.terms)
	c.prepaid = c.prepaid.beyond(cost)
	c.taken = c.taken.plus(cost)
	c.paid = cost
	c.paidAt = now
	c.request.calls = true
	t.Taken = true
	g.endTake(t)
}

// refuse ends a wait, unless it has ended. The next run of its task repeats the calls since the last step, so it gets them in advance.
func (g *Gate) refuse(t *Take) {
	if !slices.Contains(g.takes, t) {
		return
	}
	if c := t.charge; !c.ended {
		needed := c.taken.plus(t.whole(g.terms))
		for i, rate := range g.terms.GetRates() {
			most := max(g.terms.GetAmounts()[i]-c.start[rate], 0)
			if needed[rate] > most {
				needed[rate] = most
				c.overflowed = true
				t.Futile = g.fruitless[c.seq] >= maxFruitlessRuns
			}
		}
		if g.reserves == nil {
			g.reserves = map[uint64]Cost{}
		}
		if !t.Futile {
			g.reserves[c.seq] = needed
		}
	}
	g.endTake(t)
}

func (g *Gate) endTake(t *Take) {
	g.takes = slices.DeleteFunc(g.takes, func(other *Take) bool { return other == t })
	g.ended = append(g.ended, t)
}

// EndedTakes returns the waits that have ended since the last call. With all, it ends the others too.
func (g *Gate) EndedTakes(all bool) (ended []*Take) {
	ended = g.ended
	g.ended = nil
	if all {
		ended = append(ended, g.takes...)
		g.takes = nil
	}
	return ended
}
