package httpclient

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/switchyard-dev/switchyard/balance"
	"github.com/switchyard-dev/switchyard/retry"
)

// Result is the result of an attempt.
type Result struct {
	Request *http.Request
	// Response is the response, and Err the error. One of them is nil.
	Response *http.Response
	Err      error
	// Signal is the signal from the server.
	Signal retry.Signal
	// Idempotent reports whether the request is idempotent according to the
	// config.
	Idempotent bool
	// Unconnected means that no connection could be established.
	Unconnected bool
	// Unsent means that the request never got a connection, so none of it was sent.
	Unsent bool
	// AttemptTimeout means that the timeout of the attempt has passed, but not
	// the deadline of the caller.
	AttemptTimeout bool
	// CallerGone means that the context of the request has ended.
	CallerGone bool
}

// Classify is the default classifier.
func Classify(r Result) retry.Class {
	if r.Err == nil {
		code := r.Response.StatusCode
		switch {
		case r.Signal == retry.Never && code >= 400:
			return retry.NotRetryable
		case r.Signal == retry.Nack:
			return retry.Requeueable
		case code == http.StatusTooManyRequests, code == http.StatusBadGateway,
			code == http.StatusServiceUnavailable, code == http.StatusGatewayTimeout:
			if r.Idempotent {
				return retry.Retryable
			}
			return retry.Failed
		case code >= 500:
			return retry.Failed
		}
		return retry.Success
	}
	switch {
	case r.CallerGone && errors.Is(r.Err, context.Canceled):
		return retry.Ignored
	case r.Signal == retry.Never:
		return retry.NotRetryable
	case r.CallerGone:
		return retry.Failed
	case r.Unconnected:
		return retry.Unconnected
	case r.Unsent:
		return retry.Requeueable
	case r.Idempotent:
		return retry.Retryable
	}
	return retry.Failed
}

// signalOf is what an answer says about retries. A 503 with "Retry-After: 0" is a
// NACK too: that is how others say it.
func signalOf(resp *http.Response) retry.Signal {
	s := retry.ParseSignal(resp.Header.Values(retry.SignalKey))
	if s == retry.NoSignal && resp.StatusCode == http.StatusServiceUnavailable && resp.Header.Get("Retry-After") == "0" {
		return retry.Nack
	}
	return s
}

// maxRetryAfter is the longest pause that a server can ask for and still be asked
// again.
const maxRetryAfter = 10 * time.Second

// retryAfter is the pause that the answer asks for.
func retryAfter(resp *http.Response, now time.Time) time.Duration {
	v := resp.Header.Get("Retry-After")
	if v == "" {
		return 0
	}
	if seconds, err := strconv.ParseUint(v, 10, 31); err == nil {
		return time.Duration(seconds) * time.Second
	}
	if at, err := http.ParseTime(v); err == nil {
		return max(at.Sub(now), 0)
	}
	return 0
}

// pauseAfter returns how long the servers want the next attempt to wait. The Retry-After of a
// server error is about that server, so it applies only once no other is left. That of a 429 is
// about the caller.
func (c *call) pauseAfter(a attempt, now time.Duration) time.Duration {
	wait := a.wait
	if wait > 0 && a.Response.StatusCode >= 500 {
		c.owed, c.owedSince, wait = max(wait, c.owed-(now-c.owedSince)), now, 0
	}
	if c.owed > 0 && !c.t.balancer.CanAvoid(c.avoid) {
		wait = max(wait, c.owed-(now-c.owedSince))
	}
	return wait
}

// unconnected tells errors of connecting from all others.
func unconnected(err error) bool {
	var op *net.OpError
	return errors.As(err, &op) && op.Op == "dial"
}

// rejections are the beginnings of net/http's errors for requests that it will not send. They have
// no types.
var rejections = []string{
	"net/http: invalid header", "net/http: invalid trailer", "net/http: invalid method",
	"net/http: can't write control character", "http: nil Request.", "http: invalid Host header",
	"http: Request.ContentLength=", "http: ContentLength=", "http2: request body larger",
	"invalid Host header", "invalid Trailer key", "invalid HTTP header", "invalid HTTP trailer",
	"invalid request :path", "invalid :protocol", "invalid Upgrade request", "invalid Connection request",
	"invalid Transfer-Encoding request", "request header list larger", "idna: ",
}

// malformed reports whether err says that the request itself is wrong.
func malformed(err error) bool {
	for ; err != nil; err = errors.Unwrap(err) {
		text := err.Error()
		if slices.ContainsFunc(rejections, func(prefix string) bool { return strings.HasPrefix(text, prefix) }) {
			return true
		}
	}
	return false
}

// ErrNotEncrypted is wrapped by the error of an https request for which an http endpoint was picked. Nothing was sent.
var ErrNotEncrypted = errors.New("httpclient: the request needs TLS, but the URL of the endpoint does not begin with https://")

// timeoutError names what has timed out. Like the timeouts of net/http, it is a net.Error.
type timeoutError string

func (e timeoutError) Error() string {
	return "httpclient: " + string(e) + " timed out: " + e.Unwrap().Error()
}
func (timeoutError) Unwrap() error   { return context.DeadlineExceeded }
func (timeoutError) Timeout() bool   { return true }
func (timeoutError) Temporary() bool { return true }

// overdueAt reports whether the deadline of ctx has passed at t. ctx.Err can lag behind, because
// http.Client.Timeout also cancels the request with a timer of its own.
func overdueAt(ctx context.Context, t time.Time) bool {
	deadline, ok := ctx.Deadline()
	return ok && !t.Before(deadline)
}

// asTimeout marks an error as a timeout if the deadline of ctx has passed and it does not say so.
func asTimeout(ctx context.Context, err error) error {
	if !overdueAt(ctx, time.Now()) || os.IsTimeout(err) || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		return err
	}
	return fmt.Errorf("%w: %w", timeoutError("the request"), err)
}

// outcomeOf says what an attempt tells about its endpoint.
func outcomeOf(r Result) balance.Outcome {
	if r.Err != nil {
		switch {
		case r.CallerGone && !r.AttemptTimeout:
			// Too slow for this caller may still be quick for others; a hanging server
			// shows by its load.
			if errors.Is(r.Err, context.DeadlineExceeded) {
				return balance.Failure
			}
			return balance.Ignored
		case r.Unconnected:
			return balance.Unreachable
		}
		return balance.Failure
	}
	switch code := r.Response.StatusCode; {
	case r.Signal == retry.Nack, code == http.StatusTooManyRequests, code == http.StatusServiceUnavailable:
		return balance.Refused
	case code >= 500 && code != http.StatusNotImplemented:
		return balance.Failure
	}
	return balance.Success
}

// Refuse answers a request with status 503 and a NACK. The handler must not
// have done anything for the request, because the client may send it to another
// server.
func Refuse(w http.ResponseWriter, text string) {
	w.Header().Set(retry.SignalKey, retry.Nack.Value())
	w.Header().Set("Retry-After", "0")
	http.Error(w, text, http.StatusServiceUnavailable)
}

// MarkNever marks a response as final: no client should retry the request. Call
// it before the header is written.
func MarkNever(w http.ResponseWriter) { w.Header().Set(retry.SignalKey, retry.Never.Value()) }

// StatusError is the error that a retry.Rule sees for a failed response with this status code.
// Match it with retry.Is. The caller of the request gets the response, never this error.
type StatusError int

func (s StatusError) Error() string { return "httpclient: status " + strconv.Itoa(int(s)) }

// StatusCode returns the HTTP status code.
func (s StatusError) StatusCode() int { return int(s) }

// Error is returned if retries were prevented or the request must not be
// retried.
type Error struct{ err error }

func (e *Error) Error() string { return e.err.Error() }

// Unwrap returns the error of the last attempt.
func (e *Error) Unwrap() error { return e.err }

// Timeout reports whether the last attempt timed out, for url.Error.Timeout.
func (e *Error) Timeout() bool { return os.IsTimeout(e.err) }

func (e *Error) RetrySignal() retry.Signal { return retry.Never }
