package switchyard

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/balance"
	"github.com/switchyard-dev/switchyard/retry"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// throttle is the longest pause that an empty budget causes. It is short compared with a lease.
const throttle = time.Second

// opAdd names all kinds of adds in errors and for observers.
const opAdd = "add to queue"

// backoffRule is the client's retry.Rule. It has no limit, because calls ride out a failover.
type backoffRule struct {
	backoff  retry.Backoff
	failures int
}

// Next stretches a pause that the server has named at random, so that refused callers do not all
// return together.
func (r backoffRule) Next(err error, draw func() float64) (time.Duration, retry.Rule, retry.Why) {
	r.failures++
	if d := reason.RetryAfter(err); d > 0 {
		return d + time.Duration(draw()*float64(d)), r, retry.Retry
	}
	return r.backoff.Delay(r.failures, draw()), r, retry.Retry
}

// retrier returns the retrier of an operation.
func (c *Client) retrier(op string) *retry.Retrier {
	if r, ok := c.retriers.Load(op); ok {
		return r.(*retry.Retrier)
	}
	var observer retry.Observer
	if c.opts.observe != nil {
		observer = c.opts.observe(op)
	}
	policy := retry.Policy{Retry: backoffRule{backoff: c.opts.backoff}, Throttle: throttle}
	made, err := retry.NewRetrier(policy, cmp.Or(c.opts.budget, retry.InfiniteBudget()), observer, rand.Float64)
	if err != nil {
		panic(err) // Nothing that it checks comes from the user.
	}
	r, _ := c.retriers.LoadOrStore(op, made)
	return r.(*retry.Retrier)
}

// attempts takes one call of the client through package retry. The caller decides which errors
// are safe to retry; retry.Call decides when, and tells the budget and the observer. Without
// these two, it starts only at the first failure, so a call that succeeds does not even read the clock.
type attempts struct {
	client *Client
	op     string
	start  time.Duration
	call   retry.Call

	begun, ended bool
}

func (c *Client) attempts(op string) attempts {
	a := attempts{client: c, op: op}
	if c.opts.countsCalls() {
		a.start = balance.SystemClock()
	}
	return a
}

// again records an attempt that failed with err, and waits until the next one is due. It returns
// false if ctx ends, or is bound to end, before then.
func (a *attempts) again(ctx context.Context, err error) bool {
	deadline, _ := ctx.Deadline()
	return a.againBefore(ctx, deadline, err)
}

// againBefore is like again, for a call with a deadline of its own. The zero time means none.
func (a *attempts) againBefore(ctx context.Context, deadline time.Time, err error) bool {
	outcome := retry.Outcome{Class: retry.Retryable, Err: err}
	if refusedForNow(err) {
		outcome.Class = retry.Requeueable
	}
	if d := a.done(outcome, deadline); d.Again() && pace.Sleep(ctx, d.Wait) {
		a.call.Attempt(balance.SystemClock())
		return true
	}
	if errors.Is(ctx.Err(), context.Canceled) {
		outcome.Class = retry.Ignored
	}
	a.finish(outcome.Class)
	return false
}

// end records the last attempt, unless the call has ended already.
func (a *attempts) end(err error) {
	if a.ended || !a.client.opts.countsCalls() {
		a.ended = true
		return
	}
	class := retry.Failed
	if err == nil {
		class = retry.Success
	} else if errors.Is(err, context.Canceled) || status.Code(err) == codes.Canceled {
		class = retry.Ignored
	}
	a.done(retry.Outcome{Class: class, Err: err}, time.Time{})
	a.finish(class)
}

// polled records a poll, and waits if it has failed or was cut short: a server that does not let
// polls wait is probably stopping. It returns false if ctx ends first.
func (a *attempts) polled(ctx context.Context, err error, cutShort bool) bool {
	if err != nil || cutShort {
		return a.againBefore(ctx, time.Time{}, err)
	}
	a.end(nil)
	return true
}

// nextPoll starts a new call, unless the poll is the retry of one that failed.
func (a *attempts) nextPoll() {
	if a.ended {
		*a = a.client.attempts(a.op)
	}
}

func (a *attempts) done(outcome retry.Outcome, deadline time.Time) retry.Decision {
	now := balance.SystemClock()
	if !a.begun {
		end := retry.NoDeadline
		if !deadline.IsZero() {
			end = now + min(time.Until(deadline), retry.Unlimited/2) // The sum must not overflow.
		}
		a.call, a.begun = a.client.retrier(a.op).Begin(a.start, end), true
	}
	return a.call.Done(now, outcome)
}

func (a *attempts) finish(class retry.Class) {
	a.call.End(balance.SystemClock(), class)
	a.ended = true
}
