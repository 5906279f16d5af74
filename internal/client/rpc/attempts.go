package rpc

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/client/errclass"
	"github.com/switchyard-dev/switchyard/retry"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// throttle is the longest pause that an empty budget causes. It is short compared with a lease.
const throttle = time.Second

// backoffRule is the client's retry.Rule. It has no limit, because calls outlast a failover.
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
	made := pace.Group{Budget: c.Budget, Observe: c.Observe}.Retrier(op, backoffRule{backoff: c.Backoff}, throttle)
	r, _ := c.retriers.LoadOrStore(op, made)
	return r.(*retry.Retrier)
}

// Attempts takes one call of the client through package retry. The caller decides which errors
// are safe to retry; retry.Call decides when, and tells the budget and the observer. Without
// these two, it starts only at the first failure, so a call that succeeds does not even read the clock.
type Attempts struct {
	client *Client
	op     string
	call   pace.Call
	urgent bool
	// failures counts the tries that have failed, and skipped those that the Pacer has left out.
	failures, skipped int
}

// Attempts begins a call.
func (c *Client) Attempts(op string) Attempts {
	a := Attempts{client: c, op: op}
	if c.Budget != nil || c.Observe != nil {
		a.call.Retrier = c.retrier(op)
		a.call.Start()
	}
	return a
}

// UrgentAttempts begins a call that the Pacer never holds up: a lease depends on it, or it takes load off the server.
func (c *Client) UrgentAttempts(op string) Attempts {
	a := c.Attempts(op)
	a.urgent = true
	return a
}

// Again records an attempt that failed with err, and waits until the next one is due. It returns
// false if ctx ends, or is bound to end, before then.
func (a *Attempts) Again(ctx context.Context, err error) bool {
	deadline, _ := ctx.Deadline()
	return a.AgainBefore(ctx, deadline, err)
}

// AgainBefore is like Again, for a call with a deadline of its own. The zero time means none.
func (a *Attempts) AgainBefore(ctx context.Context, deadline time.Time, err error) bool {
	outcome := retry.Outcome{Class: retry.Retryable, Err: err}
	if errclass.RefusedForNow(err) {
		outcome.Class = retry.Requeueable
	}
	a.failures++
	if a.skipped > 0 {
		outcome.Wait = a.pause(err)
	}
	paced := a.client.Pacer != nil && !a.urgent && a.client.Pacer.failed(err, a.failures)
	a.call.Retrier = a.client.retrier(a.op)
	d := a.call.Done(outcome, deadline)
	if d.Again() && pace.Sleep(ctx, d.Wait) && (!paced || a.awaitBudget(ctx, deadline, err)) {
		a.call.Resume()
		return true
	}
	if errors.Is(ctx.Err(), context.Canceled) {
		outcome.Class = retry.Ignored
	}
	a.call.EndAs(outcome.Class, err)
	return false
}

// pause returns how long the call would wait now if it had made the tries that it has skipped.
func (a *Attempts) pause(err error) time.Duration {
	d, _, _ := backoffRule{a.client.Backoff, a.failures + a.skipped - 1}.Next(err, rand.Float64)
	return d
}

// awaitBudget skips retries until the Pacer allows one, or the last is due. It returns false if ctx ends first.
func (a *Attempts) awaitBudget(ctx context.Context, deadline time.Time, err error) bool {
	for !a.client.Pacer.allows() {
		a.skipped++
		pause := max(a.pause(err), time.Millisecond)
		if !deadline.IsZero() && time.Until(deadline) < pause+lastTryTime {
			a.skipped--
			return true
		}
		a.call.Retrier.Observer().Count(retry.CountThrottled)
		if !pace.Sleep(ctx, pause) {
			return false
		}
	}
	return true
}

// End records the last attempt, unless the call has ended already.
func (a *Attempts) End(err error) {
	if err == nil && a.client.Pacer != nil && !a.call.Ended() {
		a.client.Pacer.succeeded()
	}
	if status.Code(err) == codes.Canceled {
		a.call.EndAs(retry.Ignored, err)
	} else {
		a.call.End(err)
	}
}

// Polled records a poll, and waits if it has failed or was cut short: a server that does not let
// polls wait is probably stopping. It returns false if ctx ends first.
func (a *Attempts) Polled(ctx context.Context, err error, cutShort bool) bool {
	if err != nil || cutShort {
		return a.AgainBefore(ctx, time.Time{}, err)
	}
	a.End(nil)
	return true
}

// NextPoll starts a new call, unless the poll is the retry of one that failed.
func (a *Attempts) NextPoll() {
	if a.call.Ended() {
		urgent := a.urgent
		*a = a.client.Attempts(a.op)
		a.urgent = urgent
	}
}

const (
	// FullDiskTries is how often an add is tried while the disks are full. Another member with space may take
	// over within a second. Anything else takes minutes, or somebody who makes room, so the caller has to know.
	FullDiskTries = 7
	// outageLogEvery is how often an outage is logged.
	outageLogEvery = 10 * time.Second
)

// Repeats returns whether a call whose given try, counted from 1, ended with err is made again. An outage
// can last, so the log says at once what calls wait for.
func (c *Client) Repeats(err error, try int) bool {
	if !errclass.Transient(err) || (try >= FullDiskTries && errclass.FullDisk(err)) {
		return false
	}
	if errclass.Outage(err) {
		if c.FailOnOutage {
			return false
		}
		now := time.Now().UnixNano()
		if last := c.outageLogged.Load(); now-last > int64(outageLogEvery) && c.outageLogged.CompareAndSwap(last, now) {
			c.Logger.Warn("the servers are rejecting writes; retrying calls until their contexts end", "err", err)
		}
	}
	return true
}
