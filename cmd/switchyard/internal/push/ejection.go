package push

import "time"

const (
	// longestProbeInterval lets a worker whose URLs all fail recover within 5 s.
	longestProbeInterval = 4 * time.Second
	// freeProbeInterval applies while failures cost no attempt.
	freeProbeInterval = 500 * time.Millisecond
	// fastProbesFor is how long a handlerError is probed four times as often, so that a short run of bad tasks ends soon.
	fastProbesFor = 2 * time.Minute
	// rareProbeInterval applies to last attempts while other URLs or other tasks can serve.
	rareProbeInterval = time.Minute
	// maxProbedKinds limits the probes that go out early because their kind has not failed yet.
	maxProbedKinds = 8
	// maxNewestProbes limits those that go out early because they are the end of the backlog.
	maxNewestProbes = 2
	// slowProbe is by how much a probe must outlast twice the slowest failure to count as being worked on.
	slowProbe = 500 * time.Millisecond
)

// health is the result of the last health check.
type health int

const (
	unchecked health = iota // there are no health checks
	checkFailed
	checkPassed
)

// ejection decides which tasks probe a failing URL, and when.
type ejection struct {
	cause       outcome // of the last failure
	health      health
	since       time.Duration
	lastFailure time.Duration
	slowest     time.Duration // failure
	kinds       map[queueKind]bool

	probes       int
	newestProbes int
	openProbes   int
	lastProbe    time.Duration
	lastWasRetry bool
	// lastEarlyProbe is when a task has last gone out of turn.
	lastEarlyProbe time.Duration
	// lastAttemptPause is how long after lastAttemptProbe a last attempt may go although other tasks have attempts to spare. Those may
	// all be bad. It doubles, because each such probe kills a task if the URL is at fault.
	lastAttemptProbe, lastAttemptPause time.Duration
	// pending says that nothing has failed since the probe at pendingSince.
	pending      bool
	pendingSince time.Duration
}

// offer is a task that could be a probe, and the alternatives to it.
type offer struct {
	candidate
	othersHealthy bool // URLs
	spares        bool // some tasks have attempts to spare
	newest        bool // it is the end of the backlog
}

func newEjection(now time.Duration, cause outcome, run *failureRun, healthChecks bool) *ejection {
	e := &ejection{cause: cause, since: now, lastFailure: now, lastProbe: now, lastEarlyProbe: now, kinds: run.kinds, slowest: run.slowest}
	e.lastAttemptProbe = now
	e.lastAttemptPause = longestProbeInterval
	if healthChecks {
		e.health = checkFailed // until the first one
	}
	return e
}

// mayBeTasks reports whether bad tasks are a likely reason for the failures.
func (e *ejection) mayBeTasks() bool {
	return e.health != checkFailed && (e.cause == routeError || e.cause == handlerError)
}

// halfOpen reports whether tasks should rather go to this URL than wait.
func (e *ejection) halfOpen(now time.Duration) bool {
	switch {
	case e.health == checkFailed:
		return false
	case e.cause == declined, e.cause == handlerError && e.health == checkPassed:
		return true
	}
	// The recovery must not wait for the end of a long task.
	return e.pending && now-e.pendingSince >= 2*e.slowest+slowProbe
}

// startProbe reports whether the task is to be a probe, and counts it if so.
func (e *ejection) startProbe(now time.Duration, o offer) bool {
	switch {
	case e.health == checkFailed, o.othersHealthy && e.openProbes > 0:
		return false
	case e.goesEarly(now, o):
		e.lastEarlyProbe = now
		if o.newest {
			e.newestProbes++
		}
	case now-e.lastProbe < e.interval(now, o):
		return false
	}
	if o.lastAttempt && !o.retry {
		e.lastAttemptProbe = now
		e.lastAttemptPause = min(2*e.lastAttemptPause, rareProbeInterval)
	}
	e.probes++
	e.openProbes++
	e.lastProbe = now
	e.lastWasRetry = o.retry
	if !e.pending {
		e.pending = true
		e.pendingSince = now
	}
	if len(e.kinds) < maxProbedKinds {
		e.kinds[o.kind] = true
	}
	return true
}

// interval returns how long after the last probe this task may be the next. The less it has to lose, the sooner it gets the turn.
func (e *ejection) interval(now time.Duration, o offer) time.Duration {
	var d time.Duration
	switch {
	case e.cause == unreachable, e.cause == declined:
		return freeProbeInterval
	case o.lastAttempt && o.othersHealthy:
		// The intervals double.
		return min(max(e.lastProbe-e.since, longestProbeInterval), rareProbeInterval)
	case o.lastAttempt && o.spares:
		return longestProbeInterval
	case o.lastAttempt:
		d = longestProbeInterval
	case o.retry:
		d = longestProbeInterval * 3 / 4
	default:
		d = longestProbeInterval / 2
	}
	if e.cause == handlerError && !o.othersHealthy && now-e.since < fastProbesFor {
		d /= 4
	}
	// The first probes come sooner, since a few failures in a row can be chance.
	early := 4
	if o.lastAttempt || o.retry {
		early = 1
	}
	d >>= max(early-e.probes, 0)
	// A URL that hangs must not collect probes quickly.
	return min(d*time.Duration(1+e.openProbes), longestProbeInterval)
}

// goesEarly reports whether the task differs enough from those that have failed to go out of turn. Otherwise a run of bad tasks
// would take all turns.
func (e *ejection) goesEarly(now time.Duration, o offer) bool {
	protected := o.lastAttempt && o.spares
	newKind := !e.kinds[o.kind] && len(e.kinds) < maxProbedKinds
	switch {
	case o.othersHealthy, o.retry:
		return false
	case newKind && (!protected || e.cause == handlerError):
		return true
	case !o.lastAttempt && e.lastWasRetry:
		return true
	case o.newest && !protected && e.newestProbes < maxNewestProbes:
		return true
	case !e.mayBeTasks():
		return false
	case protected && e.cause == handlerError:
		return now-e.lastAttemptProbe >= e.lastAttemptPause
	case protected:
		return now-e.lastAttemptProbe >= rareProbeInterval
	}
	return o.addedAt > e.since && now-e.lastEarlyProbe >= e.interval(now, o)
}

// noteFailure takes a request that began during the ejection and has not succeeded.
func (e *ejection) noteFailure(now time.Duration, p permit, o outcome) {
	if p.probe {
		e.openProbes--
	}
	e.pending = false
	if o != inconclusive {
		e.cause = o
		e.lastFailure = now
		e.slowest = max(e.slowest, now-p.start)
	}
}
