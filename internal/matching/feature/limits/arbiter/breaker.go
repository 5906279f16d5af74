package arbiter

import (
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/net/circuit"
)

// rampTime is for how long after a stop the number of running tasks is limited. That begins at two, doubles each second, and grows
// with each success.
const rampTime = 10 * time.Second

// patience is less than the default backoff takes to use up three attempts; see circuit.NewTarget.
const patience = 2 * time.Second

// breaker applies package circuit to a limit. Its methods may be called on nil, which stops nothing.
type breaker struct {
	target *circuit.Target
	// base makes its epochs differ from those of an earlier breaker.
	base int64
	// sparesUntil is how long tasks with attempts to spare are taken to wait.
	sparesUntil int64
	stoppedAt   int64
	// rampFrom is when tasks began to pass again, or 0, and successes counts those since.
	rampFrom  int64
	successes int
	// See v1.AskLimitResponse. failed says that the current run has a failure.
	run, firstRun, recoveredRun int64
	failed                      bool
}

func newBreaker(now int64) *breaker {
	return &breaker{target: circuit.NewTarget(false, patience), base: now, run: now, firstRun: now}
}

func (b *breaker) epoch() int64 {
	if b == nil {
		return 0
	}
	return b.base + int64(b.target.Epoch())
}

func (b *breaker) stopped() bool { return b != nil && !b.target.Healthy() }

// probing reports whether only probes may start.
func (b *breaker) probing(now int64) bool {
	return b.stopped() && !b.target.HalfOpen(time.Duration(now))
}

func (b *breaker) recovering(now int64) bool {
	return b != nil && b.rampFrom != 0 && now-b.rampFrom < int64(rampTime)
}

// mostRunning returns how many requests may run.
func (b *breaker) mostRunning(now int64) int {
	switch {
	case b == nil:
	case b.probing(now):
		b.rampFrom = 0
	case b.stopped() && b.rampFrom == 0:
		b.beginRamp(now) // A probe has been at work for longer than failures take.
	}
	if !b.recovering(now) {
		return unlimited
	}
	return 2<<((now-b.rampFrom)/int64(time.Second)) + b.successes
}

func (b *breaker) beginRamp(now int64) {
	b.rampFrom = now
	b.successes = 0
}

func candidateOf(now int64, queue string, c *v1.LimitCandidate) circuit.Candidate {
	return circuit.Candidate{
		ID: string(c.GetId()), Kind: circuit.QueueKind{Queue: queue, Kind: string(c.GetKind())}, AddedAt: time.Duration(now - c.GetAge()),
		Retry: c.GetRetry(), LastAttempt: c.GetLastAttempt(),
	}
}

// notice takes a task that could be a probe. It may be nil.
func (b *breaker) notice(now int64, c *v1.LimitCandidate) {
	if c != nil && !c.GetLastAttempt() {
		b.sparesUntil = now + int64(circuit.LongestProbeInterval)
	}
}

func (b *breaker) startProbe(now int64, queue string, c *v1.LimitCandidate) bool {
	return b.target.StartProbe(time.Duration(now), circuit.Offer{Candidate: candidateOf(now, queue, c), Spares: now < b.sparesUntil, Newest: c.GetNewest()})
}

// dropProbe takes a probe that has not started.
func (b *breaker) dropProbe(now, epoch int64) {
	b.report(now, "", []*v1.LimitOutcome{{Epoch: epoch, Probe: true}})
}

func (b *breaker) report(now int64, queue string, outcomes []*v1.LimitOutcome) {
	for _, o := range outcomes {
		if b != nil && o.GetEpoch() == b.epoch() {
			b.done(now, queue, o)
		}
	}
}

func (b *breaker) done(now int64, queue string, o *v1.LimitOutcome) {
	permit := circuit.Permit{Epoch: b.target.Epoch(), Start: time.Duration(now - o.GetTook()), Probe: o.GetProbe()}
	record := func(outcome circuit.Outcome) bool {
		return b.target.Done(time.Duration(now), permit, candidateOf(now, queue, o.GetFailed()), outcome, false)
	}
	switch {
	case o.GetSuccesses() > 0:
		for range o.GetSuccesses() {
			if record(circuit.Succeeded) {
				b.recover(now)
			}
		}
		b.successes += int(o.GetSuccesses())
		b.endRun()
	case o.GetFailed() != nil:
		b.failed = true
		if record(circuit.HandlerError) {
			b.stoppedAt = now
			b.rampFrom = 0
		}
	default:
		record(circuit.Inconclusive)
	}
}

func (b *breaker) recover(now int64) {
	b.recoveredRun = b.run
	if b.rampFrom == 0 {
		b.beginRamp(now)
	}
}

func (b *breaker) endRun() {
	if b.failed {
		b.failed = false
		b.run++
	}
}

// reset ends a stop as a successful probe would, and reports whether there was one.
func (b *breaker) reset(now int64) bool {
	if !b.stopped() {
		return false
	}
	b.base = b.epoch() + 1
	b.target = circuit.NewTarget(false, patience)
	b.recover(now)
	b.endRun()
	return true
}

func (b *breaker) describe(now int64, answer *v1.AskLimitResponse) {
	if b == nil {
		return
	}
	answer.Epoch = b.epoch()
	answer.Probing = b.probing(now)
	answer.Recovering = b.recovering(now)
	answer.Run = b.run
	answer.FirstRun = b.firstRun
	answer.RecoveredRun = b.recoveredRun
}

func (b *breaker) state(now int64) v1.BreakerState {
	switch {
	case b == nil:
		return v1.BreakerState_BREAKER_STATE_UNSPECIFIED
	case b.probing(now):
		return v1.BreakerState_BREAKER_STATE_STOPPED
	case b.stopped() || b.recovering(now):
		return v1.BreakerState_BREAKER_STATE_RECOVERING
	}
	return v1.BreakerState_BREAKER_STATE_PASSING
}
