package circuit

import (
	"time"

	"github.com/switchyard-dev/switchyard/retry"
)

const (
	// LongestProbeInterval lets a worker whose targets all fail recover within 5 s.
	LongestProbeInterval = 4 * time.Second
	// freeProbeInterval applies while failures cost no attempt.
	freeProbeInterval = 500 * time.Millisecond
	// fastProbesFor is how long a HandlerError is probed four times as often, so that a short run of bad tasks ends soon.
	fastProbesFor = 2 * time.Minute
	// rareProbeInterval applies to last attempts while other targets or other tasks can serve.
	rareProbeInterval = time.Minute
	// maxProbedKinds limits the probes that go out early because their kind has not failed yet.
	maxProbedKinds = 8
	// maxNewestProbes limits those that go out early because they are the end of the backlog.
	maxNewestProbes = 2
	// slowProbe is by how much a probe must outlast twice the slowest failure to count as being worked on.
	slowProbe = 500 * time.Millisecond
)

// Health is the result of the last health check.
type Health int

// The results.
const (
	Unchecked Health = iota // there are no health checks
	CheckFailed
	CheckPassed
)

// ejection decides which tasks probe a failing target, and when.
type ejection struct {
	cause       Outcome // of the last failure
	health      Health
	since       time.Duration
	lastFailure time.Duration
	slowest     time.Duration // failure
	kinds       map[QueueKind]bool

	probes       int
	newestProbes int
	openProbes   int
	lastProbe    time.Duration
	lastWasRetry bool
	// lastEarlyProbe is when a task has last gone out of turn.
	lastEarlyProbe time.Duration
	// lastAttemptPause is how long after lastAttemptProbe a last attempt may go although other tasks have attempts to spare. Those may
	// all be bad. It doubles, because each such probe kills a task if the target is at fault.
	lastAttemptProbe, lastAttemptPause time.Duration
	// pending says that nothing has failed since the probe at pendingSince.
	pending      bool
	pendingSince time.Duration
}

// Offer is a task that could be a probe, and the alternatives to it.
type Offer struct {
	Candidate
	OthersHealthy bool // targets
	Spares        bool // some tasks have attempts to spare
	Newest        bool // it is the end of the backlog
}

func newEjection(now time.Duration, cause Outcome, run *failureRun, healthChecks bool) *ejection {
	e := &ejection{cause: cause, since: now, lastFailure: now, lastProbe: now, lastEarlyProbe: now, kinds: run.kinds, slowest: run.slowest}
	e.lastAttemptProbe = now
	e.lastAttemptPause = LongestProbeInterval
	if healthChecks {
		e.health = CheckFailed // until the first one
	}
	return e
}

// mayBeTasks reports whether bad tasks are a likely reason for the failures.
func (e *ejection) mayBeTasks() bool {
	return e.health != CheckFailed && (e.cause == RouteError || e.cause == HandlerError)
}

// halfOpen reports whether tasks should rather go to this target than wait.
func (e *ejection) halfOpen(now time.Duration) bool {
	switch {
	case e.health == CheckFailed:
		return false
	case e.cause == Declined, e.cause == HandlerError && e.health == CheckPassed:
		return true
	}
	// The recovery must not wait for the end of a long task.
	return e.pending && now-e.pendingSince >= 2*e.slowest+slowProbe
}

// startProbe reports whether the task is to be a probe, and counts it if so.
func (e *ejection) startProbe(now time.Duration, o Offer) bool {
	switch {
	case e.health == CheckFailed, o.OthersHealthy && e.openProbes > 0:
		return false
	case e.goesEarly(now, o):
		e.lastEarlyProbe = now
		if o.Newest {
			e.newestProbes++
		}
	case now-e.lastProbe < e.interval(now, o):
		return false
	}
	if o.LastAttempt && !o.Retry {
		e.lastAttemptProbe = now
		e.lastAttemptPause = retry.Doubling(LongestProbeInterval, rareProbeInterval).After(e.lastAttemptPause)
	}
	e.probes++
	e.openProbes++
	e.lastProbe = now
	e.lastWasRetry = o.Retry
	if !e.pending {
		e.pending = true
		e.pendingSince = now
	}
	if len(e.kinds) < maxProbedKinds {
		e.kinds[o.Kind] = true
	}
	return true
}

// interval returns how long after the last probe this task may be the next. The less it has to lose, the sooner it gets the turn.
func (e *ejection) interval(now time.Duration, o Offer) time.Duration {
	var d time.Duration
	switch {
	case e.cause == Unreachable, e.cause == Declined:
		return freeProbeInterval
	case o.LastAttempt && o.OthersHealthy:
		// The intervals double.
		return min(max(e.lastProbe-e.since, LongestProbeInterval), rareProbeInterval)
	case o.LastAttempt && o.Spares:
		return LongestProbeInterval
	case o.LastAttempt:
		d = LongestProbeInterval
	case o.Retry:
		d = LongestProbeInterval * 3 / 4
	default:
		d = LongestProbeInterval / 2
	}
	// There is no hurry to kill a task that has already waited for its retries.
	lastRetry := o.LastAttempt && o.Retry
	if e.cause == HandlerError && !o.OthersHealthy && !lastRetry && now-e.since < fastProbesFor {
		d /= 4
	}
	// The first probes come sooner, since a few failures in a row can be chance.
	early := 4
	if o.LastAttempt || o.Retry {
		early = 1
	}
	d >>= max(early-e.probes, 0)
	// A target that hangs must not collect probes quickly.
	return min(d*time.Duration(1+e.openProbes), LongestProbeInterval)
}

// goesEarly reports whether the task differs enough from those that have failed to go out of turn. Otherwise a run of bad tasks
// would take all turns.
func (e *ejection) goesEarly(now time.Duration, o Offer) bool {
	protected := o.LastAttempt && o.Spares
	newKind := !e.kinds[o.Kind] && len(e.kinds) < maxProbedKinds
	switch {
	case o.OthersHealthy, o.Retry:
		return false
	case newKind && (!protected || e.cause == HandlerError):
		return true
	case !o.LastAttempt && e.lastWasRetry:
		return true
	case o.Newest && !protected && e.newestProbes < maxNewestProbes:
		return true
	case !e.mayBeTasks():
		return false
	case protected && e.cause == HandlerError:
		return now-e.lastAttemptProbe >= e.lastAttemptPause
	case protected:
		return now-e.lastAttemptProbe >= rareProbeInterval
	}
	return o.AddedAt > e.since && now-e.lastEarlyProbe >= e.interval(now, o)
}

// noteFailure takes a request that began during the ejection and has not succeeded.
func (e *ejection) noteFailure(now time.Duration, p Permit, o Outcome) {
	if p.Probe {
		e.openProbes--
	}
	e.pending = false
	if o != Inconclusive {
		e.cause = o
		e.lastFailure = now
		e.slowest = max(e.slowest, now-p.Start)
	}
}
