package retry

import (
	"errors"
	"math"
	"time"

	"github.com/switchyard-dev/switchyard/internal/base/advice"
)

// Retrier applies one policy to many logical requests. It is safe for
// concurrent use.
type Retrier struct {
	policy   Policy
	rule     Rule
	budget   *Budget
	observer Observer
	draw     func() float64
}

// NewRetrier creates a Retrier. budget is shared by all clients of the same
// servers; nil means EmptyBudget. observer can be nil. draw returns uniform
// random numbers in [0, 1) for jitter, and must be safe for concurrent use.
func NewRetrier(p Policy, budget *Budget, observer Observer, draw func() float64) (*Retrier, error) {
	if err := p.Check(); err != nil {
		return nil, err
	}
	if draw == nil {
		return nil, errors.New("retry: no source of random numbers")
	}
	for _, text := range p.Warnings() {
		advice.Give(text, "")
	}
	if budget == nil {
		budget = EmptyBudget()
	}
	if observer == nil {
		observer = NoObserver{}
	}
	return &Retrier{p, p.rule(), budget, observer, draw}, nil
}

// Policy returns the policy.
func (r *Retrier) Policy() Policy { return r.policy }

// Budget returns the budget.
func (r *Retrier) Budget() *Budget { return r.budget }

// Observer returns the observer, which is never nil.
func (r *Retrier) Observer() Observer { return r.observer }

// BeginHedge returns h.Begin(now), and reports this delay to the observer.
func (r *Retrier) BeginHedge(h *Hedger, now time.Duration) time.Duration {
	delay, seconds := h.Begin(now), math.Inf(1)
	if delay != NoHedge {
		seconds = delay.Seconds()
	}
	r.observer.Measure(MeasureHedgeDelay, seconds)
	return delay
}

// Call is a logical request. A single goroutine calls its methods: Begin, then
// Attempt and Done for each attempt, then End.
type Call struct {
	r        *Retrier
	start    time.Duration
	deadline time.Duration // 0: none
	attempt  time.Duration // start of the current attempt

	requeueLimit int // -1: not known yet
	tries        Tries
	err          error // of the last attempt
	requeueWait  Schedule
	rule         Rule
	connectWait  Schedule
	shortfall    float64 // the share of a success that is missing
}

// Tries counts the attempts of a logical request after the first one.
type Tries struct{ Requeues, Retries, Connects int }

// Total returns the number of attempts after the first one.
func (t Tries) Total() int { return t.Requeues + t.Retries + t.Connects }

// NoDeadline is the deadline of a caller without one.
const NoDeadline time.Duration = 0

// Begin starts a logical request at now. deadline is the caller's deadline on
// the same clock, or NoDeadline.
func (r *Retrier) Begin(now, deadline time.Duration) Call {
	if deadline != NoDeadline {
		r.observer.Measure(MeasureTimeLeft, max(deadline-now, 0).Seconds())
		if r.policy.Total > 0 && deadline-now < r.policy.Total {
			r.observer.Count(CountShortDeadlines)
		}
	}
	if total := r.policy.Total; total > 0 && (deadline == NoDeadline || now+total < deadline) {
		deadline = now + total
	}
	if r.policy.Earn == EarnAlways {
		r.budget.Deposit(now)
	}
	return Call{
		r: r, start: now, deadline: deadline, attempt: now, requeueLimit: -1,
		requeueWait: r.policy.RequeueWait, rule: r.rule, connectWait: r.policy.ConnectWait,
	}
}

// ErrDropped means that a request was not sent because of an Admission.
var ErrDropped = errors.New("not sent: the servers reject most requests; retry later")

// Admit reports whether a, which can be nil, lets the request be sent. If not,
// end the request as NotRetryable.
func (c *Call) Admit(a *Admission, now time.Duration) bool {
	if a == nil {
		return true
	}
	c.r.observer.Measure(MeasureAccepted, a.Accepted())
	if a.Admit(now, c.r.draw()) {
		return true
	}
	c.err = ErrDropped
	c.r.observer.Count(CountDropped)
	return false
}

// Deadline returns the latest end of the logical request, or NoDeadline.
func (c *Call) Deadline() time.Duration { return c.deadline }

// Number returns the number of the current attempt, starting at 0.
func (c *Call) Number() int { return c.tries.Total() }

// Tries returns the attempts that the request has needed so far.
func (c *Call) Tries() Tries { return c.tries }

// Attempt starts an attempt and returns its deadline, or NoDeadline. own
// reports whether this is the PerAttempt timeout of the policy and not the end
// of the whole request.
func (c *Call) Attempt(now time.Duration) (deadline time.Duration, own bool) {
	c.attempt = now
	if p := c.r.policy.PerAttempt; p > 0 && (c.deadline == NoDeadline || now+p < c.deadline) {
		return now + p, true
	}
	return c.deadline, false
}

// Why is the reason for which a request is retried or not.
type Why uint8

const (
	// Final means that the request succeeded or must not be retried.
	Final Why = iota
	// Requeue, Retry and Reconnect mean that the request is sent again after a
	// Requeueable, a Retryable or an Unconnected outcome.
	Requeue
	Retry
	Reconnect
	// RequestLimit means that the request has reached its maximum number of
	// attempts.
	RequestLimit
	// BudgetExhausted means that the budget is empty or the schedule has ended.
	BudgetExhausted
	// NoTime means that the deadline would pass before the next attempt.
	NoTime
)

// Decision determines what to do after an attempt.
type Decision struct {
	Why Why
	// Wait is the pause before the next attempt.
	Wait time.Duration
	// NotRetryable means that retries were prevented in order to protect the
	// servers. Pass this on to the caller, so that it does not retry instead.
	NotRetryable bool
}

// Again reports whether the request should be sent again.
func (d Decision) Again() bool { return d.Why >= Requeue && d.Why <= Reconnect }

// Outcome is how an attempt ended.
type Outcome struct {
	// Class says whether another attempt is safe.
	Class Class
	// Err is the error, if any, for the Rule of the policy.
	Err error
	// Wait is the pause that the server asked for, or 0.
	Wait time.Duration
}

// Done ends an attempt and decides what to do next.
func (c *Call) Done(now time.Duration, o Outcome) Decision {
	c.err = o.Err
	c.r.observer.Attempt(o.Class, o.Err, now-c.attempt)
	if o.Class == NotRetryable {
		c.r.observer.Count(CountNotRetryable)
		return Decision{Why: Final, NotRetryable: true}
	}
	d := c.decide(now, o)
	switch d.Why {
	case Requeue:
		c.tries.Requeues++
		c.r.observer.Count(CountRequeues)
	case Retry:
		c.tries.Retries++
		c.r.observer.Count(CountRetries)
	case Reconnect:
		c.tries.Connects++
		c.r.observer.Count(CountConnects)
	case RequestLimit:
		c.r.observer.Count(CountRequestLimit)
	case BudgetExhausted:
		c.r.observer.Count(CountBudgetExhausted)
	case NoTime:
		c.r.observer.Count(CountNoTime)
	}
	return d
}

func (c *Call) decide(now time.Duration, o Outcome) Decision {
	p := &c.r.policy
	switch o.Class {
	case Unconnected:
		if c.tries.Connects >= p.MaxConnects {
			return Decision{Why: RequestLimit}
		}
		return c.next(now, Reconnect, &c.connectWait, o.Wait)
	case Requeueable:
		// Without requeues, what is safe to send again is at least retryable.
		if p.MaxRequeues > 0 {
			if c.requeueLimit < 0 {
				c.requeueLimit = p.share(c.r.budget.Balance(now))
			}
			if c.tries.Requeues >= c.requeueLimit {
				return Decision{Why: RequestLimit, NotRetryable: true}
			}
			return c.next(now, Requeue, &c.requeueWait, o.Wait)
		}
	case Retryable:
	default:
		return Decision{Why: Final}
	}
	wait, rest, why := ask(c.rule, o.Err, c.r.draw)
	if why != Retry {
		return Decision{Why: why, NotRetryable: why == BudgetExhausted}
	}
	c.rule = rest
	return c.pay(now, Retry, max(wait, o.Wait, 0))
}

// next takes the wait from a schedule and pays.
func (c *Call) next(now time.Duration, why Why, schedule *Schedule, atLeast time.Duration) Decision {
	wait := max(atLeast, 0)
	if *schedule != nil {
		w, rest, ok := (*schedule).Next(c.r.draw)
		if !ok {
			return Decision{Why: BudgetExhausted, NotRetryable: why != Reconnect}
		}
		wait, *schedule = max(wait, w), rest
	}
	return c.pay(now, why, wait)
}

// pay checks another attempt against the deadline and the budget.
func (c *Call) pay(now time.Duration, why Why, wait time.Duration) Decision {
	left := Unlimited
	if c.deadline != NoDeadline {
		// A caller that cannot wait that long gets the failure now, and nothing is paid.
		if left = c.deadline - now; wait >= left {
			return Decision{Why: NoTime}
		}
	}
	if why == Reconnect || c.r.budget.Withdraw(now) {
		return Decision{Why: why, Wait: wait}
	}
	throttle := c.r.policy.Throttle
	if why != Retry || throttle == 0 {
		return Decision{Why: BudgetExhausted, NotRetryable: true}
	}
	c.r.observer.Count(CountThrottled)
	return Decision{Why: Retry, Wait: max(wait, min(throttle-uniform(throttle/2, c.r.draw), left/2))}
}

// Partial records that only a share of the request succeeded, from 0 to 1: for example 0.9 for
// a search that reached nine of ten shards. Call it before End. The request remains a Success and is
// not retried, but the observer learns the fraction, and with EarnOnSuccess the budget earns only
// this share. Values out of range are clamped, and NaN counts as 1.
func (c *Call) Partial(fraction float64) {
	c.shortfall = 0
	if fraction < 1 {
		c.shortfall = 1 - max(fraction, 0)
	}
}

// End ends the logical request with the outcome of the attempt that counts.
func (c *Call) End(now time.Duration, class Class) {
	if class == Success && c.r.policy.Earn == EarnOnSuccess {
		c.r.budget.earn(now, 1-c.shortfall)
	}
	if class == Success && c.shortfall > 0 {
		c.r.observer.Partial(1 - c.shortfall)
	}
	c.r.observer.Logical(class, c.err, now-c.start, c.tries)
}
