package forecast

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/internal/diagnose/finding"
	"github.com/switchyard-dev/switchyard/internal/diagnose/lag"
)

// namedLimit is what a queue can expect from the limit that it names, or from its own breaker.
type namedLimit struct {
	*lag.Limit
	finding finding.Finding
	// held is the seconds until its hold ends.
	held float64
	// rate is in tasks per second, and may be infinite. unsure says that it is only an upper bound.
	rate   float64
	unsure bool
}

// leastPart is the part of a limit below which what others leave over is within the error of the measurements.
const leastPart = 0.02

// SetLimit tells a scene of the queue's limit, which may be nil. It must be called after Count and Include.
func (sc *Scene) SetLimit(l *lag.Limit, now time.Time) {
	if l == nil {
		return
	}
	n := &namedLimit{Limit: l, finding: l.Finding(now), rate: math.Inf(1)}
	sc.limit = n
	if !l.HeldUntil.IsZero() {
		n.held = max(l.HeldUntil.Sub(now).Seconds(), 0)
	}
	if l.Rated {
		n.rate, n.unsure = sc.rateFrom(l)
		sc.levelStreams()
	}
	if l.Paces() && l.Full() {
		// The run times of the other queues are unknown, so only the past shows how often a place is free for this one.
		var seen float64
		for _, u := range l.Own {
			seen += u.Rate
		}
		if seen > 0 {
			n.rate = min(n.rate, seen)
		}
		n.unsure = n.unsure || seen == 0 || sc.runs == 0
	}
	n.unsure = n.unsure || l.Recovering
}

// levelStreams has the task's stream go first, and the others half a turn later. The limit decides the turns by cost, so the passes of a
// key with dear tasks lag far behind without giving it any claim.
func (sc *Scene) levelStreams() {
	if sc.task == nil {
		return
	}
	for _, s := range sc.surveys {
		for i := range s.Streams {
			s.Streams[i].Lead = 0.5 / cmp.Or(s.Streams[i].Weight, 1)
		}
	}
	sc.mine().Lead = 0
}

// rateFrom returns how many tasks per second the rates of a limit leave to the queue, if the other queues go on as they do.
func (sc *Scene) rateFrom(l *lag.Limit) (rate float64, unsure bool) {
	most, priority := sc.appetite(l.Own)
	if most == 0 {
		// Nothing is known of the costs. That matters only if a task has others before it, or the limit has no room.
		return math.Inf(1), sc.task == nil || sc.task.Ahead >= 1 || l.Waiting
	}
	// A key is one tenant in all queues. Those that wait share equally what the others leave.
	turns := map[string]float64{}
	own := map[string]bool{}
	for _, u := range l.Own {
		if u.Waiting {
			own[u.Key] = true
		}
	}
	if sc.task != nil {
		own[sc.mine().Key] = true
	}
	if len(own) == 0 {
		own[l.Own[0].Key] = true
	}
	for key := range own {
		turns[key]++
	}
	left := 1.0
	for _, u := range l.Others {
		switch {
		case u.Priority > priority:
		case u.Waiting && u.Priority < priority:
			// Its backlog goes first, and the length of that is unknown.
			return most, true
		case u.Waiting:
			turns[u.Key]++
		case u.Most > 0:
			left -= u.Rate / u.Most
		}
	}
	if left < leastPart || mayBeCrowdedOut(l, most, priority) {
		return most, true
	}
	var part float64
	for key := range own {
		part += 1 / turns[key] / float64(len(turns))
	}
	return most * left * part, false
}

// mayBeCrowdedOut reports whether more urgent work may leave no room in a window for one task, of which the limit starts most per second.
func mayBeCrowdedOut(l *lag.Limit, most float64, priority int32) bool {
	urgent := 0.0
	for _, u := range slices.Concat(l.Own, l.Others) {
		if u.Priority < priority && u.Most > 0 {
			urgent += u.Rate / u.Most
		}
	}
	return urgent > 0 && l.Period > 0 && urgent+1/(most*l.Period.Seconds()) > 1
}

// appetite returns how many of the queue's tasks the whole limit would start per second, or 0 if that is unknown, and their priority.
func (sc *Scene) appetite(own []finding.LimitUser) (most float64, priority int32) {
	var known float64
	for _, u := range own {
		// The simulation has keys take turns by tasks, and the limit by cost. The task's own cost makes both agree for its key.
		if sc.task != nil && u.Key == sc.mine().Key && u.Most > 0 {
			return u.Most, int32(sc.mine().Priority)
		}
		if u.Most > 0 {
			most += u.Most
			known++
		}
		priority = max(priority, u.Priority)
	}
	if sc.task != nil {
		priority = int32(sc.mine().Priority)
	}
	return most / cmp.Or(known, 1), priority
}

// named returns the limit under the change, or nil.
func (w *world) named() *namedLimit {
	if w.without.has(Limit) {
		return nil
	}
	return w.limit
}

// applyLimit lowers the rate and the places to those that the limit allows.
func (w *world) applyLimit() {
	l := w.named()
	if l == nil {
		return
	}
	w.paced = l.Waiting && l.rate < w.rate
	w.rate = min(w.rate, l.rate)
	if l.Concurrency > 0 {
		// A batch takes one place of the limit, and many of a worker.
		batch := max(w.leased/float64(max(l.Running, 1)), 1)
		w.places = min(w.places, math.Ceil(float64(l.Concurrency)*batch))
	}
}

// startBucket returns the limit on the starts of all tasks, at the moment of the surveys.
func (w *world) startBucket() bucket {
	b := bucket{rate: w.rate, tokens: 1}
	if w.tokens != nil {
		b.tokens = *w.tokens
	}
	if w.paced {
		// On average, half of the next task's cost has accrued.
		b.tokens = 0.5
	}
	if l := w.named(); l != nil {
		b.at = l.held
	}
	return b
}

// blind reports whether nobody knows when the limit will deliver again. l may be nil.
func (l *namedLimit) blind() bool { return l != nil && (l.Unreached || !l.StoppedAt.IsZero()) }

// holds reports whether a task visibly waits for the limit. l may be nil.
func (l *namedLimit) holds(t *Task) bool {
	return l != nil && (l.Closed() || l.Unreached || (t.Ready && l.Paces()))
}

// explainLimit fills in the reason of a task that waits for the limit.
func (sc *Scene) explainLimit(r *Reason) {
	f := sc.limit.finding
	remedies := f.Remedies
	f.Remedies = nil
	r.report(f)
	for _, m := range remedies {
		r.suggest(sc.Queue, m)
	}
	if f.Cause == finding.LimitHeld && !sc.limit.blind() {
		resumed := *sc
		open := *sc.limit
		open.held = 0
		resumed.limit = &open
		r.Remedies = slices.Insert(r.Remedies, 0, Remedy{finding.Remedy{Action: finding.ResumeLimit, Limit: f.Limit}, resumed.estimate(change{})})
	}
}
