package circuit

import (
	"time"

	"github.com/switchyard-dev/switchyard/balance"
)

// thresholds has how many different tasks must fail in a row to eject a target. A successful probe may mean that only those tasks were
// bad, so it multiplies the threshold by growth. A queue with many bad tasks thus soon stops ejecting its target.
var thresholds = [outcomeCount]struct{ initial, growth, limit int }{
	Unreachable:  {1, 1, 1},
	Declined:     {5, 1, 5},
	GatewayError: {3, 4, 200},
	RouteError:   {5, 8, 1000},
	HandlerError: {5, 8, 1000},
}

// The thresholds start over after so many successes in a row, or so long without a failure.
const (
	resetSuccesses = 50
	resetTime      = time.Minute
)

// The policies only say when to eject. The time of a probe depends on the task; see ejection.
var noEjectionTime = balance.ConstantEjectionTime(0)

func noJitter() uint64 { return 0 }

// Target is the failure accrual of something that tasks call. It is healthy or ejected.
type Target struct {
	healthChecks bool
	patience     time.Duration
	ejection     *ejection // nil while the target is healthy
	epoch        int       // counts ejections and revivals

	raised      [outcomeCount]int // thresholds, or 0
	successRate balance.FailurePolicy
	successes   int // in a row
	lastFailure time.Duration
	run         *failureRun // nil after a success
}

// failureRun has the failures since the last success.
type failureRun struct {
	policies [outcomeCount]balance.FailurePolicy
	tasks    map[string]bool
	kinds    map[QueueKind]bool
	slowest  time.Duration
	// since is when the first one ended. failed also has the retries that the policies leave out, up to the initial threshold.
	since  time.Duration
	failed map[string]bool
}

// reaches takes a failure, and reports whether so many different tasks have failed.
func (r *failureRun) reaches(initial int, c Candidate) bool {
	if len(r.failed) < initial {
		r.failed[c.ID] = true
	}
	return len(r.failed) >= initial
}

// NewTarget returns a healthy one. With health checks, an ejection allows no probe until SetHealth says so.
//
// A raised threshold must not hide an outage, so the initial one applies again once nothing has succeeded for the time of patience.
func NewTarget(healthChecks bool, patience time.Duration) *Target {
	return &Target{
		healthChecks: healthChecks,
		patience:     patience,
		successRate:  balance.SuccessRateWithin(0.8, 30*time.Second, 5, noEjectionTime)(noJitter),
	}
}

// Healthy reports whether it is not ejected.
func (t *Target) Healthy() bool { return t.ejection == nil }

// Epoch changes whenever Healthy does.
func (t *Target) Epoch() int { return t.epoch }

// SetHealth takes the result of a health check. It matters only to an ejected target.
func (t *Target) SetHealth(h Health) {
	if t.ejection != nil {
		t.ejection.health = h
	}
}

// StartProbe reports whether a task is to probe an ejected target, and counts it if so.
func (t *Target) StartProbe(now time.Duration, o Offer) bool {
	return t.ejection != nil && t.ejection.startProbe(now, o)
}

// HalfOpen reports whether tasks should rather go to an ejected target than wait.
func (t *Target) HalfOpen(now time.Duration) bool {
	return t.ejection != nil && t.ejection.halfOpen(now)
}

// MayBeTasks reports whether it is ejected, and bad tasks are a likely reason.
func (t *Target) MayBeTasks() bool { return t.ejection != nil && t.ejection.mayBeTasks() }

// LastProbe returns when an ejected target was last probed, and whether nothing has failed since.
func (t *Target) LastProbe() (at time.Duration, pending bool) {
	return t.ejection.lastProbe, t.ejection.pending
}

// Done takes the outcome of a request, and reports whether that has ejected or revived the target.
func (t *Target) Done(now time.Duration, p Permit, c Candidate, o Outcome, othersHealthy bool) bool {
	switch {
	case p.Epoch != t.epoch:
		// An application that shuts down still finishes its old requests.
		return false
	case o == Succeeded:
		t.success(now)
	case t.ejection != nil:
		t.ejection.noteFailure(now, p, o)
	case o != Inconclusive:
		t.failure(now, now-p.Start, c, o, othersHealthy)
	}
	return p.Epoch != t.epoch
}

func (t *Target) threshold(o Outcome) int { return max(t.raised[o], thresholds[o].initial) }

func (t *Target) success(now time.Duration) {
	if e := t.ejection; e != nil {
		limits := thresholds[e.cause]
		t.raised[e.cause] = min(t.threshold(e.cause)*limits.growth, limits.limit)
		t.lastFailure = e.lastFailure
		t.ejection = nil
		t.epoch++
		t.successRate.Revived(now)
	}
	t.run = nil
	t.successes++
	t.successRate.Success(now)
}

// failure counts a failure of a healthy target, and may eject it.
func (t *Target) failure(now, took time.Duration, c Candidate, o Outcome, othersHealthy bool) {
	if o == Declined && !othersHealthy {
		return
	}
	if t.successes >= resetSuccesses || now-t.lastFailure >= resetTime {
		clear(t.raised[:])
	}
	t.successes = 0
	t.lastFailure = now
	if t.run == nil {
		t.run = &failureRun{tasks: map[string]bool{}, kinds: map[QueueKind]bool{}, since: now, failed: map[string]bool{}}
	}
	run := t.run
	raised := t.raised[o] > thresholds[o].initial
	if raised && run.reaches(thresholds[o].initial, c) && now-run.since >= t.patience {
		t.eject(now, o)
		return
	}
	// Once the target has recovered, a task that fails again is probably bad. That is not assumed when it would die of a 502.
	failsAgain := c.Retry && raised && !(c.LastAttempt && o == GatewayError)
	if failsAgain || (run.tasks[c.ID] && o != Unreachable) {
		return
	}
	run.tasks[c.ID] = true
	run.kinds[c.Kind] = true
	run.slowest = max(run.slowest, took)
	if run.policies[o] == nil {
		run.policies[o] = balance.ConsecutiveFailures(t.threshold(o), noEjectionTime)(noJitter)
	}
	_, eject := run.policies[o].Failure(now)
	// A target that fails only often is still better than none.
	if othersHealthy && !c.Retry {
		_, often := t.successRate.Failure(now)
		eject = eject || (often && len(run.tasks) > 1)
	}
	if eject {
		t.eject(now, o)
	}
}

func (t *Target) eject(now time.Duration, cause Outcome) {
	t.ejection = newEjection(now, cause, t.run, t.healthChecks)
	t.epoch++
}
