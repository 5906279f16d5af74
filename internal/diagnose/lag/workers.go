package lag

import (
	"math"
	"time"
)

// Demand is how many workers a queue needs. They are assumed to be alike.
type Demand struct {
	// PerWorker is how many tasks a fully occupied worker completes per second, or 0 if that is not known.
	PerWorker float64
	// Pace is PerWorker, or during an outage what it was before.
	Pace float64
	// KeepUp workers complete as much as is added, and InHour workers also the backlog within an hour and before
	// it expires, if no limit holds them back. Both are 0 if Pace is.
	KeepUp, InHour int
	// Wanted is the number for an autoscaler. It is at least 1 while a task is leased.
	Wanted int
	// CappedBy is why no more workers are wanted, or None. With a cause, Wanted is at most State.Workers, or 1.
	CappedBy Cause
	// Futile is set if more workers would not help: a pause or a limit binds, or nearly all attempts are wasted.
	Futile bool
}

const (
	// occupancy is the share of their places that workers should use. The rest absorbs bursts until more have started.
	occupancy = 0.8
	// arrivalTime is how long a rate of adds has to last before it is believed in full. A single large batch is a
	// backlog, and not a rate.
	arrivalTime = 2 * time.Minute
)

func (q *queue) findDemand() {
	seen, busy := q.seen, q.busyNow()
	switch {
	case q.stalled, q.failShare == 1 && q.Workers > 0:
		// What the workers used to achieve says nothing about them now.
	case seen.Completed > 0 && seen.Busy > 0:
		q.PerWorker = seen.Completed / seen.Busy
		// Current throughput overrides a history that still includes an outage.
		if n := max(q.Workers, q.mostWorkers(q.Now.Add(-time.Minute))); q.Workers > 0 && q.Recent.Completed >= max(enough, 2*float64(q.Leased)) {
			q.PerWorker = max(q.PerWorker, q.CompleteRate/float64(n))
		}
	case busy > 0:
		q.PerWorker = q.CompleteRate / busy
	}
	if q.Pace = q.PerWorker; q.Pace == 0 && seen.Busy > 0 {
		// The minute in which the outage began makes the workers look slow, so the best of the last ones counts.
		q.Pace = seen.Completed / seen.Busy
		for i, n := len(q.minutes)-1, 0; i >= 0 && n < doubt; i-- {
			if m := &q.minutes[i]; m.Completed >= few && m.Busy > 0 {
				q.Pace, n = max(q.Pace, m.Completed/m.Busy), n+1
			}
		}
	}
	// A burst is already in the backlog. The inflow from an operation looks like a burst, but continues.
	if q.Inflow = q.inflow(); q.growth == 0 && q.bursting() && len(q.Operators) == 0 {
		q.Inflow = q.arrivals()
	}
	if q.Pace > 0 {
		q.KeepUp = whole(q.Inflow / q.Pace)
		q.InHour = max(whole((q.Inflow+q.backlog()/3600)/q.Pace), q.inTime())
	}
	// The limits of fairness keys leave room for other keys, so the workers are computed rather than capped.
	q.CappedBy = q.limit()
	byKeys := q.CappedBy == RateLimit && q.limited == None && q.Throttle.Tasks > 0 && q.PerWorker > 0 && !q.stopped() && !q.atRateLimit()
	if byKeys {
		q.CappedBy = None
	}
	if q.CappedBy == None && q.failing {
		q.CappedBy = Failures
	} else if q.CappedBy == None && (q.stalled || q.unproven) {
		q.CappedBy = Stalled
	}

	// Workers that hang until their leases expire look dead. Either way, the target is the previous number until a task
	// completes.
	missing := q.Workers == 0 && q.waiting && q.lapsed() && !q.stopped()
	if missing {
		q.CappedBy = None
	}

	switch {
	case missing:
		q.Wanted = q.mostWorkers(q.Now.Add(-min(q.Age+time.Minute, memory)))
	case q.CappedBy == BackingOff && !q.stopped():
		// The workers are needed again in a moment.
		q.Wanted = q.Workers
	case q.stopped():
		// An autoscaler cannot choose which workers it stops, so all stay until the last task is done.
		if q.Leased > 0 {
			q.Wanted = q.Workers
		}
	case q.waiting && (q.CappedBy == None || q.CappedBy == Failures || q.CappedBy == Stalled):
		q.Wanted = q.forBacklog(seen.Completed >= enough)
	default:
		q.Wanted = q.forLoad()
	}
	if q.CappedBy != None || q.recovering || q.vain && !missing && (q.Workers > 0 || q.lapsed()) && q.quiet().Seconds() >= q.runTime {
		q.Wanted = min(q.Wanted, q.Workers)
	}
	// A worker that is stopped mid-task counts alongside its replacement until it is silent. An autoscaler would keep
	// reproducing that inflated number.
	if q.partlyFailing() {
		// Workers added since the failures began are completing tasks, so keep as many as are needed.
		q.Wanted = max(q.Wanted, min(q.Workers, q.KeepUp))
	} else if n, ok := q.workersBefore(); ok && (missing || q.recovering || q.CappedBy == Failures || q.CappedBy == Stalled) {
		q.Wanted = min(q.Wanted, n)
	}
	// A task needs only one worker, however many it has killed.
	if q.vain && !q.stopped() {
		lately := latest(q.minutes, q.Now.Add(-memory), func(w Work) bool { return w.Seconds >= 60 })
		q.Wanted = min(q.Wanted, whole(max(float64(q.Ready+q.Leased+q.Delayed), lately.Added, q.Recent.Added)))
	}
	// A silent worker may be alive, and if it is not, somebody has to do its tasks.
	if q.Leased+q.Silent.Tasks > 0 || q.Ready > 0 && !q.stopped() {
		q.Wanted = max(q.Wanted, 1)
	}
	if byKeys && q.CappedBy == None && q.Wanted <= q.Workers {
		q.CappedBy = RateLimit
	}
	switch q.CappedBy {
	case Failures:
		q.Futile = q.failShare >= nearlyAll
	case Stalled:
		q.Futile = q.PutBack
	default:
		q.Futile = q.CappedBy != None
	}
}

// partlyFailing reports whether tasks are being completed beside the attempts that fail, and no lease is so old that its
// worker may be one that has been stopped.
func (q *queue) partlyFailing() bool {
	// The leases of such workers make tasks look long, so the best pace of the last minutes says how long they take.
	runTime := q.runTime
	if q.best > q.PerWorker && q.PerWorker > 0 {
		runTime *= q.PerWorker / q.best
	}
	patience := max(leastPatience.Seconds(), patientRuns*runTime)
	return q.CappedBy == Failures && q.failShare < nearlyAll && !q.recovering && q.Recent.Completed > 0 &&
		max(q.Quiet, q.LongestRun).Seconds() < patience
}

// busyNow returns how many workers it takes to hold the tasks that are leased.
func (q *queue) busyNow() float64 { return Busy(1, float64(q.Leased), q.Workers, q.Leased, q.Free) }

// forLoad returns the workers for a queue that is keeping up or is at its limit.
func (q *queue) forLoad() int {
	now := q.busyNow()
	mean := now
	if w := latest(q.minutes, q.Now.Add(-memory), func(w Work) bool { return w.Seconds >= 60 }); w.Seconds > 0 {
		mean = w.Busy / w.Seconds
	}
	// Headroom is rounded to the nearest worker, or a single long task would get two.
	spare := func(busy float64) int { return max(whole(busy), whole(math.Round(busy/occupancy))) }
	// The mean is still high when a burst is over. So more workers are wanted only if these are nearly full now.
	wanted := max(min(spare(mean), max(q.Workers, spare(now))), whole(now))
	// They are also full while they work off the end of a backlog, which is no reason for more.
	if q.PerWorker > 0 && q.Held+q.Delayed == 0 {
		wanted = min(wanted, max(q.Workers, spare(q.AddRate/q.PerWorker)))
	}
	// Short tasks are rarely seen leased, and workers are not seen at all just after their partitions have moved.
	if mean > 0 || attempts(q.Recent) > 0 {
		return max(wanted, 1)
	}
	return wanted
}

// forBacklog returns the workers for a queue whose tasks wait for them. sure is true if PerWorker rests on enough tasks.
func (q *queue) forBacklog(sure bool) int {
	// Without knowing what a worker achieves, their number is doubled until it is known.
	wanted := max(2*q.Workers, 1)
	working, busy := q.Workers, whole(min(q.busyNow(), float64(q.Leased)))
	if q.PerWorker > 0 {
		need := q.arrivals()/occupancy + float64(q.Ready)/q.DrainTime.Seconds()
		if q.RateLimit > 0 {
			need = min(need, q.RateLimit/occupancy)
		}
		if q.Throttle.Tasks > 0 {
			need = min(need, q.throttledNeed())
		}
		perWorker := q.PerWorker
		if q.best > perWorker*4/3 {
			perWorker = q.best
		}
		// Workers that have just been stopped or killed still count as present until they are silent.
		// What gets done shows how many are at work.
		if q.Recent.Completed >= enough {
			working = min(working, whole(math.Round(q.CompleteRate/max(perWorker, q.best))))
			busy = min(busy, working)
		}
		if n := whole(need / perWorker); sure || n < wanted {
			wanted = n
		}
	}
	// The target would otherwise fall with the backlog, which would drain ever more slowly.
	if q.Behind && !q.throttled() {
		wanted = max(wanted, working)
	}
	// A worker without a task is of no use.
	tasks, places := q.Ready+q.Leased, 1.0
	if q.Concurrency > 0 {
		tasks = min(tasks, q.Concurrency)
	}
	if q.Workers > 0 {
		places = max(float64(q.Leased+q.Free)/float64(q.Workers), 1)
	}
	return max(min(wanted, whole(float64(tasks)/places)), busy)
}
