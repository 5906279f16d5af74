package forecast

import (
	"math"
	"slices"
	"sort"

	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// The tasks of a partition that lists them pass their keys one by one, by the rules of package keygate.

// single is one such task.
type single struct {
	gate *gate // nil without a key
	flow *flow
	seq  uint64
	// lane is its priority, or 0 in a group, and pass its place in the line of that lane.
	lane uint8
	pass float64
	from float64 // as in Run
	task bool    // it is the target
}

// gate is a key.
type gate struct {
	slots int
	own   bool // the target has it
	lanes [rows.MaxPriority + 1]struct {
		admitted, leased int
		line             []*single
		front            float64 // the pass of the last task that has left the line
	}
	last map[*flow]float64 // the pass of the last task of each flow that has joined
}

// fillFew puts the listed tasks of a partition into its flows and gates, and returns those that are running.
func (s *simulation) fillFew(p *part, few *Few, home bool) (running []lease) {
	w := s.w
	gates := make([]*gate, len(few.Slots)+1)
	for i, slots := range few.Slots {
		gates[i+1] = &gate{slots: int(slots), last: map[*flow]float64{}}
	}
	var own *gate
	if home {
		// The list replaces the summary of the task's line.
		own, s.slots, s.line = gates[few.Own], math.Inf(1), 0
		s.single = &single{gate: own, flow: s.mine, seq: math.MaxUint64, from: s.from, lane: s.laneOf(p.flows[w.task.Stream]), task: true}
	}
	if own != nil {
		if own.own = true; w.task.Line != nil {
			own.slots = int(w.slots())
		}
		if w.without.has(Group) {
			s.single.gate = nil
		}
	}
	for _, t := range few.Tasks {
		one := &single{gate: gates[t.Key], flow: p.flows[t.Stream], seq: t.Seq, from: t.From, lane: s.laneOf(p.flows[t.Stream])}
		mine := own != nil && one.gate == own
		switch {
		case t.Task && home:
			one, s.single.seq = s.single, t.Seq
		case mine && w.without.has(Group) && !t.Leased:
			continue
		case mine && w.without.has(Backlog):
			one.flow = s.mine
		}
		switch {
		case t.Leased:
			one.count(1, 1)
			running = append(running, lease{Running{Run{Count: 1}, t.Age, t.Stuck}, one.flow, one})
		case !t.Held:
			if s.ready(one); one.task {
				s.due = math.Inf(1)
			}
		case one.gate != nil:
			// The line is already sorted, so the passes only have to match its order.
			l := &one.gate.lanes[one.lane]
			if one.pass = one.gate.last[one.flow] + 1/one.flow.weight; len(l.line) > 0 {
				one.pass = max(one.pass, l.line[len(l.line)-1].pass)
			}
			one.gate.last[one.flow], l.line = one.pass, append(l.line, one)
			s.inLine = s.inLine || one.task
			if !slices.Contains(p.gates, one.gate) {
				p.gates = append(p.gates, one.gate)
			}
		}
	}
	return running
}

func (s *simulation) laneOf(f *flow) uint8 {
	if s.w.Limits.Ordered {
		return rows.GroupLane
	}
	return f.priority
}

// count changes the tasks of a lane that have a slot, and those of them that run.
func (one *single) count(admitted, leased int) {
	if one.gate != nil {
		l := &one.gate.lanes[one.lane]
		l.admitted, l.leased = l.admitted+admitted, l.leased+leased
	}
}

// ready gives a task its slot.
func (s *simulation) ready(one *single) {
	one.count(1, 0)
	s.push(one.flow, item{Run{Count: 1, Task: one.task, From: one.from, To: one.from}, 1, one})
}

// join puts a task in line for its key.
func (s *simulation) join(one *single) {
	g := one.gate
	if g == nil {
		s.ready(one)
		return
	}
	// A group keeps the order of arrival. In other lines, fairness keys take turns.
	l := &g.lanes[one.lane]
	at := len(l.line)
	if !s.w.Limits.Ordered {
		one.pass = max(g.last[one.flow], l.front) + 1/one.flow.weight
		g.last[one.flow] = one.pass
		at = sort.Search(at, func(i int) bool { return l.line[i].pass > one.pass+tiny })
	}
	l.line = slices.Insert(l.line, at, one)
	s.open(g)
}

// open hands the free slots of a key to the tasks in its lines.
func (s *simulation) open(g *gate) {
	// A ready task yields its slot to a task with a higher priority.
	room := g.slots
	for i := range g.lanes {
		room -= g.lanes[i].leased
	}
	for i := range g.lanes {
		l := &g.lanes[i]
		for room -= l.admitted - l.leased; len(l.line) > 0; room-- {
			one := l.line[0]
			if room <= 0 || one.task && !math.IsInf(s.due, 1) {
				return
			}
			l.line, l.front = l.line[1:], max(l.front, one.pass)
			s.ready(one)
		}
	}
}

// sentBack returns the first task of a flow to its line if more urgent ones have taken its slot, and reports whether it did.
func (s *simulation) sentBack(f *flow) bool {
	one := f.ready[0].one
	if one == nil || one.gate == nil {
		return false
	}
	free := one.gate.slots
	for i := range one.gate.lanes {
		if free -= one.gate.lanes[i].leased; i < int(one.lane) {
			free -= len(one.gate.lanes[i].line)
		}
	}
	if free > 0 {
		return false
	}
	f.ready, f.pass, s.pending = f.ready[1:], f.pass+1/f.weight, s.pending-1
	one.count(-1, 0)
	l := &one.gate.lanes[one.lane]
	one.pass, l.line = 0, slices.Insert(l.line, 0, one)
	return true
}

// arriveHeld adds a new task of a flow to one of the keys that have a line. They take turns.
func (s *simulation) arriveHeld(f *flow) {
	p := f.part
	p.arrivals++
	s.join(&single{gate: p.gates[p.arrivals%len(p.gates)], flow: f, seq: math.MaxUint64, from: s.now, lane: s.laneOf(f)})
}
