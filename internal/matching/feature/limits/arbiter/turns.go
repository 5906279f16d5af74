package arbiter

import (
	"maps"
	"math"
	"slices"
	"time"
)

// turnMemory is for how long a fairness key that gets nothing stays behind the others.
const turnMemory = int64(time.Minute)

// maxCredit bounds turns.credit, in seconds.
const maxCredit = 2

// turns has the virtual time of each priority, and how far the flows are that have had a turn lately.
type turns struct {
	virtual map[int32]float64
	flows   map[flowName]turn
	sweepAt int64
	// credit is how far before the virtual time a flow that has been idle starts. It is the length of the longest request in line.
	// A small tenant's tasks come from several partitions, and without it a large batch could get between them.
	credit float64
}

// turn says how far a flow is. Its queues take turns in the same way, with a virtual time of their own.
type turn struct {
	finish float64
	at     int64

	virtual float64
	// queues has those that are ahead of that virtual time.
	queues []queueTurn
}

type queueTurn struct {
	queue  string
	finish float64
}

func (t *turns) startOf(f flow) float64 {
	start := t.virtual[f.priority] - t.credit
	if last, ok := t.flows[f.flowName]; ok {
		return max(start, last.finish)
	}
	return start
}

// startOf returns the start of a queue's next turn within the flow.
func (t turn) startOf(queue string) float64 {
	for _, q := range t.queues {
		if q.queue == queue {
			return max(q.finish, t.virtual)
		}
	}
	return t.virtual
}

// take gives the flows of a request their next turns. If nobody in line goes before it, the virtual time moves on to the first of these.
func (t *turns) take(now int64, r *request, first bool) {
	if t.flows == nil {
		t.virtual = map[int32]float64{}
		t.flows = map[flowName]turn{}
	}
	queue := r.account.Queue
	earliest := math.Inf(1)
	for _, s := range r.shares {
		start := t.startOf(s.flow)
		earliest = min(earliest, start)
		last := t.flows[s.flow.flowName]
		virtual := last.startOf(queue)
		queues := slices.DeleteFunc(last.queues, func(q queueTurn) bool { return q.queue == queue || q.finish <= virtual })
		t.flows[s.flow.flowName] = turn{
			finish: start + s.seconds/s.flow.weight, at: now, virtual: virtual, queues: append(queues, queueTurn{queue, virtual + s.seconds}),
		}
	}
	if first {
		t.virtual[r.priority] = max(t.virtual[r.priority], earliest)
	}
}

// extend changes the length of a flow's last turn in a queue.
func (t *turns) extend(f flow, queue string, seconds float64) {
	last, ok := t.flows[f.flowName]
	if !ok {
		return
	}
	last.finish += seconds / f.weight
	for i, q := range last.queues {
		if q.queue == queue {
			last.queues[i].finish += seconds
		}
	}
	t.flows[f.flowName] = last
}

func (t *turns) sweep(now int64) {
	if now >= t.sweepAt {
		t.sweepAt = now + turnMemory/10
		maps.DeleteFunc(t.flows, func(_ flowName, last turn) bool { return now-last.at > turnMemory })
	}
}
