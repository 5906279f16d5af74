package pace

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/switchyard-dev/switchyard/balance"
	"github.com/switchyard-dev/switchyard/retry"
)

// Group is what all kinds of calls of one client share.
type Group struct {
	// Budget slows retries down while it is empty, but never ends them. nil means no limit.
	Budget *retry.Budget
	// Observe, if not nil, returns the observer for a kind of call.
	Observe func(name string) retry.Observer
}

// Retrier returns the retrier for a kind of call. throttle is the longest pause that an empty
// budget causes; see retry.Policy.Throttle.
func (g Group) Retrier(name string, rule retry.Rule, throttle time.Duration) *retry.Retrier {
	var observer retry.Observer
	if g.Observe != nil {
		observer = g.Observe(name)
	}
	policy := retry.DefaultPolicy()
	policy.Retry = rule
	policy.Throttle = max(throttle, 1)
	policy.MaxRequeues = 0
	policy.MaxConnects = 0
	r, err := retry.NewRetrier(policy, cmp.Or(g.Budget, retry.InfiniteBudget()), observer, rand.Float64)
	if err != nil {
		panic(err) // Every policy of this form is valid.
	}
	return r
}

// Doubling returns a retrier whose pauses double from first to longest, without end. While the budget
// is empty it skips the short ones, so calls still notice the end of an outage within longest.
func (g Group) Doubling(name string, first, longest time.Duration) *retry.Retrier {
	return g.Retrier(name, retry.Every(retry.Exponential(first, 2, longest)), longest)
}

// Call runs a retry.Call on the system clock, for a loop that decides by itself which errors are safe
// to retry. It starts at the first failure, so a call that succeeds at once reads no clock, allocates
// nothing, and is unknown to the budget and the observer. It is not safe for concurrent use.
type Call struct {
	// Retrier must be set before the call starts.
	Retrier *retry.Retrier

	call  retry.Call
	start time.Duration

	started, begun, paused, ended bool
}

// Start starts the call before its first attempt, so that it counts even if that one succeeds.
func (c *Call) Start() { c.start, c.started = balance.SystemClock(), true }

// Again records an attempt that failed with err, and waits until the next one is due. It returns
// false if ctx ends first, or if the retrier allows no further attempt.
func (c *Call) Again(ctx context.Context, err error) bool {
	if pause, ok := c.Pause(ctx, err); !ok || !Sleep(ctx, pause) {
		return false
	}
	c.Resume()
	return true
}

// Pause is like Again, but returns the pause to a caller that waits for news at the same time. A pause
// that would outlast ctx is retry.Unlimited, because news may still arrive in time.
func (c *Call) Pause(ctx context.Context, err error) (pause time.Duration, ok bool) {
	deadline, _ := ctx.Deadline()
	d := c.Done(retry.Outcome{Class: retry.Retryable, Err: err}, deadline)
	if d.Why == retry.NoTime {
		return retry.Unlimited, true
	}
	return d.Wait, d.Again()
}

// Done records an attempt and returns the retrier's decision. deadline is that of the whole call, or zero.
func (c *Call) Done(o retry.Outcome, deadline time.Time) retry.Decision {
	if !c.started {
		c.Start()
	}
	now := balance.SystemClock()
	if !c.begun {
		end := retry.NoDeadline
		if !deadline.IsZero() {
			end = now + min(time.Until(deadline), retry.Unlimited/2) // The sum must not overflow.
		}
		c.call, c.begun = c.Retrier.Begin(c.start, end), true
	}
	c.paused = true
	return c.call.Done(now, o)
}

// Resume starts the next attempt after Pause or Done.
func (c *Call) Resume() {
	c.call.Attempt(balance.SystemClock())
	c.paused = false
}

// End ends the call with its result. Only the first end counts.
func (c *Call) End(err error) {
	class := retry.Failed
	if err == nil {
		class = retry.Success
	} else if errors.Is(err, context.Canceled) {
		class = retry.Ignored
	}
	c.EndAs(class, err)
}

// EndAs is like End, for a caller that classifies the result itself.
func (c *Call) EndAs(class retry.Class, err error) {
	if c.started && !c.ended {
		if !c.paused {
			c.Done(retry.Outcome{Class: class, Err: err}, time.Time{})
		}
		c.call.End(balance.SystemClock(), class)
	}
	c.ended = true
}

// Ended reports whether the call has ended.
func (c *Call) Ended() bool { return c.ended }
