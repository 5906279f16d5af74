package arbiter

import (
	"math"
	"slices"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

const (
	// A partition is told to ask again within these times. Others may have returned something, or a more urgent task may have gone.
	shortestWait, longestWait = 10 * time.Millisecond, 250 * time.Millisecond
	// slotWait is that time while as many tasks run as may.
	slotWait = 50 * time.Millisecond
)

// round goes through the line for one partition. What the others' requests before its own would take is set aside for them.
type round struct {
	*Arbiter
	now    int64
	asker  *account
	answer *v1.AskLimitResponse
	wait   time.Duration

	// slots is how many more requests may start, and started how many each partition has had.
	slots   int
	started map[*account]int
	// These have an element for each meter. blocked says that a request waits for it, so that no later one may use it.
	used, aside []float64
	blocked     []bool
	// passed has the priorities in which a request of another partition is still waiting.
	passed map[int32]bool
	// demands adds up the costs in line.
	demands map[demand]float64
}

// A demand names what one flow wants of one rate. A batch of several flows counts for the first.
type demand struct {
	flowName
	meter *meter
}

// grant adds the asker's requests whose turn has come to an answer.
func (a *Arbiter) grant(now int64, asker *account, answer *v1.AskLimitResponse) {
	if len(asker.wants) == 0 {
		return
	}
	n := len(a.meters)
	r := &round{
		Arbiter: a, now: now, asker: asker, answer: answer, wait: longestWait, slots: a.freeSlots(now), started: map[*account]int{},
		used: make([]float64, n), aside: make([]float64, n), blocked: make([]bool, n), passed: map[int32]bool{}, demands: map[demand]float64{},
	}
	line := a.line()
	for i, m := range a.meters {
		r.used[i] = m.used()
		for _, req := range line {
			r.demands[demand{req.shares[0].flow.flowName, m}] += req.cost[m.column]
		}
	}
	if a.breaker.probing(now) {
		line = r.probe(line)
	}
	for _, req := range line {
		r.consider(req)
	}
	answer.Wait = int64(max(r.wait, shortestWait))
	asker.wants = slices.DeleteFunc(asker.wants, func(req *request) bool {
		return slices.Contains(asker.grants, req) || slices.Contains(answer.Refused, int32(req.index))
	})
	for _, req := range asker.grants {
		if req.isStart() {
			asker.room--
		}
	}
}

func (a *Arbiter) freeSlots(now int64) int {
	most := a.breaker.mostRunning(now)
	if a.config.Concurrency != nil {
		most = min(most, int(a.config.GetConcurrency()))
	}
	return most - a.running()
}

// probe grants the asker a start if the breaker wants it as a probe. It returns the rest of the line that may pass, the further calls.
func (r *round) probe(line []*request) []*request {
	for _, req := range line {
		r.breaker.notice(r.now, req.GetCandidate())
	}
	for _, req := range r.asker.wants {
		if req.GetTasks() != 1 || req.GetCandidate() == nil || r.slots <= 0 || r.asker.room <= 0 || r.waitOf(req) > 0 {
			continue
		}
		if req.probe = r.breaker.startProbe(r.now, r.asker.Queue, req.GetCandidate()); req.probe {
			r.give(req)
			break
		}
	}
	return slices.DeleteFunc(line, (*request).isStart)
}

func (r *round) consider(req *request) {
	mine := req.account == r.asker
	if req.isStart() && r.started[req.account] >= req.account.room {
		return
	}
	// A running task may need a further call to end, so a start without a slot must not stand in its way.
	if req.isStart() && r.slots <= 0 {
		if mine {
			r.wait = min(r.wait, slotWait)
		}
		return
	}
	wait := r.waitOf(req)
	if wait > 0 && mine && r.shrink(req) {
		wait = 0
	}
	switch {
	case mine && wait == 0:
		r.give(req)
		return
	case mine && !req.isStart() && wait > time.Duration(req.GetPatience()):
		r.answer.Refused = append(r.answer.Refused, int32(req.index))
		return
	case mine:
		r.wait = min(r.wait, wait)
	}
	if !slices.ContainsFunc(r.meters, func(m *meter) bool { return m.crowdsOut(req.priority, req.cost[m.column]) }) {
		r.setAside(req)
	}
}

// waitOf returns about how long a request has to wait. It is 0 if it may be granted.
func (r *round) waitOf(req *request) time.Duration {
	wait := time.Duration(max(r.heldUntil-r.now, 0))
	for i := range r.meters {
		wait = max(wait, r.paceWait(i, req), r.windowWait(i, req))
	}
	return wait
}

func (r *round) paceWait(i int, req *request) time.Duration {
	m := r.meters[i]
	switch cost := req.cost[m.column]; {
	case cost == 0:
		return 0
	case r.blocked[i]:
		return max(m.paceWait(r.aside[i]+cost), slotWait)
	default:
		return m.paceWait(r.aside[i] + cost)
	}
}

func (r *round) windowWait(i int, req *request) time.Duration {
	m := r.meters[i]
	cost := req.cost[m.column]
	if cost == 0 {
		return 0
	}
	// A batch of several flows may have the reserve if one of them may.
	least := math.Inf(1)
	for _, s := range req.shares {
		least = min(least, r.demands[demand{s.flow.flowName, m}])
	}
	return m.windowWait(r.now, r.used[i]+r.aside[i], m.roomFor(cost, max(cost, least)))
}

// shrink cuts a batch down, to no less than half, if that lets it use the rest of a window that is all it waits for.
func (r *round) shrink(req *request) bool {
	for i := range r.meters {
		if r.paceWait(i, req) > 0 {
			return false
		}
	}
	whole := req.tasks
	for tasks := whole - max(whole/8, 1); tasks > 0 && 2*tasks >= whole; tasks -= max(whole/8, 1) {
		r.resize(req, tasks)
		if r.waitOf(req) == 0 {
			return true
		}
	}
	r.resize(req, whole)
	return false
}

// setAside keeps what a request needs from those behind it.
func (r *round) setAside(req *request) {
	for i, m := range r.meters {
		r.blocked[i] = r.blocked[i] || r.paceWait(i, req) > 0 || r.windowWait(i, req) > 0
		r.aside[i] += req.cost[m.column]
	}
	r.passed[req.priority] = true
	r.takeSlot(req)
}

func (r *round) takeSlot(req *request) {
	if req.isStart() {
		r.slots--
		r.started[req.account]++
	}
}

func (r *round) give(req *request) {
	for i, m := range r.meters {
		m.grant(req.cost[m.column])
		r.used[i] += req.cost[m.column]
	}
	r.takeSlot(req)
	if req.isStart() {
		r.asker.running++
	}
	r.turns.take(r.now, req, !r.passed[req.priority])
	req.epoch = r.breaker.epoch()
	r.asker.grants = append(r.asker.grants, req)
	r.answer.Grants = append(r.answer.Grants, &v1.AskLimitResponse_Grant{Want: int32(req.index), Tasks: int32(req.tasks), Probe: req.probe})
}

// unlimited is the number of tasks that may run if nothing limits it.
const unlimited = math.MaxInt32
