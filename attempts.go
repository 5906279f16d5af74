package switchyard

import (
	"context"
	"errors"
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

// opAdd names all kinds of adds in errors and for observers.
const opAdd = "add to queue"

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
	made := pace.Group{Budget: c.opts.budget, Observe: c.opts.observe}.Retrier(op, backoffRule{backoff: c.opts.backoff}, throttle)
	r, _ := c.retriers.LoadOrStore(op, made)
	return r.(*retry.Retrier)
}

// attempts takes one call of the client through package retry. The caller decides which errors
// are safe to retry; retry.Call decides when, and tells the budget and the observer. Without
// these two, it starts only at the first failure, so a call that succeeds does not even read the clock.
type attempts struct {
	client *Client
	op     string
	call   pace.Call
}

func (c *Client) attempts(op string) attempts {
	a := attempts{client: c, op: op}
	if c.opts.countsCalls() {
		a.call.Retrier = c.retrier(op)
		a.call.Start()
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
	if errclass.RefusedForNow(err) {
		outcome.Class = retry.Requeueable
	}
	a.call.Retrier = a.client.retrier(a.op)
	if d := a.call.Done(outcome, deadline); d.Again() && pace.Sleep(ctx, d.Wait) {
		a.call.Resume()
		return true
	}
	if errors.Is(ctx.Err(), context.Canceled) {
		outcome.Class = retry.Ignored
	}
	a.call.EndAs(outcome.Class, err)
	return false
}

// end records the last attempt, unless the call has ended already.
func (a *attempts) end(err error) {
	if status.Code(err) == codes.Canceled {
		a.call.EndAs(retry.Ignored, err)
	} else {
		a.call.End(err)
	}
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
	if a.call.Ended() {
		*a = a.client.attempts(a.op)
	}
}

const (
	// fullDiskTries is how often an add is tried while the disks are full. Another member with space may take
	// over within a second. Anything else takes minutes, or somebody who makes room, so the caller has to know.
	fullDiskTries = 7
	// outageLogEvery is how often an outage is logged.
	outageLogEvery = 10 * time.Second
)

// repeats returns whether a call whose given try, counted from 1, ended with err is made again. An outage
// can last, so the log says at once what calls wait for.
func (c *Client) repeats(err error, try int) bool {
	if !errclass.Transient(err) || (try >= fullDiskTries && errclass.FullDisk(err)) {
		return false
	}
	if errclass.Outage(err) {
		if c.opts.failOnOutage {
			return false
		}
		now := time.Now().UnixNano()
		if last := c.outageLogged.Load(); now-last > int64(outageLogEvery) && c.outageLogged.CompareAndSwap(last, now) {
			c.opts.logger.Warn("the servers are rejecting writes; retrying calls until their contexts end", "err", err)
		}
	}
	return true
}
