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
	// Tasks that arrived all at once are not a rate, however few they are.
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
	// Successes from before an outage are irrelevant, and the outage is not over just because its tasks are in backoff.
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
	q.ReleaseRate = q.Recent.perSecond(q.Released)
	if !q.stalled && q.Released > q.Recent.Failed && q.mostlyPutBack() {
		q.PutBack, q.failShare = true, (q.Released+q.Recent.Failed)/(q.Released+attempts(q.Recent))
	}
	if q.idle() {
		q.failShare, q.FailRate, q.PutBack = 0, 0, false
	}
	q.failing = q.failShare > 0
}

// idle reports whether no attempt is running, expected or only seconds old. Earlier failures then no longer count, even
// though no success followed them.
func (q *queue) idle() bool {
	return q.Ready+q.Leased+q.Retrying == 0 && q.AddRate == 0 && attempts(q.Recent)+q.Released == 0
}

// arrivals returns the adds per second that can be expected to go on. A burst is a backlog, and must not count again as a rate.
func (q *queue) arrivals() float64 {
	w := latest(q.minutes, q.Now.Add(-memory), func(w Work) bool { return w.Seconds >= arrivalTime.Seconds() })
	rate := min(q.AddRate, w.Added/max(w.Seconds, arrivalTime.Seconds()))
	switch {
	case q.Recent.Added < enough:
	case q.bursting():
		rate = min(rate, max(q.Recent.perSecond(q.Recent.Added-q.Burst), q.repeated()))
	case q.Recent.Added > 0.9*w.Added:
		// So far, the beginning of a flow looks like a burst that takes a while.
		rate = min(rate, q.repeated())
	}
	// Whatever the workers keep up with is not a burst.
	return max(rate, min(q.AddRate, q.CompleteRate))
}

// bursting reports whether most of the recent adds were no part of a steady flow.
func (q *queue) bursting() bool { return q.Recent.Added >= enough && q.Burst > q.Recent.Added/2 }

// repeated returns the highest rate of adds that two of the last minutes have had. They must not be neighbours, which may
// share one burst.
func (q *queue) repeated() (rate float64) {
	first, last := q.span(added)
	for i := first; i < last; i++ {
		for j := i + 2; j <= last; j++ {
			rate = max(rate, min(q.minutes[i].Added, q.minutes[j].Added)/60)
		}
	}
	return rate
}

// addedWithin estimates the tasks added within d, erring on the high side.
func (q *queue) addedWithin(d time.Duration) float64 {
	// The minutes lack the last seconds.
	n := q.Recent.Added / 2
	for i := range q.minutes {
		m := &q.minutes[i]
		inside := m.Start.Add(time.Minute).Sub(q.Now.Add(-d)).Seconds()
		n += m.Added * min(max(inside/max(m.Seconds, 1), 0), 1)
	}
	return max(n, q.Recent.Added, q.AddRate*d.Seconds())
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
func (q *queue) widened(events func(Work) float64) Work { return q.widenedOver(q.minutes, events) }

func (q *queue) widenedOver(minutes []Minute, events func(Work) float64) Work {
	w := latest(minutes, q.Now.Add(-memory), func(w Work) bool { return w.Seconds >= 60 && events(w) >= enough })
	// The minutes lack the last seconds.
	if recent := events(q.Recent); recent >= enough || events(w) < recent {
		return q.Recent
	}
	return w
}

// flowing returns the minutes that the present flow of some events has filled. The one in which it began has only a part
// of its rate, and the earlier ones have nothing of it.
func (q *queue) flowing(events func(Work) float64) []Minute {
	first, last := q.span(events)
	recent := events(q.Recent)
	if first < 0 || q.Recent.Seconds == 0 {
		return q.minutes
	}
	// If the last seconds show a rate, a whole minute without events is a real gap.
	for i := last; i > first && recent >= few; i-- {
		if events(q.minutes[i-1].Work) == 0 {
			first = i
			break
		}
	}
	rest := q.minutes[first+1:]
	if max(recent, events(latest(rest, time.Time{}, func(Work) bool { return false }))) < 3 {
		return q.minutes
	}
	return rest
}

// window is like widened if the events are rare, but returns the last seconds if they have slowed down or stopped.
func (q *queue) window(events func(Work) float64) Work {
	w, recent := q.widenedOver(q.flowing(events), events), events(q.Recent)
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
