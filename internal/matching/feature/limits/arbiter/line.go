package arbiter

import (
	"cmp"
	"math"
	"slices"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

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
	priority := min(max(f.GetPriority(), 0), rows.MaxPriority)
	return flow{flowName{priority, string(f.GetFairnessKey())}, max(f.GetWeight(), rows.MinWeight)}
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
			r := &request{LimitWant: w, account: acc, index: i, priority: flowOf(w.GetFlow()).priority}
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
	a.turns.credit = 0
	for _, r := range all {
		a.turns.credit = min(max(a.turns.credit, r.seconds), maxCredit)
	}
	a.sortWithinFlows(all)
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
		return cmp.Or(cmp.Compare(x.priority, y.priority), cmp.Compare(x.start, y.start), cmp.Compare(x.GetReadyAt(), y.GetReadyAt()))
	})
	return all
}

// sortWithinFlows puts the requests of each flow in order. Its queues take turns, so that a tenant's chat does not wait for its upload,
// and within a queue the oldest goes first.
func (a *Arbiter) sortWithinFlows(all []*request) {
	type member struct {
		flowName
		queue string
	}
	slices.SortStableFunc(all, func(x, y *request) int { return cmp.Compare(x.GetReadyAt(), y.GetReadyAt()) })
	next := map[member]float64{}
	for _, r := range all {
		m := member{r.shares[0].flow.flowName, r.account.Queue}
		start, seen := next[m]
		if !seen {
			start = a.turns.flows[m.flowName].startOf(m.queue)
		}
		r.start = start
		next[m] = start + r.shares[0].seconds
	}
	slices.SortStableFunc(all, func(x, y *request) int { return cmp.Compare(x.start, y.start) })
}
