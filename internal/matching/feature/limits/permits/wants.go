package permits

import (
	"cmp"
	"slices"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/limits/asks"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/ready"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

const (
	// maxRoom bounds the requests for which one question says that there are workers, and maxTasks the tasks in its wants.
	maxRoom, maxTasks = 256, 4096
	// maxFlows is for how many fairness keys it asks.
	maxFlows = 64
	// A batch ends before it takes more than a batchParts-th of a rate's amount. The limit would have to save up for too long.
	batchParts = 4
	// A batch that takes at most a joinParts-th of each amount hardly delays the tasks that join it.
	joinParts = 200
	// For a probe, so many tasks of each flow are looked at, and at most so many proposed.
	probeSearch, maxCandidates = 128, 8
)

// Situation is what a gate has to know of its partition.
type Situation struct {
	// Now is the monotonic clock, and Wall the wall clock.
	Now, Wall int64
	Ready     *ready.Queue
	// Leases counts the tasks that workers may be at, and MayStart says how many more the partition could lease.
	Leases, MayStart int
	// Takers returns the polls. It is called only if there are tasks.
	Takers func() []Taker
	// MaxAttempts is that of the queue, and BatchBytes bounds the bodies of a batch.
	MaxAttempts int32
	BatchBytes  int
}

// collector makes the wants of one question.
type collector struct {
	*Gate
	*Situation
	takers []Taker
	wants  []*Permit
	tasks  int
}

// collect returns what to ask for, and for how many of the starts there are workers.
func (g *Gate) collect(s *Situation) (wants []*Permit, room int) {
	if g.terms == nil {
		return nil, 0
	}
	c := &collector{Gate: g, Situation: s}
	for _, t := range g.takes {
		want := &asks.Want{Flow: t.charge.flow, Costs: t.missing(g.terms).row(g.terms), Patience: t.Until - s.Now}
		c.wants = append(c.wants, &Permit{take: t, want: want})
	}
	if s.MayStart <= 0 || s.Ready.Len() == 0 {
		return c.wants, 0
	}
	c.takers = s.Takers()
	flows := s.Ready.Flows()
	for _, t := range c.takers {
		// This also has tasks of its kinds read ahead.
		if s.Ready.NextFor(t.Selection) != nil {
			room += t.Room
		}
	}
	room = min(room, s.MayStart, maxRoom)
	switch {
	case room == 0:
	case g.last.GetProbing():
		c.addCandidates(flows)
	default:
		c.addFlows(flows, room)
	}
	return c.wants, room
}

// addFlows asks for so much of each flow that some can have more turns than others.
func (c *collector) addFlows(flows []ready.Flow, room int) {
	each := min(2*room/max(len(flows), 1)+1, room)
	// filling has the last batch of each kind that is all of its flow, and that other small flows of its priority can join.
	filling := map[string]*Permit{}
	for asked := 0; len(flows) > 0 && asked < maxFlows && c.tasks < maxTasks; flows = flows[1:] {
		requests, whole := c.requestsOf(flows[0], each)
		if len(requests) == 1 && whole && c.isSmallBatch(requests[0]) {
			if c.join(filling[requests[0].Kind], requests[0]) {
				continue
			}
			filling[requests[0].Kind] = requests[0]
		}
		c.wants = append(c.wants, requests...)
		asked += min(len(requests), 1)
	}
}

// requestsOf returns the first requests of a flow, and whether they have all of its tasks that a poll takes.
func (c *collector) requestsOf(f ready.Flow, limit int) (requests []*Permit, whole bool) {
	flow := flowOf(f)
	open := map[string]*Permit{}
	passed := 0
	for t := range f.Tasks() {
		size, taken := c.batchSize(t)
		if !taken {
			continue
		}
		kind := string(rows.BodyKind(t.Body))
		if size > 0 && c.extend(open[kind], t, size) {
			continue
		}
		if size > 0 {
			delete(open, kind)
		}
		if len(requests) == limit || c.tasks >= maxTasks {
			// Tasks of other kinds may stand between those of a batch.
			passed++
			if len(open) == 0 || passed > probeSearch {
				return requests, false
			}
			continue
		}
		p := c.start(flow, t)
		if p.Batch = size > 0; p.Batch {
			open[kind] = p
		}
		requests = append(requests, p)
	}
	return requests, passed == 0
}

func flowOf(f ready.Flow) *asks.Flow {
	return &asks.Flow{Priority: int32(f.Priority()), FairnessKey: []byte(f.Key()), Weight: f.Weight()}
}

// batchSize reports whether a poll takes a task, and returns with how many others at most. That is 0 if it goes alone.
func (c *collector) batchSize(t *ready.Task) (size int, taken bool) {
	for _, taker := range c.takers {
		if taker.Takes(t.Body) {
			taken = true
			size = max(size, int(taker.Batches[string(rows.BodyKind(t.Body))]))
		}
	}
	// A last retry runs alone, so that it cannot die of another task.
	if size > 0 && t.Attempt > 0 && c.isLastAttempt(t) {
		size = 0
	}
	return size, taken
}

func (c *collector) isLastAttempt(t *ready.Task) bool {
	most := cmp.Or(rows.BodyAttempts(t.Body), c.MaxAttempts)
	return most >= 0 && t.Attempt+1 >= most
}

// start returns a request for one task.
func (c *collector) start(flow *asks.Flow, t *ready.Task) *Permit {
	p := &Permit{Kind: string(rows.BodyKind(t.Body)), want: &asks.Want{Flow: flow, ReadyAt: max(t.ReadyAt, 1)}}
	c.add(p, t, c.costOf(p, t))
	return p
}

// costOf returns what a task would add to a request. A rate that it does not name counts 1 for the first such task.
func (c *collector) costOf(p *Permit, t *ready.Task) []float64 {
	stated := rows.BodyCost(t.Body)
	row := make([]float64, len(c.terms.GetRates()))
	for i, rate := range c.terms.GetRates() {
		cost, named := stated[rate]
		if !named && p.counted&(1<<i) == 0 {
			cost = 1
		}
		row[i] = cost + c.reserves[t.Seq][rate]
	}
	return row
}

func (c *collector) add(p *Permit, t *ready.Task, cost []float64) {
	stated := rows.BodyCost(t.Body)
	if p.sums == nil {
		p.sums = make([]float64, len(cost))
	}
	for i, rate := range c.terms.GetRates() {
		p.sums[i] += cost[i]
		if _, named := stated[rate]; !named {
			p.counted |= 1 << i
		}
	}
	p.Tasks = append(p.Tasks, t)
	p.bodies = append(p.bodies, t.Body)
	p.bytes += len(t.Body)
	p.want.Tasks++
	p.want.Costs = append(p.want.Costs, cost...)
	c.tasks++
}

// extend adds a task to a batch, which may be nil, if that has room.
func (c *collector) extend(p *Permit, t *ready.Task, size int) bool {
	if p == nil || len(p.Tasks) >= min(size, api.MaxBatchTasks) || p.bytes+len(t.Body) > c.BatchBytes {
		return false
	}
	cost := c.costOf(p, t)
	for i, amount := range c.terms.GetAmounts() {
		if cost[i] > 0 && p.sums[i]+cost[i] > amount/batchParts {
			return false
		}
	}
	c.add(p, t, cost)
	return true
}

// isSmallBatch reports whether a request is a batch that is at most half full, and costs little or less than the request that joining
// saves. A larger one, such as the end of a large tenant's backlog, would delay those that it joins.
func (c *collector) isSmallBatch(p *Permit) bool {
	size, _ := c.batchSize(p.Tasks[0])
	if !p.Batch || 2*len(p.Tasks) > size {
		return false
	}
	taken := 0.0
	allowed := 1.0 / joinParts
	for i, amount := range c.terms.GetAmounts() {
		taken = max(taken, p.sums[i]/amount)
		if p.counted&(1<<i) != 0 {
			allowed = max(allowed, 1/amount)
		}
	}
	return taken <= allowed
}

// join adds all tasks of a batch to another one, which may be nil, or none of them.
func (c *collector) join(p, other *Permit) bool {
	if p == nil || p.want.Flow.Priority != other.want.Flow.Priority {
		return false
	}
	size, _ := c.batchSize(other.Tasks[0])
	if len(p.Tasks)+len(other.Tasks) > size || p.bytes+other.bytes > c.BatchBytes {
		return false
	}
	for i, amount := range c.terms.GetAmounts() {
		if p.sums[i]+other.sums[i] > max(amount/batchParts, 2) {
			return false
		}
	}
	p.want.Joined = append(p.want.Joined, &asks.Joined{Flow: other.want.Flow, Tasks: other.want.Tasks})
	c.tasks -= len(other.Tasks)
	for _, t := range other.Tasks {
		c.add(p, t, c.costOf(p, t))
	}
	return true
}

// addCandidates proposes probes: the first task of each sort that a breaker tells apart, and the end of the backlog.
func (c *collector) addCandidates(flows []ready.Flow) {
	type sort struct {
		kind                       string
		retry, lastAttempt, newest bool
	}
	seen := map[sort]bool{}
	var candidates []*Permit
	propose := func(f ready.Flow, t *ready.Task, newest bool) {
		retry, lastAttempt := t.Attempt > 0, c.isLastAttempt(t)
		if seen[sort{string(rows.BodyKind(t.Body)), retry, lastAttempt, newest}] {
			return
		}
		size, taken := c.batchSize(t)
		if !taken {
			return
		}
		s := sort{string(rows.BodyKind(t.Body)), retry, lastAttempt, newest}
		seen[s] = true
		p := c.start(flowOf(f), t)
		p.Batch = size > 0
		p.want.Candidate = &asks.Candidate{
			ID: idOf(t), Kind: []byte(s.kind), Age: c.Wall - rows.BodyAddedAt(t.Body), Retry: s.retry, LastAttempt: s.lastAttempt, Newest: newest,
		}
		candidates = append(candidates, p)
	}
	// A run of bad tasks is often one tenant's, so the flows take turns.
	flows = flows[:min(len(flows), maxFlows)]
	for _, f := range flows {
		looked := 0
		for t := range f.Tasks() {
			looked++
			if looked > probeSearch {
				break
			}
			propose(f, t, false)
		}
		if t := f.Newest(); t != nil && f.Len() > 1 {
			propose(f, t, true)
		}
	}
	// The less a task has to lose, the sooner it comes.
	risk := func(p *Permit) int {
		switch candidate := p.want.Candidate; {
		case candidate.LastAttempt:
			return 2
		case candidate.Retry:
			return 1
		}
		return 0
	}
	slices.SortStableFunc(candidates, func(a, b *Permit) int { return cmp.Compare(risk(a), risk(b)) })
	c.wants = append(c.wants, candidates[:min(len(candidates), maxCandidates)]...)
}

func idOf(t *ready.Task) []byte {
	id, _ := rows.BodyID(t.Body) // It was checked when it was read or written.
	return id[:]
}

// fingerprint tells whether wants have changed. It is 0 for none.
func fingerprint(wants []*Permit, room int) (sum uint64) {
	if len(wants) == 0 {
		return 0
	}
	mix := func(n uint64) { sum = (sum ^ n) * 1099511628211 }
	mix(uint64(room))
	for _, p := range wants {
		if p.take != nil {
			mix(uint64(p.take.Until))
		}
		for _, t := range p.Tasks {
			mix(t.Seq)
		}
		mix(uint64(len(p.Tasks)))
	}
	return sum | 1
}
