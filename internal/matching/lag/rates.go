package lag

import (
	"math"
	"time"
)

// few events are too few for a rate.
const few = 5

// findRates derives the rates, and whether the workers get anywhere.
func (q *queue) findRates() {
	q.findAchieved()
	q.findStall()

	in := q.window(added)
	// A few tasks that came at one time are no more a rate than many.
	if first, last := q.span(added); q.Recent.Seconds > 0 && last-first < 2 {
		in = q.Recent
	}
	out := q.window(attempts)
	switch {
	case q.Recent.Seconds > 0 && (q.stalled || q.Workers == 0):
		out = q.Recent
	case q.Leased > 0 && q.runTime > q.Recent.Seconds/2:
		// Long tasks that started together end together, so a silence does not mean that they have stopped.
		out = q.widened(attempts)
	}
	q.AddRate, q.CompleteRate, q.FailRate = in.perSecond(in.Added), out.perSecond(out.Completed), out.perSecond(out.Failed)

	// One or two failures are no pattern, however few attempts there were.
	if out.Failed >= 3 && out.Failed > attempts(out)/5 {
		q.failShare = out.Failed / attempts(out)
	}
	// Successes from before an outage say nothing about it. And it is not over because its tasks wait for their retries.
	if q.Recent.Seconds > 0 && q.Recent.Completed == 0 && q.Ready+q.Leased+q.Delayed+q.Dead > 0 {
		_, last := q.span(completed)
		// The failures of the minute in which an outage began belong to it, if there were none before and they go on.
		if last >= 0 && q.Recent.Failed > 0 && (last == 0 || q.minutes[last-1].Failed == 0) {
			last--
		}
		since := latest(q.minutes[last+1:], q.Now.Add(-memory), func(Work) bool { return false })
		if max(since.Failed, q.Recent.Failed) >= 3 && q.runTime <= q.quiet().Seconds() {
			q.failShare, q.CompleteRate = 1, 0
		}
	}
	q.failing = q.failShare > 0
}

// span returns the indexes of the first and the last minute with some events, as far back as rates are followed. If there
// is none, both are -1.
func (q *queue) span(events func(Work) float64) (first, last int) {
	first, last = -1, -1
	for i := len(q.minutes) - 1; i >= 0 && q.minutes[i].Start.Add(time.Minute).After(q.Now.Add(-memory)); i-- {
		if events(q.minutes[i].Work) > 0 {
			first, last = i, max(last, i)
		}
	}
	return first, last
}

// widened returns the shortest recent time that has enough of some events. A queue whose tasks take minutes would
// otherwise seem to stand still most of the time.
func (q *queue) widened(events func(Work) float64) Work {
	w := latest(q.minutes, q.Now.Add(-memory), func(w Work) bool { return w.Seconds >= 60 && events(w) >= enough })
	// The minutes lack the last seconds.
	if recent := events(q.Recent); recent >= enough || events(w) < recent {
		return q.Recent
	}
	return w
}

// window is like widened if the events are rare, but returns the last seconds if they have slowed down or stopped.
func (q *queue) window(events func(Work) float64) Work {
	w, recent := q.widened(events), events(q.Recent)
	_, last := q.span(events)
	if q.Recent.Seconds == 0 || last < 0 {
		return w
	}
	// The rate is taken from the time in which there were events, or a long silence would make itself look usual.
	active := latest(q.minutes[:last+1], q.Now.Add(-memory), func(w Work) bool { return w.Seconds >= 60 && events(w) >= enough })
	seconds := q.Recent.Seconds
	if recent == 0 {
		seconds = max(seconds, q.Now.Sub(q.minutes[last].Start).Seconds()-60)
	}
	// Chance explains a shortfall of two standard deviations at most.
	expected := active.perSecond(events(active)) * seconds
	if expected-recent >= 2*math.Sqrt(expected) || recent >= few && expected > recent*5/4 {
		return q.Recent
	}
	return w
}
