package httpclient

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/switchyard-dev/switchyard/balance"
	"github.com/switchyard-dev/switchyard/retry"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// attempt is one attempt and its end.
type attempt struct {
	Result
	node   *balance.Node
	class  retry.Class
	wait   time.Duration
	upload *upload // may be nil
}

// outcome describes the attempt to package retry.
func (a *attempt) outcome() retry.Outcome {
	o := retry.Outcome{Class: a.class, Err: a.Err, Wait: a.wait}
	if a.Response != nil && a.class.Failure() {
		o.Err = StatusError(a.Response.StatusCode)
	}
	return o
}

func (t *Transport) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL == nil {
		closeBody(r)
		return nil, errors.New("httpclient: the request has no URL")
	}
	if t.config.Service != "" && r.URL.Host != t.config.Service {
		return t.base.RoundTrip(r)
	}
	m, err := t.method(r)
	if err != nil {
		closeBody(r)
		return nil, err
	}
	now := t.clock()
	deadline := retry.NoDeadline
	if d, ok := r.Context().Deadline(); ok {
		deadline = now + time.Until(d)
	}
	c := &call{t: t, m: m, request: r, source: newSource(r), idempotent: m.Idempotent(r), Call: m.retrier.Begin(now, deadline), observer: m.retrier.Observer()}
	defer c.source.close()
	if !c.Admit(t.admission, now) {
		c.End(now, retry.NotRetryable)
		return nil, &Error{retry.ErrDropped}
	}
	resp, err := c.run(now)
	if err != nil {
		return nil, err
	}
	resp.Request = r
	if body, ok := resp.Body.(*answer); ok && body.ReadCloser == http.NoBody {
		_ = body.Close()
		resp.Body = http.NoBody
	}
	return resp, nil
}

func closeBody(r *http.Request) {
	if r.Body != nil {
		_ = r.Body.Close()
	}
}

// call is one logical request.
type call struct {
	retry.Call
	t          *Transport
	m          *method
	request    *http.Request
	source     *source
	idempotent bool
	observer   retry.Observer
	avoid      []*balance.Node
	beside     bool // an attempt that can run beside another; see detached

	owed, owedSince time.Duration // the longest pause that a server has asked for; see pauseAfter
}

// detached returns the call for attempts that can outlast it. The caller may
// change the request as soon as it has the response of another attempt.
func (c *call) detached() *call {
	d := *c
	d.request = c.request.Clone(c.request.Context())
	d.beside = true
	return &d
}

func (c *call) run(now time.Duration) (*http.Response, error) {
	for {
		deadline, own := c.Attempt(now)
		var limit time.Duration
		if deadline != retry.NoDeadline {
			limit = max(deadline-now, 1)
		}
		a := c.send(limit, own, now)
		now = c.t.clock()
		if a.class > retry.NotRetryable && !c.source.again() {
			a.class = retry.Failed // the body is gone
		}
		if a.class > retry.NotRetryable && a.node != nil {
			c.avoid = append(c.avoid, a.node)
			a.wait = c.pauseAfter(a, now)
		}
		if a.wait > maxRetryAfter && a.class > retry.NotRetryable {
			a.class = retry.Failed
		}
		if a.class == retry.Success && a.Response != nil {
			c.endWithBody(a.Response)
			return finish(a, retry.Decision{})
		}
		d := c.Done(now, a.outcome())
		if !d.Again() || !c.source.reclaim() {
			c.End(now, a.class)
			return finish(a, d)
		}
		discard(a.Response)
		if ctx := c.request.Context(); !pace.Sleep(ctx, d.Wait) {
			err := ctx.Err()
			class := retry.Failed
			if errors.Is(err, context.Canceled) {
				class = retry.Ignored
			}
			c.End(c.t.clock(), class)
			return nil, err
		}
		now = c.t.clock()
	}
}

// endWithBody ends a call that has succeeded so far once its body has ended, which can still fail.
func (c *call) endWithBody(r *http.Response) {
	if c.m.Fraction != nil {
		c.Partial(c.m.Fraction(r))
	}
	if body, ok := r.Body.(*answer); ok && !body.ended.Load() {
		body.call = c
	} else {
		c.conclude(retry.Success, nil)
	}
}

// conclude ends the last attempt and the call.
func (c *call) conclude(class retry.Class, err error) {
	now := c.t.clock()
	c.Done(now, retry.Outcome{Class: class, Err: err})
	c.End(now, class)
}

// timeLeft returns the time until the deadline of the whole request.
func (c *call) timeLeft() time.Duration {
	if c.Deadline() == retry.NoDeadline {
		return retry.Unlimited
	}
	return c.Deadline() - c.t.clock()
}

// finish is what the caller gets.
func finish(a attempt, d retry.Decision) (*http.Response, error) {
	if a.Err != nil {
		if d.NotRetryable {
			return nil, &Error{a.Err}
		}
		return nil, a.Err
	}
	if d.NotRetryable {
		a.Response.Header.Set(retry.SignalKey, retry.Never.Value())
	} else if a.Signal == retry.Nack {
		// It holds for us, not for whoever called us.
		a.Response.Header.Del(retry.SignalKey)
	}
	return a.Response, nil
}

// discard ends a response that nobody wants, so that its connection can be used
// again.
func discard(r *http.Response) {
	if r != nil {
		if body, ok := r.Body.(*answer); ok {
			body.drain()
		}
		_ = r.Body.Close()
	}
}

// pick chooses an endpoint, and waits for one if the config says so.
func (c *call) pick(ctx context.Context, avoid []*balance.Node) (balance.Pick, error) {
	t := c.t
	end := time.Now().Add(t.config.WaitForEndpoints)
	for {
		t.mu.Lock()
		changed := t.changed
		t.mu.Unlock()
		p, err := t.balancer.PickAvoiding(avoid)
		if err == nil {
			return p, nil
		}
		t.names.hurry()
		left := time.Until(end)
		if total := c.timeLeft(); total < left && errors.Is(err, balance.ErrNoEndpoints) {
			left, err = total, fmt.Errorf("%w: %w", err, context.DeadlineExceeded)
		}
		if !errors.Is(err, balance.ErrNoEndpoints) || left <= 0 {
			c.observer.Count(retry.CountNoEndpoints)
			return p, fmt.Errorf("httpclient: %s: %w", c.request.URL.Host, t.names.explain(err))
		}
		timer := time.NewTimer(left)
		select {
		case <-changed:
		case <-t.lifetime.Done():
		case <-timer.C:
		case <-ctx.Done():
			timer.Stop()
			return p, ctx.Err()
		}
		timer.Stop()
	}
}

// send makes an attempt, with a backup if one is due.
func (c *call) send(limit time.Duration, own bool, now time.Duration) attempt {
	h := c.m.hedger
	// Trailers are set while the body is read, so two attempts cannot share them.
	if h == nil || !c.idempotent || !c.source.repeatable || len(c.request.Trailer) > 0 {
		return c.once(c.request.Context(), limit, own, c.avoid)
	}
	delay := c.m.retrier.BeginHedge(h, now)
	if delay == retry.NoHedge {
		a := c.once(c.request.Context(), limit, own, c.avoid)
		c.record(now, a)
		return a
	}
	return c.hedged(limit, own, now, delay)
}

// record takes a latency into account if it says how long answers take.
func (c *call) record(began time.Duration, a attempt) {
	if a.class == retry.Success || a.AttemptTimeout || a.class == retry.Ignored {
		now := c.t.clock()
		c.m.hedger.Record(now, now-began)
	}
}

func (c *call) hedged(limit time.Duration, own bool, now, delay time.Duration) attempt {
	ctx := c.request.Context()
	var node atomic.Pointer[balance.Node]
	firstCtx, stopFirst := endable(context.WithValue(ctx, chosenKey{}, &node))
	backupCtx, stopBackup := endable(ctx)
	first, second := make(chan attempt, 1), make(chan attempt, 1)
	attempts := c.detached()
	go func() { first <- attempts.once(firstCtx, limit, own, attempts.avoid) }()
	timer := time.NewTimer(delay)
	defer timer.Stop()
	// keep hands the answer to the caller: its context ends with its body.
	keep := func(a attempt, stop context.CancelFunc) attempt {
		if a.Response == nil {
			stop()
			return a
		}
		a.Response.Body.(interface{ onClose(func()) }).onClose(stop)
		return a
	}
	select {
	case a := <-first:
		stopBackup()
		c.record(now, a)
		return keep(a, stopFirst)
	case <-timer.C:
	}
	began := c.t.clock()
	if !c.m.hedger.Send(began) {
		c.observer.Count(retry.CountHedgeBudgetExhausted)
		stopBackup()
		a := <-first
		c.record(now, a)
		return keep(a, stopFirst)
	}
	c.observer.Count(retry.CountHedges)
	avoid := c.avoid
	if n := node.Load(); n != nil {
		avoid = append(avoid[:len(avoid):len(avoid)], n)
	}
	go func() { second <- attempts.once(backupCtx, limit, own, avoid) }()
	// drop ends the attempt that is not wanted, whenever it ends. from is nil if it has.
	drop := func(from chan attempt, stop context.CancelFunc, winner attempt) {
		stop()
		c.source.keep(winner.upload)
		if from != nil {
			go func() { discard((<-from).Response) }()
		}
	}
	var failed attempt
	for range 2 {
		select {
		case a := <-first:
			if a.class == retry.Success {
				drop(second, stopBackup, a)
				c.record(now, a)
				if second != nil {
					c.observer.Attempt(retry.Ignored, nil, c.t.clock()-began)
				}
				return keep(a, stopFirst)
			}
			failed = keep(a, stopFirst)
			first = nil
		case a := <-second:
			second = nil
			if a.class == retry.Success {
				c.observer.Count(retry.CountHedgesWon)
				c.observer.Attempt(retry.Ignored, nil, c.t.clock()-now)
				c.record(began, a)
				if first != nil {
					c.record(now, attempt{class: retry.Ignored})
				}
				discard(failed.Response)
				drop(first, stopFirst, a)
				return keep(a, stopBackup)
			}
			c.observer.Attempt(a.class, a.outcome().Err, c.t.clock()-began)
			discard(a.Response)
			stopBackup()
		}
	}
	c.record(now, failed)
	return failed
}

type chosenKey struct{}

const errAttemptTimeout = timeoutError("the attempt")

// once makes an attempt. limit bounds the time until the head of the answer is
// there, if it is not 0; own says that this is not the end of the whole request.
func (c *call) once(parent context.Context, limit time.Duration, own bool, avoid []*balance.Node) (a attempt) {
	t := c.t
	a.Request, a.Idempotent = c.request, c.idempotent
	p, err := c.pick(parent, avoid)
	if err != nil {
		a.Err, a.class = err, retry.Failed
		if errors.Is(err, context.Canceled) {
			a.class = retry.Ignored
		}
		return a
	}
	a.node = p.Node()
	if chosen, ok := parent.Value(chosenKey{}).(*atomic.Pointer[balance.Node]); ok {
		chosen.Store(a.node)
	}
	if left := c.timeLeft(); left < limit {
		// The attempt starts late, as a backup or after waiting for endpoints.
		limit, own = max(left, 1), false
	}
	ctx, cancel := endableFor(parent)
	var timer *time.Timer
	if limit > 0 {
		timer = time.AfterFunc(limit, func() { cancel(errAttemptTimeout) })
	}
	var progress progress
	ctx = httptrace.WithClientTrace(ctx, progress.trace())
	if (!c.idempotent || retry.NoRetry(parent)) && replayable(c.request) {
		ctx = httptrace.WithClientTrace(ctx, progress.forbidReplay(cancel))
	}
	ctx, ticket := p.Value().(*pool).withTicket(ctx)
	var resp *http.Response
	sent, err := c.source.open(ctx, c.beside)
	if err == nil {
		a.upload, _ = sent.(*upload)
		resp, err = t.roundTrip(ctx, c, sent, p)
	}
	ticket.end()
	timedOut := timer != nil && !timer.Stop() && errors.Is(context.Cause(ctx), errAttemptTimeout)
	if err == nil && timedOut {
		// It came in the moment in which its time was over, and cannot be read.
		_ = resp.Body.Close()
		err = errAttemptTimeout
	}
	a.CallerGone = parent.Err() != nil || overdueAt(parent, time.Now())
	if err != nil {
		cancel(nil)
		err = progress.causeOf(err)
		if timedOut {
			err = errAttemptTimeout
		} else if errors.Is(context.Cause(ctx), errBroken) {
			err = errBroken
		}
		err = asTimeout(parent, err)
		a.Err = err
		a.AttemptTimeout = timedOut && own
		a.CallerGone = a.CallerGone || timedOut && !own
		a.Unconnected = unconnected(err)
		a.Unsent = progress.unsent()
		if a.Unconnected || a.AttemptTimeout {
			t.names.hurry()
		}
	} else {
		a.Response, a.Signal = resp, signalOf(resp)
		a.wait = retryAfter(resp, time.Now())
		if t.admission != nil {
			t.admission.Answered(t.clock(), a.Signal == retry.Nack)
		}
	}
	if retry.NoRetry(parent) || err != nil && retry.SignalOf(err) == retry.Never {
		a.Signal = retry.Never
	}
	a.class = c.m.Classify(a.Result)
	if a.Signal == retry.Never && a.class > retry.NotRetryable {
		a.class = retry.NotRetryable // overrides every classifier
	}
	outcome := outcomeOf(a.Result)
	if errors.Is(err, context.DeadlineExceeded) && !a.Unconnected && ticket.excuse() {
		outcome = balance.Ignored
	}
	if errors.Is(err, errNoBody) || errors.Is(err, ErrNotEncrypted) || malformed(err) {
		outcome, a.class = balance.Ignored, retry.Failed
	} else if outcome != balance.Success && a.upload.atFault(err) {
		outcome = balance.Ignored
	}
	if err != nil {
		p.Done(outcome)
		return a
	}
	body := &answer{ReadCloser: resp.Body, pick: p, outcome: outcome, upload: a.upload, caller: parent, cancel: cancel, began: time.Now()}
	if w, ok := resp.Body.(io.Writer); ok {
		resp.Body = &duplex{body, w}
	} else {
		if resp.Body == http.NoBody {
			body.end(nil) // some do not close what is not there
		}
		body.timeout = c.m.ReadTimeout
		resp.Body = body
	}
	return a
}

// endable is a context that is ended by whoever holds the answer that depends on it.
// It is a function because vet looks for the end in the function that calls
// context.WithCancel.
func endable(parent context.Context) (context.Context, context.CancelFunc) {
	return context.WithCancel(parent)
}

// endableFor is endable with a reason.
func endableFor(parent context.Context) (context.Context, context.CancelCauseFunc) {
	return context.WithCancelCause(parent)
}

// roundTrip sends the request to the endpoint that was picked.
func (t *Transport) roundTrip(ctx context.Context, c *call, body io.ReadCloser, p balance.Pick) (*http.Response, error) {
	at := p.Value().(*pool)
	r := c.request.WithContext(ctx)
	if r.URL.Scheme == "https" && at.scheme != "https" {
		// A RoundTripper closes the body even if it fails.
		if body != nil {
			_ = body.Close()
		}
		return nil, fmt.Errorf("%w: %s", ErrNotEncrypted, at.host)
	}
	u := *r.URL
	u.Scheme, u.Host = at.scheme, at.host
	r.URL = &u
	if r.Host == "" {
		r.Host = c.request.URL.Host
	}
	r.Body = body
	if n := c.Number(); n > 0 {
		r.Header = r.Header.Clone()
		if r.Header == nil {
			r.Header = http.Header{}
		}
		r.Header.Set(retry.AttemptKey, strconv.Itoa(n))
	}
	return at.base.RoundTrip(r)
}
