package arbiter

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// turnMemory is for how long a fairness key that gets nothing stays behind the others.
const turnMemory = int64(time.Minute)

// flow names the tasks that take turns with others as one, whichever queue they are in.
type flow struct {
	flowName
	weight float64
}

type flowName struct {
	priority int32
	key      string
}

func flowOf(f *v1.LimitFlow) flow {
	return flow{flowName{f.GetPriority(), string(f.GetFairnessKey())}, max(f.GetWeight(), rows.MinWeight)}
}

// request is a want, or the grant for it.
type request struct {
	*v1.LimitWant
	account *account
	index   int // among the wants of its question
	// priority is that of all its shares.
	priority int32
	shares   []share
	// tasks is how many of the want's it stands for. cost has their sum for each of the terms' rates, and seconds is the longest
	// time that one of the rates needs for it.
	tasks   int
	cost    []float64
	seconds float64
	// start is its place in the line.
	start float64
	// These are set for a grant under a breaker.
	probe bool
	epoch int64
}

// share is the part of a request that belongs to one flow. Only a batch can have several.
type share struct {
	flow    flow
	tasks   int
	seconds float64
}

// isStart is false for a further call of a task that is running.
func (r *request) isStart() bool { return r.GetTasks() > 0 }

// requestsOf leaves out the wants that do not follow the terms.
func (a *Arbiter) requestsOf(acc *account, wants []*v1.LimitWant) (all []*request) {
	for i, w := range wants {
		if w.GetTasks() >= 0 && len(w.GetCosts()) == max(int(w.GetTasks()), 1)*len(a.terms.GetRates()) {
			r := &request{LimitWant: w, account: acc, index: i, priority: w.GetFlow().GetPriority()}
			a.resize(r, int(w.GetTasks()))
			all = append(all, r)
		}
	}
	return all
}

// resize makes a request stand for the first tasks of its want. A cost that no longer fits a lowered rate counts as all of it.
func (a *Arbiter) resize(r *request, tasks int) {
	r.tasks = tasks
	r.cost, r.seconds = a.costOf(r, 0, max(tasks, 1))
	r.shares = sharesOf(r.LimitWant, tasks)
	if len(r.shares) == 1 {
		r.shares[0].seconds = r.seconds
		return
	}
	// The flows divide the request's time in proportion to the times that they would take alone.
	from := 0
	alone := 0.0
	for i := range r.shares {
		s := &r.shares[i]
		_, s.seconds = a.costOf(r, from, from+s.tasks)
		from += s.tasks
		alone += s.seconds
	}
	for i := range r.shares {
		r.shares[i].seconds *= r.seconds / cmp.Or(alone, 1)
	}
}

// sharesOf divides the first tasks of a want among their flows.
func sharesOf(w *v1.LimitWant, tasks int) []share {
	own := int(w.GetTasks())
	for _, j := range w.GetJoined() {
		own -= int(j.GetTasks())
	}
	shares := []share{{flow: flowOf(w.GetFlow()), tasks: min(max(own, 0), tasks)}}
	left := tasks - shares[0].tasks
	for _, j := range w.GetJoined() {
		if n := min(int(j.GetTasks()), left); n > 0 {
			shares = append(shares, share{flow: flowOf(j.GetFlow()), tasks: n})
			left -= n
		}
	}
	return shares
}

// costOf adds up the costs of some tasks of a request, and returns the longest time that one of the rates needs for them.
func (a *Arbiter) costOf(r *request, from, to int) (sums []float64, seconds float64) {
	amounts := a.terms.GetAmounts()
	sums = make([]float64, len(amounts))
	for i, cost := range r.GetCosts()[from*len(amounts) : to*len(amounts)] {
		column := i % len(amounts)
		sums[column] = min(sums[column]+max(cost, 0), amounts[column])
	}
	if len(a.meters) == 0 {
		return sums, 1
	}
	for _, m := range a.meters {
		seconds = max(seconds, sums[m.column]/m.speed())
	}
	return sums, seconds
}

// line returns the wants of all partitions in the order of their turns. A batch of several flows has the first of their turns, so
// that a small tenant never waits for the backlog of a large one.
func (a *Arbiter) line() (all []*request) {
	for _, acc := range a.sorted() {
		all = append(all, acc.wants...)
	}
	slices.SortStableFunc(all, func(x, y *request) int { return cmp.Compare(x.GetReadyAt(), y.GetReadyAt()) })
	next := map[flowName]float64{}
	for _, r := range all {
		r.start = math.Inf(1)
		for _, s := range r.shares {
			start, seen := next[s.flow.flowName]
			if !seen {
				start = a.turns.startOf(s.flow)
			}
			r.start = min(r.start, start)
			next[s.flow.flowName] = start + s.seconds/s.flow.weight
		}
	}
	slices.SortStableFunc(all, func(x, y *request) int {
		return cmp.Or(cmp.Compare(x.priority, y.priority), cmp.Compare(x.start, y.start))
	})
	return all
}

// turns has the virtual time of each priority, and how far the flows are that have had a turn lately.
type turns struct {
	virtual map[int32]float64
	flows   map[flowName]turn
	sweepAt int64
}

type turn struct {
	finish float64
	at     int64
}

func (t *turns) startOf(f flow) float64 {
	return max(t.virtual[f.priority], t.flows[f.flowName].finish)
}

// take gives the flows of a request their next turns. If nobody in line goes before it, the virtual time moves on to the first of these.
func (t *turns) take(now int64, r *request, first bool) {
	if t.flows == nil {
		t.virtual = map[int32]float64{}
		t.flows = map[flowName]turn{}
	}
	earliest := math.Inf(1)
	for _, s := range r.shares {
		start := t.startOf(s.flow)
		t.flows[s.flow.flowName] = turn{start + s.seconds/s.flow.weight, now}
		earliest = min(earliest, start)
	}
	if first {
		t.virtual[r.priority] = earliest
	}
}

// extend changes the length of a flow's last turn.
func (t *turns) extend(f flow, seconds float64) {
	if last, ok := t.flows[f.flowName]; ok {
		last.finish += seconds / f.weight
		t.flows[f.flowName] = last
	}
}

func (t *turns) sweep(now int64) {
	if now >= t.sweepAt {
		t.sweepAt = now + turnMemory/10
		maps.DeleteFunc(t.flows, func(_ flowName, last turn) bool { return now-last.at > turnMemory })
	}
}
