package push

import (
	"time"

	"github.com/switchyard-dev/switchyard/balance"
)

// thresholds has how many different tasks must fail in a row to eject a URL. A successful probe may mean that only those tasks were
// bad, so it multiplies the threshold by growth. A queue with many bad tasks thus soon stops ejecting its URL.
var thresholds = [outcomeCount]struct{ initial, growth, limit int }{
	unreachable:  {1, 1, 1},
	declined:     {5, 1, 5},
	gatewayError: {3, 4, 200},
	routeError:   {5, 8, 1000},
	handlerError: {5, 8, 1000},
}

// The thresholds start over after so many successes in a row, or so long without a failure.
const (
	resetSuccesses = 50
	resetTime      = time.Minute
)

// The policies only say when to eject. The time of a probe depends on the task; see ejection.
var noEjectionTime = balance.ConstantEjectionTime(0)

func noJitter() uint64 { return 0 }

// urlState is the failure accrual of one URL.
type urlState struct {
	healthChecks bool
	open         int       // requests
	ejection     *ejection // nil while the URL is healthy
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
	kinds    map[queueKind]bool
	slowest  time.Duration
}

func newURLState(healthChecks bool) *urlState {
	return &urlState{
		healthChecks: healthChecks,
		successRate:  balance.SuccessRateWithin(0.8, 30*time.Second, 5, noEjectionTime)(noJitter),
	}
}

func (u *urlState) threshold(o outcome) int { return max(u.raised[o], thresholds[o].initial) }

func (u *urlState) success(now time.Duration) {
	if e := u.ejection; e != nil {
		t := thresholds[e.cause]
		u.raised[e.cause] = min(u.threshold(e.cause)*t.growth, t.limit)
		u.lastFailure = e.lastFailure
		u.ejection = nil
		u.epoch++
		u.successRate.Revived(now)
	}
	u.run = nil
	u.successes++
	u.successRate.Success(now)
}

// failure counts a failure of a healthy URL, and may eject it.
func (u *urlState) failure(now, took time.Duration, c candidate, o outcome, othersHealthy bool) {
	if o == declined && !othersHealthy {
		return
	}
	if u.successes >= resetSuccesses || now-u.lastFailure >= resetTime {
		clear(u.raised[:])
	}
	u.successes = 0
	u.lastFailure = now
	if u.run == nil {
		u.run = &failureRun{tasks: map[string]bool{}, kinds: map[queueKind]bool{}}
	}
	run := u.run
	// Once the URL has recovered, a task that fails again is probably bad. That is not assumed when it would die of a 502.
	failsAgain := c.retry && u.raised[o] > thresholds[o].initial && !(c.lastAttempt && o == gatewayError)
	if failsAgain || (run.tasks[c.id] && o != unreachable) {
		return
	}
	run.tasks[c.id] = true
	run.kinds[c.kind] = true
	run.slowest = max(run.slowest, took)
	if run.policies[o] == nil {
		run.policies[o] = balance.ConsecutiveFailures(u.threshold(o), noEjectionTime)(noJitter)
	}
	_, eject := run.policies[o].Failure(now)
	// A URL that fails only often is still better than none.
	if othersHealthy && !c.retry {
		_, often := u.successRate.Failure(now)
		eject = eject || (often && len(run.tasks) > 1)
	}
	if eject {
		u.ejection = newEjection(now, o, run, u.healthChecks)
		u.epoch++
	}
}
