package lag

import (
	"math"
	"time"
)

const (
	// leastPatience is the shortest time without a completion that counts as a stall, and patientRuns how many usual run
	// times it takes otherwise. firstPatience is that time while no run time is known.
	leastPatience, firstPatience = 10 * time.Second, 30 * time.Second
	patientRuns                  = 3
	// few events are too few for a rate.
	few = 5
)

// findRates derives the rates, and whether the workers get anywhere.
func (q *queue) findRates() {
	q.seen = q.achieved()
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
		if since := latest(q.minutes[last+1:], q.Now.Add(-memory), func(Work) bool { return false }); max(since.Failed, q.Recent.Failed) >= 3 && q.runTime <= q.quiet().Seconds() {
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

// quiet returns for how long no task has been completed, at least.
func (q *queue) quiet() time.Duration {
	if q.Recent.Completed > 0 {
		return q.Quiet
	}
	recent := time.Duration(q.Recent.Seconds) * time.Second
	for i := len(q.minutes) - 1; i >= 0; i-- {
		if m := &q.minutes[i]; m.Completed > 0 {
			return max(q.Now.Sub(m.Start)-time.Minute, recent)
		}
	}
	return max(q.LongestRun, recent)
}

// findStall finds out whether workers hold tasks without completing any.
func (q *queue) findStall() {
	// Workers whose attempts have just timed out may be seen before they have the next tasks.
	if q.Leased == 0 && (q.Recent.Failed == 0 || q.Workers == 0 || !q.waiting) {
		return
	}
	places := max(float64(q.Leased+q.Free)/float64(max(q.Workers, 1)), 1)
	if q.seen.Completed > 0 && q.seen.Busy > 0 {
		q.runTime = places * q.seen.Busy / q.seen.Completed
	} else if q.Recent.Completed > 0 {
		q.runTime = float64(max(q.Leased, 1)) * q.Recent.Seconds / q.Recent.Completed
	}
	// A queue that was idle has completed nothing either, so only the time with tasks counts. Attempts that time out are
	// replaced by young ones.
	holding := q.LongestRun
	if q.Recent.Failed > 0 {
		holding += time.Duration(q.Recent.Seconds) * time.Second
	}
	q.silence = min(q.quiet(), holding)
	if q.runTime == 0 {
		q.unproven, q.stalled = q.waiting, q.waiting && q.silence >= firstPatience
		return
	}
	q.stalled = q.silence >= leastPatience && q.silence.Seconds() >= patientRuns*q.runTime
}

// achieved returns the latest work that shows what a worker can do. That is remembered for as long as the history, so
// that a queue which was scaled to zero gets the right number at once.
func (q *queue) achieved() (seen Work) {
	// A minute is lost if most attempts failed, or if it has no completion where the earlier ones promised several.
	var lost uint64 // a bit for each minute
	minutes := q.minutes[max(len(q.minutes)-60, 0):]
	var usual float64
	for i := range minutes {
		switch m := &minutes[i]; {
		case m.Failed >= 3 && m.Failed > m.Completed, m.Completed == 0 && usual*m.Busy >= few:
			lost |= 1 << i
		case i > 0 && m.Completed >= few && minutes[i-1].Completed >= few && m.Busy > 0:
			usual = m.Completed / m.Busy
		}
	}
	// The minutes in which an outage began and ended are spoiled too, but are better than nothing.
	for _, skip := range [...]uint64{lost | lost<<1 | lost>>1, lost, 0} {
		seen = Work{}
		for i := len(minutes) - 1; i >= 0; i-- {
			m := &minutes[i]
			// Minutes without a completion count towards the tasks that ended after them, and so the newest do not count.
			if skip&(1<<i) != 0 || seen.Completed == 0 && m.Completed == 0 {
				continue
			}
			if seen.Busy > 0 && seen.Seconds >= 60 && seen.Completed >= enough && (m.Completed > 0 || m.Busy == 0) {
				break
			}
			seen.add(m.Work)
		}
		if seen.Completed >= enough || lost == 0 {
			break
		}
	}
	return seen
}

// recovering reports whether tasks are completed again after the workers were busy in vain a moment ago.
func (q *queue) recovering() bool {
	for _, m := range q.minutes[max(len(q.minutes)-3, 0):] {
		if m.Busy > 0 && m.Completed == 0 {
			return q.Recent.Completed >= enough
		}
	}
	return false
}
