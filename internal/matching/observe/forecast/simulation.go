package forecast

import (
	"container/heap"
	"math"
)

const (
	// maxSteps bounds one run of the simulation. If it is not enough, the next run has batches that are growth times as
	// large, so the run that ends has had at least a few thousand steps.
	maxSteps = 24_000
	growth   = 8
	maxBatch = 1 << 36
	// detail is the minimum number of pieces in which the line of a key, or the work of all workers, is simulated.
	detail = 32
	// tiny compensates for rounding.
	tiny = 1e-6
)

// simulate returns when the task starts if it is due at some time, or when the queue has caught up.
func (w *world) simulate(due float64) Estimate {
	// The arrivals of other keys would keep the simulation going forever.
	if w.task == nil && w.hasStoppedKey() {
		return Estimate{Never: FairnessRateLimit}
	}
	for batch := 1.0; ; batch *= growth {
		s := newSimulation(w, due, batch, 1)
		ended := s.run(maxSteps)
		switch {
		case math.IsInf(s.now, 1):
			// No events are left. The only permanent obstacle that blocks does not detect is the limit of another fairness
			// key.
			return Estimate{Never: FairnessRateLimit}
		case ended && batch > 1 && s.now-due < due/(detail*growth):
			// Such a short wait after such a long time is an artefact of batching.
			return Estimate{Wait: due}
		case ended && batch == 1 && s.chancy && s.steps <= shortSteps:
			return Estimate{Wait: w.median(due, s.now), AtLeast: s.guessed}
		case ended:
			return Estimate{Wait: s.now, AtLeast: s.guessed}
		case s.now >= due && w.outrun():
			// Batches would leave gaps between the arrivals that real tasks do not have.
			return Estimate{Never: Backlog}
		case batch >= maxBatch:
			return Estimate{Wait: max(s.now, due), AtLeast: true}
		}
	}
}

// hasStoppedKey reports whether tasks are ready whose fairness key has a limit of 0.
func (w *world) hasStoppedKey() bool {
	for _, s := range w.surveys {
		for i := range s.Streams {
			if st := &s.Streams[i]; len(st.Ready) > 0 && w.streamRate(st) == 0 {
				return true
			}
		}
	}
	return false
}

// simulation hands out the tasks of a world, up to batch at a time.
type simulation struct {
	w     *world
	batch float64
	now   float64
	parts []*part
	polls polls
	free  float64 // places
	limit bucket
	// events has the ends of tasks, and scheduled tasks.
	events events
	serial int
	// guessed is true if the result depends on a run time that is not known.
	guessed bool
	// chancy is true if another trial would have another result.
	chancy              bool
	trial, draws, steps int

	// pending counts the runs that are ready, and those that will follow a running task.
	pending int

	mine *flow   // where the task goes
	due  float64 // when it does; infinite once it is there
	from float64 // as in Run
	// The task's key has slots, of which some are used, and a line of tasks before it.
	slots, used, line float64
	// pattern has the flows of the first tasks in line. Later ones repeat it; admitted is how far it has been used.
	pattern  []*flow
	admitted int
	// single is the task if its partition lists its tasks. inLine is true if it has a place in the line of its key.
	single *single
	inLine bool
}

// part is a partition. Polls visit the partitions as simulation_polls.go says, and take what goes first there.
type part struct {
	index int
	root  bool
	// offer is what it has offered to the root, and polledAt when a poll last came to it.
	offer    offer
	polledAt float64
	flows    []*flow // by priority
	base     [8]float64
	// A partition that stands for many gets as many turns.
	turns, next float64
	// gates are the keys that have lines, if the tasks are listed, and arrivals counts the tasks that have joined them.
	gates    []*gate
	arrivals int
}

// flow is a stream in a simulation.
type flow struct {
	part     *part
	priority uint8
	weight   float64
	pass     float64 // of its first task
	limit    *bucket
	ready    []item
	// Tasks arrive at the rate arrivals. Those up to the time arrived have been added.
	arrivals, arrived float64
	// heldArrivals is the rate of those that go to the gates. owed is their share of the arrivals since the last of them.
	heldArrivals, owed float64
	// held is its share of the tasks that wait for their keys, and followed how many of these it has got.
	held, followed float64
}

// item is a run of tasks. depth is for those of the task's key: how many tasks of the line each stands for.
type item struct {
	Run
	depth float64
	one   *single // if it is a listed task
}

// bucket is a rate limit. A batch may overdraw it.
type bucket struct{ rate, tokens, at float64 }

// next returns when there is a token.
func (b *bucket) next() float64 {
	if math.IsInf(b.rate, 1) || b.tokens >= 1-tiny && b.rate > 0 {
		return b.at
	}
	return b.at + max(1-b.tokens, tiny)/b.rate
}

func (b *bucket) take(now, n float64) {
	if !math.IsInf(b.rate, 1) {
		b.tokens, b.at = min(b.tokens+(now-b.at)*b.rate, max(b.rate, 1))-n, now
	}
}

// event frees places, and makes tasks ready.
type event struct {
	at     float64
	serial int // orders the events of one moment
	places float64
	// lost are those of places that have gone with silent workers, and so are not freed.
	lost  float64
	slots float64 // of the task's key
	flow  *flow
	then  Run
	one   *single // a listed task that ends
	// guessed is true if it may happen much later.
	guessed bool
}

type events []*event

func (e events) Len() int { return len(e) }
func (e events) Less(i, j int) bool {
	return e[i].at < e[j].at || e[i].at == e[j].at && e[i].serial < e[j].serial
}
func (e events) Swap(i, j int) { e[i], e[j] = e[j], e[i] }
func (e *events) Push(x any)   { *e = append(*e, x.(*event)) }
func (e *events) Pop() any {
	last := (*e)[len(*e)-1]
	*e = (*e)[:len(*e)-1]
	return last
}

func (s *simulation) schedule(e *event) {
	s.serial++
	e.serial = s.serial
	if e.places > 0 && e.then.Count > 0 {
		s.pending++
	}
	heap.Push(&s.events, e)
}

// push appends ready tasks to a flow.
func (s *simulation) push(f *flow, it item) {
	if it.Count <= tiny {
		return
	}
	if n := len(f.ready); n == 0 {
		// A key gains nothing from having been idle.
		f.pass = max(f.pass, f.part.base[f.priority]+1/f.weight)
	} else if last := &f.ready[n-1]; !it.Task && !last.Task && it.one == nil && last.one == nil && last.Own == it.Own && last.Followers == it.Followers && last.depth == it.depth &&
		(last.To > 0) == (it.To > 0) {
		last.Count += it.Count
		last.absorb(it.Run)
		return
	}
	f.ready = append(f.ready, it)
	s.pending++
}

// run reports whether the simulation has come to its end within its steps.
func (s *simulation) run(steps int) bool {
	for ; s.steps < steps; s.steps++ {
		s.admit()
		if s.mine == nil && s.pending == 0 {
			return true
		}
		var f *flow
		if s.free > tiny && s.limit.next() <= s.now {
			f = s.pick()
		}
		switch {
		case f == nil:
			if s.advance(); math.IsInf(s.now, 1) {
				return true
			}
		case s.sentBack(f):
		case f.ready[0].Task:
			return true
		default:
			s.start(f)
		}
	}
	return false
}

// admit gives the free slots of the task's key to the tasks in its line, and finally to the task itself.
func (s *simulation) admit() {
	for s.line > 0 && s.slots-s.used > tiny {
		depth := s.depth(s.line / s.slots)
		n, to := min(s.slots-s.used, s.line/depth), s.mine
		if len(s.pattern) > 0 {
			n = min(n, max(math.Floor(s.slots/detail), 1))
			to, s.admitted = s.pattern[s.admitted%len(s.pattern)], s.admitted+1
		}
		s.push(to, item{Run: Run{Count: n, Own: true, From: s.from, To: s.from}, depth: depth})
		if s.used, s.line = s.used+n, s.line-n*depth; s.line < tiny {
			s.line = 0
		}
	}
	if s.single != nil && s.due <= s.now {
		if s.due = math.Inf(1); s.inLine {
			s.open(s.single.gate)
		} else {
			s.join(s.single)
		}
	}
	if s.due <= s.now && s.line == 0 && s.slots-s.used > 1-tiny {
		s.arrive(s.mine)
		s.push(s.mine, item{Run: Run{Count: 1, Task: true, From: s.from, To: s.from}})
		s.due = math.Inf(1)
	}
}

// depth returns how many tasks of a key run back to back in one step, given the tasks left per slot.
func (s *simulation) depth(rounds float64) float64 {
	return max(math.Floor(min(rounds/detail, s.batch)), 1)
}

// firstOf returns the flow whose task goes next in a partition, or nil.
func (s *simulation) firstOf(p *part) (first *flow) {
	for _, f := range p.flows {
		if first != nil && f.priority > first.priority {
			break
		}
		if len(f.ready) == 0 {
			continue
		}
		if f.limit.next() > s.now {
			// A key does not save up the turns that it cannot take.
			f.pass = max(f.pass, p.base[f.priority]+1/f.weight)
		} else if first == nil || f.before(first) {
			first = f
		}
	}
	return first
}

// before reports whether the first task of a flow goes before that of another one of its priority.
func (f *flow) before(other *flow) bool {
	if a, b := f.ready[0].one, other.ready[0].one; a != nil && b != nil && math.Abs(f.pass-other.pass) < tiny {
		return a.seq < b.seq
	}
	return f.pass < other.pass
}

// start hands out a batch from the front of a flow.
func (s *simulation) start(f *flow) {
	it, p := &f.ready[0], f.part
	depth := it.depth
	if !it.Own {
		// All keys have to advance at the pace of the task's own, or the backlog would seem longer in each of its rounds.
		// Only keys that are too few to fill a batch may go faster.
		rounds := it.Followers + 1
		if s.used > 0 && it.Count >= s.batch {
			rounds = s.line / s.slots
		} else if s.used > 0 {
			rounds = max(rounds, s.line/s.slots)
		}
		depth = min(s.depth(rounds), math.Floor(it.Followers+1))
	}
	// The batch has width tasks with their followers. It takes as many places as it can get, and keeps them until all
	// are done. Its tasks count as started at once, so the batches of all places together must stay small.
	width := min(it.Count, max(math.Floor(s.batch/depth), 1))
	places := min(width, max(s.free, 1))
	width = min(width, places*max(math.Floor(s.batch*detail/s.w.places/depth), 1))
	size := width * depth

	end := &event{at: s.now + size*s.runTime()/places, places: places, flow: f, one: it.one, guessed: s.w.guessed}
	if it.one != nil {
		it.one.count(0, 1)
	}
	if it.Own {
		end.slots = width
	} else {
		end.then = following(width, it.Followers+1-depth)
	}
	s.schedule(end)
	s.free -= places
	s.limit.take(s.now, size)
	f.limit.take(s.now, size)
	p.base[f.priority] = max(p.base[f.priority], f.pass)
	f.pass += size / f.weight
	it.From += (it.To - it.From) * min(width/max(it.Count-1, 1), 1)
	if it.Count -= width; it.Count <= tiny {
		f.ready = f.ready[1:]
		s.pending--
	}
	s.polled(p, size)
}

// following returns the tasks that take over when n tasks end, given the followers that each has left.
func following(n, followers float64) Run {
	if followers <= tiny {
		return Run{}
	}
	return Run{Count: n * min(followers, 1), Followers: max(followers-1, 0)}
}

// advance moves on to the next moment at which something happens.
func (s *simulation) advance() {
	s.polls.limited = s.free+s.w.barred > 0.5
	next := math.Inf(1)
	later := func(at float64) {
		if at > s.now {
			next = min(next, at)
		}
	}
	if len(s.events) > 0 {
		next = s.events[0].at
	}
	later(s.due)
	later(s.limit.next())
	for _, p := range s.parts {
		for _, f := range p.flows {
			later(f.nextArrival(s.batch))
			if len(f.ready) > 0 {
				later(f.limit.next())
			}
		}
	}
	if s.now = next; math.IsInf(next, 1) {
		return
	}
	for _, p := range s.parts {
		for _, f := range p.flows {
			if f.nextArrival(s.batch) <= s.now {
				if f.owed += f.heldArrivals / (f.arrivals + f.heldArrivals); f.owed >= 1 && len(p.gates) > 0 {
					f.owed--
					s.arriveHeld(f)
				} else {
					s.push(f, item{Run: Run{Count: s.batch, From: s.now, To: s.now}})
				}
				f.arrived = s.now
			}
		}
	}
	for len(s.events) > 0 && s.events[0].at <= s.now {
		e := heap.Pop(&s.events).(*event)
		// An end matters only if something waits for it.
		s.guessed = s.guessed || e.guessed && (s.free <= tiny && s.pending > 0 || e.slots > 0 || s.mine == nil && e.then.Count > 0)
		s.free, s.used = s.free+e.places-e.lost, s.used-e.slots
		if one := e.one; one != nil && one.gate != nil {
			s.guessed = s.guessed || e.guessed && one.gate.own
			one.count(-1, -1)
			s.open(one.gate)
		}
		if e.places > 0 && e.then.Count > 0 {
			s.pending--
		}
		if e.then.Count > 0 && e.places > 0 {
			s.push(e.flow.follower(e.then.Count), item{Run: e.then, depth: 1})
		} else if e.then.Count > 0 {
			s.push(e.flow, item{Run: e.then, depth: 1})
		}
	}
}

// follower returns the flow for n tasks that take over the slots of some in f. The tasks of a key can differ in priority
// and fairness key, so the flows of the partition take turns by their shares.
func (f *flow) follower(n float64) *flow {
	best, least := f, math.Inf(1)
	for _, to := range f.part.flows {
		if to.held > 0 && (to.followed+n/2)/to.held < least {
			best, least = to, (to.followed+n/2)/to.held
		}
	}
	best.followed += n
	return best
}

// nextArrival returns when another batch of new tasks is complete.
func (f *flow) nextArrival(batch float64) float64 {
	if f.arrivals+f.heldArrivals == 0 {
		return math.Inf(1)
	}
	return f.arrived + batch/(f.arrivals+f.heldArrivals)
}

// arrive adds the tasks that have arrived at a flow since its last batch.
func (s *simulation) arrive(f *flow) {
	if n := math.Floor((s.now - f.arrived) * f.arrivals); n > 0 {
		s.push(f, item{Run: Run{Count: n, From: s.now, To: s.now}})
		f.arrived = s.now
	}
}
