package forecast

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/internal/diagnose/finding"
	"github.com/switchyard-dev/switchyard/internal/diagnose/lag"
	"github.com/switchyard-dev/switchyard/internal/matching/observe/meter"
)

// Cause is something that keeps tasks from starting. The numbers are those of the API's WaitCause.
type Cause uint8

// The causes.
const (
	NoCause Cause = iota
	Time
	Paused
	RateLimit
	FairnessRateLimit
	Concurrency
	KeyConcurrency
	Group
	Dependency
	RunAgain
	Backlog
	WorkersBusy
	NoWorker
	NoWorkerOfKind
	Dead
	Expires
	Failures
	SilentWorkers
	Sleep
	Signal
	Children
	Limit
)

// causeSet has a bit for each cause.
type causeSet uint32

func (s causeSet) has(c Cause) bool { return s&(1<<c) != 0 }

func (s causeSet) with(causes ...Cause) causeSet {
	for _, c := range causes {
		s |= 1 << c
	}
	return s
}

// Estimate is the number of seconds until something happens.
type Estimate struct {
	Wait    float64
	AtLeast bool
	// Never is why it will not happen, or NoCause.
	Never Cause
}

// Duration converts seconds to a duration of at most a century.
func Duration(seconds float64) time.Duration {
	const century = 100 * 365 * 24 * 60 * 60
	return time.Duration(min(max(seconds, 0), century) * float64(time.Second))
}

// before reports whether e is noticeably sooner than another estimate, or no later than its lower bound.
func (e Estimate) before(other Estimate) bool {
	return e.Never == NoCause && (other.Never != NoCause || e.Wait < other.Wait*(1-noticeable) || other.AtLeast && !e.AtLeast && e.Wait <= other.Wait)
}

// WhatIf is a change that a forecast assumes.
type WhatIf struct {
	Workers     *int
	MoreWorkers int
	// Rate is the queue's rate limit; infinite for none.
	Rate *float64
}

// Basis has the measurements behind a forecast.
type Basis struct {
	Workers  int
	Capacity float64
	// RunTime is a guess unless Measured is set.
	RunTime  float64
	Measured bool
	AddRate  float64
}

// Scene is a snapshot of a queue. Count adds every partition, and Include the few that are simulated. A Scene is not safe
// for concurrent use while it is being filled.
type Scene struct {
	Limits Limits
	// Queue is the name of the queue, and Kind that of the task's handler.
	Queue, Kind string
	// Parents are scenes for some of the tasks that the task depends on. Blocked is one that is dead.
	Parents []*Scene
	Blocked *Parent
	// Removed is a dependency that is gone. The task may not be told until an operation ends.
	Removed *Removal
	// Wait is set if the task is suspended.
	Wait *Wait
	// Head is the scene of the first task of the group, if that waits for other tasks.
	Head *Scene
	// Trouble is set if attempts fail, hang or are released. Growing is true if more tasks are added than completed.
	Trouble *Trouble
	Growing bool
	// Silence is set if the task waits and silent workers hold other tasks.
	Silence *finding.Finding
	// Letter is set if the task is a dead letter.
	Letter *Letter
	// Move is the ID of an operation that moves tasks out of the queue. It is needed only for a pause or a dead letter.
	Move string
	// Hold is set if the time for which the task waits is the end of a hold.
	Hold *finding.Finding

	surveys []*Survey
	task    *Task // of the first survey
	limit   *namedLimit

	workers                  map[uint64]meter.Worker
	waiting, leased, asked   float64
	silent                   float64 // leases of silent workers, which are not in leased
	unheard                  lag.Unheard
	runs, runSum, runSquares float64
	finished, finishRate     float64
	behind                   bool
	addRate                  float64
	tokens                   *float64
}

// maxWorkers bounds the workers that a scene tells apart.
const maxWorkers = 20_000

// Count adds the totals of a partition. It must be called once for each.
func (sc *Scene) Count(s *Survey) {
	a := &s.Activity
	if sc.workers == nil {
		sc.workers = map[uint64]meter.Worker{}
	}
	for _, w := range a.Workers {
		if known, ok := sc.workers[w.ID]; ok || len(sc.workers) < maxWorkers {
			sc.workers[w.ID] = meter.Worker{ID: w.ID, Present: w.Present || known.Present, Named: w.Named || known.Named, Handles: w.Handles || known.Handles}
		}
	}
	sc.waiting, sc.leased, sc.asked = sc.waiting+float64(s.Waiting), sc.leased+float64(max(s.Leased-a.Silent, 0)), sc.asked+float64(a.Asked)
	sc.silent += float64(a.Silent)
	sc.unheard.Add(a.Unheard)
	sc.runs, sc.runSum, sc.runSquares = sc.runs+a.Runs, sc.runSum+a.Runs*a.RunTime, sc.runSquares+a.Runs*a.RunSquare
	if a.FinishedIn > 0 {
		sc.finished, sc.finishRate = sc.finished+float64(a.Finished), sc.finishRate+float64(a.Finished)/a.FinishedIn
	}
	sc.behind = sc.behind || a.Behind
	for _, arrival := range a.Arrivals {
		sc.addRate += arrival.Rate
	}
	sc.tokens = cmp.Or(sc.tokens, a.Tokens)
}

// Include adds the backlog of a partition. The task's partition must come first. The others also represent the partitions
// that are left out.
func (sc *Scene) Include(s *Survey) {
	if len(sc.surveys) == 0 {
		sc.task = s.Task
	}
	sc.surveys = append(sc.surveys, s)
}

// Task returns the target, or nil if there is none.
func (sc *Scene) Task() *Task { return sc.task }

// Basis returns the measurements behind the forecasts of the scene.
func (sc *Scene) Basis() Basis {
	b := Basis{AddRate: sc.addRate, Measured: sc.runs > 0}
	for _, w := range sc.workers {
		if w.Present {
			b.Workers++
		}
	}
	if b.Workers > 0 {
		b.Capacity = max(sc.leased+sc.asked, float64(b.Workers))
	}
	if b.Measured {
		b.RunTime = sc.runSum / sc.runs
	}
	// With short tasks, a worker spends only part of its time holding one. If it never had to wait for a task, its
	// throughput is a better measure than the run time.
	const enough = 200
	if sc.behind && sc.asked == 0 && sc.finished >= enough && sc.finished >= 10*b.Capacity && b.Capacity > 0 {
		b.RunTime = b.Capacity / sc.finishRate
	}
	return b
}

// handled reports whether some worker may have a handler for the kind of the task.
func (sc *Scene) handled() bool {
	for _, w := range sc.workers {
		if w.Present && (!w.Named || w.Handles) {
			return true
		}
	}
	return false
}

// TakesAnyKind reports whether some worker has named no kinds.
func (sc *Scene) TakesAnyKind() bool {
	for _, w := range sc.workers {
		if w.Present && !w.Named {
			return true
		}
	}
	return false
}

// Unhandled reports whether there are workers, and all of them are known to lack a handler for Kind.
func (sc *Scene) Unhandled() bool { return sc.Basis().Workers > 0 && !sc.handled() }

// change is how a simulation differs from the scene.
type change struct {
	WhatIf
	without      causeSet
	fairnessRate *float64 // of the task's fairness key, over all partitions
	keySlots     int64    // the limit of the task's key, if it is not 0
	urgent       bool     // the task has priority 1
	headReady    bool     // the first task of its group is ready at once
	memberDue    bool     // and so is the first of Line.Delayed
}

// world has the numbers of a scene under a change.
type world struct {
	*Scene
	change
	workerCount int
	// places is how many tasks can run at a time, and rate how many can start per second.
	places, rate float64
	// blocked counts the places that are unusable because silent workers take up the concurrency limit.
	blocked float64
	// barred counts the places that the workers have beyond that limit.
	barred float64
	// spread is the standard deviation of runTime relative to it, up to 1.
	runTime, spread float64
	// guessed is true if tasks take at least runTime, and perhaps much longer.
	guessed bool
	// paced is true if rate is that of the named limit, and tasks wait for it.
	paced bool
}

const (
	// minRunTime keeps the simulated time moving.
	minRunTime = 1e-4
)

func (sc *Scene) under(c change) *world {
	b := sc.Basis()
	w := &world{Scene: sc, change: c, workerCount: b.Workers, places: b.Capacity, rate: math.Inf(1), runTime: b.RunTime, guessed: !b.Measured}
	if b.Measured {
		mean := sc.runSum / sc.runs
		w.spread = min(math.Sqrt(max(sc.runSquares/sc.runs-mean*mean, 0))/max(mean, minRunTime), 1)
	}
	// If most tasks have run for much longer than those that ended, the mean is out of date.
	if median, youngest := sc.leaseAges(); !b.Measured || median > meter.Overdue*w.runTime && median > 1 {
		// A recent lease may belong to a worker that continues at its usual pace while the others have died.
		if w.guessed = true; !b.Measured || youngest > meter.Overdue*w.runTime {
			w.runTime = median
		}
	}
	w.runTime = max(w.runTime, minRunTime)

	each := 1.0
	if b.Workers > 0 {
		each = b.Capacity / float64(b.Workers)
	}
	if c.Workers != nil {
		w.workerCount = *c.Workers
	}
	if w.workerCount = max(w.workerCount+c.MoreWorkers, 0); w.workerCount != b.Workers {
		w.places = math.Ceil(each*float64(w.workerCount) - 1e-9)
	}
	if c.without.has(WorkersBusy) {
		w.places += sc.waiting + sc.addRate*w.runTime*2
	}
	if limit := sc.Limits.Concurrency; limit != nil && !c.without.has(Concurrency) {
		w.places, w.barred = min(w.places, float64(*limit)), max(w.places-float64(*limit), 0)
		w.blocked = min(max(w.places+sc.silent-float64(*limit), 0), w.places)
	}
	if rate := cmp.Or(c.Rate, sc.Limits.Rate); rate != nil && !c.without.has(RateLimit) {
		w.rate = *rate
	}
	w.applyLimit()
	return w
}

// running returns all leases of working workers that were surveyed, the oldest first.
func (sc *Scene) running() (all []Running) {
	for _, s := range sc.surveys {
		for i := range s.Streams {
			all = append(all, s.Streams[i].Running...)
		}
	}
	all = slices.DeleteFunc(all, func(r Running) bool { return r.Stuck > 0 })
	slices.SortStableFunc(all, func(a, b Running) int { return cmp.Compare(b.Age, a.Age) })
	return all
}

func (sc *Scene) leaseAges() (median, youngest float64) {
	if all := sc.running(); len(all) > 0 {
		return all[len(all)/2].Age, all[len(all)-1].Age
	}
	return 0, 0
}

// remaining returns how much longer a task of the given age will run. rank is the share of running tasks that are at least
// as old.
func (w *world) remaining(age, rank float64) float64 {
	// If all tasks take equally long, the age tells everything. If their times vary widely it tells nothing, and they end
	// at an even rate.
	left := w.runTime - age
	if left < 0 {
		left = min(-left/2, w.runTime)
	}
	return (1-w.spread)*left + w.spread*rank*w.runTime
}

// streamRate returns the rate limit of a stream in one partition, which may be infinite.
func (w *world) streamRate(s *Stream) float64 {
	mine := w.task == nil || !s.Mixed && s.Key == w.mine().Key
	switch {
	case s.Rate == nil, mine && w.without.has(FairnessRateLimit):
		return math.Inf(1)
	case mine && w.fairnessRate != nil:
		return *w.fairnessRate / w.sharers(s)
	}
	return *s.Rate * float64(max(w.Limits.Partitions, 1)) / w.sharers(s)
}

// sharers returns the number of partitions that use the limit of a stream's key: those that have its tasks.
func (sc *Scene) sharers(s *Stream) float64 {
	n := 0
	for _, survey := range sc.surveys {
		// A mixed stream may hide the key.
		if slices.ContainsFunc(survey.Streams, func(o Stream) bool { return o.Mixed || o.Key == s.Key }) {
			n++
		}
	}
	// A key that is in all surveyed partitions is probably in the others too.
	if s.Mixed || n == len(sc.surveys) {
		n = sc.Limits.Partitions
	}
	return float64(max(n, 1))
}

func (sc *Scene) mine() *Stream { return &sc.surveys[0].Streams[sc.task.Stream] }

// slots returns how many tasks with the key of the task may run at a time. The task must have a line.
func (w *world) slots() int64 {
	switch l := w.task.Line; {
	case w.keySlots > 0:
		return w.keySlots
	case !w.without.has(KeyConcurrency):
		return int64(l.Slots)
	case w.Limits.Ordered:
		return 1 // No limit lets the tasks of a group overlap.
	default:
		return min(l.Admitted+l.Before+1, math.MaxInt32)
	}
}

// standsFor returns how many partitions a survey represents.
func (sc *Scene) standsFor(survey int) float64 {
	others, rest := sc.surveys, sc.waiting
	if sc.task != nil {
		if survey == 0 {
			return 1
		}
		others, rest = others[1:], rest-float64(others[0].Waiting)
	}
	var included float64
	for _, s := range others {
		included += float64(s.Waiting)
	}
	if len(sc.surveys) >= sc.Limits.Partitions || included == 0 {
		return 1
	}
	return max(rest/included, 1)
}

// blocks returns the causes that stop tasks from ever starting, whatever the backlog is.
func (w *world) blocks() (all []Cause) {
	add := func(c Cause, applies bool) {
		if applies && !w.without.has(c) {
			all = append(all, c)
		}
	}
	add(Paused, w.Limits.Paused)
	add(NoWorker, w.workerCount == 0)
	add(RateLimit, w.rate <= 0)
	add(Concurrency, w.Limits.Concurrency != nil && *w.Limits.Concurrency <= 0)
	add(Limit, w.limit != nil && w.limit.Shut())
	if t := w.task; t != nil {
		add(FairnessRateLimit, w.streamRate(w.mine()) <= 0)
		add(KeyConcurrency, t.Line != nil && w.slots() <= 0)
		add(Group, t.Line != nil && t.Line.HeadState == HeadDead && !w.headReady)
		add(Dependency, w.Blocked != nil)
		// Simulated workers have all handlers if there are no real workers to copy.
		add(NoWorkerOfKind, w.workerCount > 0 && w.Unhandled())
	}
	return all
}

// outrun reports whether tasks arrive faster than they can start. For a task, only those that go before it count.
func (w *world) outrun() bool {
	var load float64
	for n, s := range w.surveys {
		var urgent, sameKey float64
		for i := range s.Streams {
			st := &s.Streams[i]
			if w.task == nil && st.Arrivals > 0 && st.Arrivals >= w.streamRate(st) {
				return true
			}
			if w.task == nil || st.Priority < w.priority() {
				urgent += min(st.Arrivals, w.streamRate(st))
				if w.task != nil && n == 0 && !st.Mixed && st.Key == w.mine().Key {
					sameKey += st.Arrivals
				}
			}
		}
		// The priorities of a fairness key share its limit.
		if sameKey > 0 && sameKey >= w.streamRate(w.mine()) {
			return true
		}
		load += urgent * w.standsFor(n)
	}
	return load > 0 && load >= min(w.places/w.runTime, w.rate)
}

// priority returns the task's priority after the change. 0 goes before everything.
func (w *world) priority() uint8 {
	switch {
	case w.without.has(Backlog):
		return 0
	case w.urgent:
		return 1
	}
	return w.mine().Priority
}

// estimate returns when the task starts, or without a task, when the queue has caught up.
func (sc *Scene) estimate(c change) Estimate {
	w := sc.under(c)
	if blocks := w.blocks(); len(blocks) > 0 {
		return Estimate{Never: blocks[0]}
	}
	// A queue that is empty for a moment does not stay so if more arrives than can start.
	if sc.task == nil && !w.named().blind() && w.outrun() {
		return Estimate{Never: Backlog}
	}
	due := w.due()
	if due.Never != NoCause {
		return due
	}
	if w.named().blind() {
		return Estimate{Wait: max(due.Wait, w.limit.held), AtLeast: true}
	}
	// The age of a lease whose worker may have died is not even a lower bound for the run time.
	if sc.task != nil && sc.Trouble != nil && sc.Trouble.Mute && w.guessed {
		e := Estimate{AtLeast: true}
		if !w.without.has(Time) {
			e.Wait = sc.task.Due
		}
		e.Wait = max(e.Wait, w.resumption().Wait)
		return e
	}
	e := w.simulate(due.Wait)
	if sc.Hold != nil && e.Never == NoCause { // The survey has found the task among the ready ones.
		e.Wait = max(e.Wait, due.Wait)
	}
	e.AtLeast = e.Never == NoCause && (e.AtLeast || due.AtLeast || slices.ContainsFunc(sc.surveys, func(s *Survey) bool { return s.Partial }))
	if l := w.named(); l != nil && l.unsure && e.Never == NoCause {
		e.AtLeast = true
	}
	// The simulation lets all attempts succeed, which matters as soon as others go first.
	if sc.Trouble != nil && e.Never == NoCause && e.Wait > due.Wait+1 {
		e.AtLeast = true
	}
	if t := sc.task; t != nil && t.Expires != nil && e.Never == NoCause && e.Wait > *t.Expires {
		return Estimate{Never: Expires}
	}
	return e
}

// due returns when the task is due and its dependencies have ended.
func (w *world) due() (due Estimate) {
	t := w.task
	if t == nil {
		return due
	}
	due = w.resumption()
	if !w.without.has(Time) {
		due.Wait = max(due.Wait, t.Due)
	}
	due.AtLeast = due.AtLeast || (t.RunAgain && !w.without.has(RunAgain))
	if l := t.Line; l != nil && !w.without.has(Group) && (w.Limits.Ordered || !w.without.has(KeyConcurrency)) {
		turn := w.turn(l)
		if turn.Never != NoCause {
			return turn
		}
		due.Wait, due.AtLeast = max(due.Wait, turn.Wait), due.AtLeast || turn.AtLeast
	}
	if t.Open == 0 || w.without.has(Dependency) {
		return due
	}
	due.AtLeast = due.AtLeast || t.Open != int64(len(w.Parents))
	for _, p := range w.Parents {
		end := w.endOf(p)
		if end.Never != NoCause {
			return Estimate{Never: Dependency}
		}
		due.Wait, due.AtLeast = max(due.Wait, end.Wait), due.AtLeast || end.AtLeast
	}
	return due
}

// end returns when the task will be completed, if its attempt succeeds.
func (sc *Scene) end(c change) Estimate {
	w := sc.under(c)
	if t := sc.task; t.Stuck > 0 {
		return Estimate{Wait: t.Stuck + w.runTime, AtLeast: true}
	} else if t.Leased {
		return Estimate{Wait: w.remaining(t.Age, 1), AtLeast: w.guessed || t.Age > meter.Overdue*w.runTime}
	}
	e := sc.estimate(c)
	// A task that is suspended may have further waits.
	e.Wait += w.runTime
	e.AtLeast = e.AtLeast || w.guessed || sc.Trouble != nil || sc.Wait != nil
	return e
}
