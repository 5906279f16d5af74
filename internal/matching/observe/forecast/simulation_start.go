package forecast

import (
	"cmp"
	"math"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/matching/observe/meter"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// newSimulation returns a simulation at the moment of the surveys. The task, if there is one, is due at some time.
// Trials above 0 differ in what is left to chance.
func newSimulation(w *world, due, batch float64, trial int) *simulation {
	s := &simulation{w: w, trial: trial, batch: batch, free: w.places, due: math.Inf(1), slots: math.Inf(1), limit: w.startBucket()}
	var running []lease
	for n, survey := range w.surveys {
		p := &part{index: n, root: survey.Root, turns: w.standsFor(n)}
		s.parts = append(s.parts, p)
		listed := survey.Few != nil && w.task != nil && batch == 1 && p.turns == 1
		if trial > 0 {
			// The partition of the next poll is unknown.
			p.next, p.arrivals = float64((n+trial)%len(w.surveys))*tiny, trial
			s.chancy = s.chancy || n > 0
		}
		limits := map[string]*bucket{} // The priorities of a fairness key share its limit.
		for i := range survey.Streams {
			st := &survey.Streams[i]
			f := &flow{part: p, priority: st.Priority, weight: st.Weight, held: st.Held, arrivals: st.Arrivals * p.turns, limit: limits[st.Key]}
			if f.limit == nil || st.Mixed {
				f.limit = &bucket{rate: w.streamRate(st) * p.turns, tokens: st.Tokens * p.turns}
			}
			if !st.Mixed {
				limits[st.Key] = f.limit
			}
			if listed {
				// The partition rounds passes, which decides between tasks that would otherwise be level.
				f.weight, f.heldArrivals = rows.UnitPass/float64(rows.PassIncrement(f.weight)), st.HeldArrivals
			}
			// If each flow began with a full gap, all of them together would bring too few tasks.
			if rate := f.arrivals + f.heldArrivals; rate > 0 && batch == 1 {
				f.arrived, f.owed, s.chancy = -s.chance()/rate, s.chance(), true
			}
			p.flows = append(p.flows, f)
		}
		if n == 0 && w.task != nil {
			s.placeTask(p, due)
		}
		if listed {
			running = append(running, s.fillFew(p, survey.Few, n == 0)...)
		}
		for i, st := range survey.Streams {
			if listed {
				if len(st.Ready) > 0 {
					p.flows[i].pass = st.Lead
				}
				st.Ready, st.Running = nil, nil
			}
			running = append(running, s.fill(p.flows[i], &st)...)
		}
		for _, g := range p.gates {
			s.open(g)
		}
		// On equal passes the earlier task goes first, which is rarely the target.
		slices.Reverse(p.flows)
		slices.SortStableFunc(p.flows, func(a, b *flow) int { return cmp.Compare(a.priority, b.priority) })
	}
	s.occupy(running)
	s.beginPolls()
	return s
}

// placeTask decides in which flow the task waits, and for what.
func (s *simulation) placeTask(p *part, due float64) {
	w, t := s.w, s.w.task
	s.mine = p.flows[t.Stream]
	if priority := w.priority(); priority != s.mine.priority {
		// The task joins its fairness key in the other priority. Flows of one key are known by their common limit.
		i := slices.IndexFunc(p.flows, func(f *flow) bool { return f.priority == priority && f.limit == s.mine.limit })
		if i < 0 {
			i, p.flows = len(p.flows), append(p.flows, &flow{part: p, priority: priority, weight: s.mine.weight, limit: s.mine.limit})
		}
		s.mine = p.flows[i]
	}
	if s.from = t.From; due > 0 {
		s.from = due
	}
	if !t.Ready || s.mine != p.flows[t.Stream] {
		s.due = due
	}
	if l := t.Line; l != nil && !w.without.has(Group) {
		s.slots, s.line = float64(w.slots()), float64(l.Before)
		for place := 0; place < keptLine && !w.without.has(Backlog); place++ {
			if i := slices.IndexFunc(w.surveys[0].Streams, func(st Stream) bool { return slices.Contains(st.InLine, place) }); i >= 0 {
				s.pattern = append(s.pattern, p.flows[i])
			}
		}
	}
}

// lease is a group of running tasks with their flow.
type lease struct {
	Running
	flow *flow
	one  *single
}

// fill puts the tasks of a stream into its flow, and returns those that are running.
func (s *simulation) fill(f *flow, st *Stream) (running []lease) {
	w, scale := s.w, f.part.turns
	// Without the limits of keys, a queue has all of their tasks ready.
	freed := w.task == nil && w.without.has(KeyConcurrency)
	for _, run := range st.Ready {
		switch {
		case run.Task && f != s.mine, run.Own && w.without.has(Group):
		case run.Own && w.without.has(Backlog):
			s.used += run.Count
			s.push(s.mine, item{Run: run, depth: 1})
		case run.Own:
			s.used += run.Count
			s.push(f, item{Run: run, depth: 1})
		case freed:
			s.push(f, item{Run: Run{Count: run.Count * scale * (1 + run.Followers)}})
		default:
			run.Count *= scale
			s.push(f, item{Run: run, depth: 1})
		}
	}
	if len(st.Ready) > 0 {
		f.pass = st.Lead
	}
	for _, t := range st.Timed {
		if t.Own {
			if w.without.has(Group) {
				continue
			}
			if s.used += t.Count; w.headReady {
				t.In = 0
			}
		}
		t.Count *= scale
		s.schedule(&event{at: t.In, flow: f, then: t.Run})
	}
	for _, r := range st.Running {
		if freed {
			s.push(f, item{Run: Run{Count: r.Count * scale * r.Followers}})
			r.Followers = 0
		}
		running = append(running, lease{Running: r, flow: f})
	}
	return running
}

// occupy takes the places of the tasks that are running, until their likely ends.
func (s *simulation) occupy(running []lease) {
	w := s.w
	var surveyed float64
	for _, l := range running {
		if l.Stuck == 0 {
			surveyed += l.Count
		}
	}
	// For the other leases, only the count is known.
	if rest := w.leased - surveyed; rest >= 1 {
		n := min(math.Floor(rest), detail)
		for i := 0.5; i < n; i++ {
			running = append(running, lease{Running: Running{Run: Run{Count: rest / n}, Age: w.runTime * i / n}})
		}
	}
	slices.SortStableFunc(running, func(a, b lease) int { return cmp.Compare(b.Age, a.Age) })
	var older float64
	for _, l := range running {
		e := &event{places: l.Count, flow: l.flow, guessed: w.guessed}
		if l.Stuck == 0 {
			older += l.Count
			e.at = w.remaining(l.Age, older/max(w.leased, surveyed))
		} else {
			// The task is run again when its lease has expired. Until then it keeps its key, but no place of a worker.
			e.at, e.lost, l.Age = w.runTime, l.Count*(1-w.blocked/max(w.silent, l.Count)), 0
			if !w.without.has(SilentWorkers) {
				e.at += l.Stuck
			}
		}
		if e.one = l.one; l.one != nil {
			e.guessed = w.guessed || l.Age > meter.Overdue*w.runTime && l.one.gate != nil && l.one.gate.own
		} else if l.Own && !w.without.has(Group) {
			e.slots, e.guessed = l.Count, w.guessed || l.Age > meter.Overdue*w.runTime
			s.used += l.Count
		} else if l.flow != nil {
			e.then = following(l.Count*l.flow.part.turns, l.Followers)
		}
		s.free -= e.places - e.lost
		s.schedule(e)
	}
}
