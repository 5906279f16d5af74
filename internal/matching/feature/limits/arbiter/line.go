package arbiter

import (
	"cmp"
	"maps"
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
	flow    flow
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

// isStart is false for a further call of a task that is running.
func (r *request) isStart() bool { return r.GetTasks() > 0 }

// requestsOf leaves out the wants that do not follow the terms.
func (a *Arbiter) requestsOf(acc *account, wants []*v1.LimitWant) (all []*request) {
	for i, w := range wants {
		if w.GetTasks() >= 0 && len(w.GetCosts()) == max(int(w.GetTasks()), 1)*len(a.terms.GetRates()) {
			r := &request{LimitWant: w, account: acc, index: i, flow: flowOf(w.GetFlow())}
			a.resize(r, int(w.GetTasks()))
			all = append(all, r)
		}
	}
	return all
}

// resize makes a request stand for the first tasks of its want. A cost that no longer fits a lowered rate counts as all of it.
func (a *Arbiter) resize(r *request, tasks int) {
	amounts := a.terms.GetAmounts()
	r.tasks = tasks
	r.cost = make([]float64, len(amounts))
	for i, cost := range r.GetCosts()[:max(tasks, 1)*len(amounts)] {
		column := i % len(amounts)
		r.cost[column] = min(r.cost[column]+max(cost, 0), amounts[column])
	}
	r.seconds = 0
	for _, m := range a.meters {
		r.seconds = max(r.seconds, r.cost[m.column]/m.speed())
	}
	if len(a.meters) == 0 {
		r.seconds = 1
	}
}

// line returns the wants of all partitions in the order of their turns.
func (a *Arbiter) line() (all []*request) {
	for _, acc := range a.sorted() {
		all = append(all, acc.wants...)
	}
	slices.SortStableFunc(all, func(x, y *request) int { return cmp.Compare(x.GetReadyAt(), y.GetReadyAt()) })
	next := map[flowName]float64{}
	for _, r := range all {
		start, seen := next[r.flow.flowName]
		if !seen {
			start = a.turns.startOf(r.flow)
		}
		r.start = start
		next[r.flow.flowName] = start + r.seconds/r.flow.weight
	}
	slices.SortStableFunc(all, func(x, y *request) int {
		return cmp.Or(cmp.Compare(x.flow.priority, y.flow.priority), cmp.Compare(x.start, y.start))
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

// take gives a flow its next turn. If nobody in line goes before it, the virtual time moves on to that.
func (t *turns) take(now int64, f flow, seconds float64, first bool) {
	if t.flows == nil {
		t.virtual = map[int32]float64{}
		t.flows = map[flowName]turn{}
	}
	start := t.startOf(f)
	t.flows[f.flowName] = turn{start + seconds/f.weight, now}
	if first {
		t.virtual[f.priority] = start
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
