package httpclient

import (
	"context"
	"errors"
	"io"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/switchyard-dev/switchyard/balance"
	"github.com/switchyard-dev/switchyard/retry"
)

// answer is the body of a response: its end is the end of the request for the
// balancer and the observer.
type answer struct {
	io.ReadCloser
	pick    balance.Pick
	outcome balance.Outcome
	call    *call   // nil unless it ends with this body
	upload  *upload // may be nil
	caller  context.Context
	cancel  context.CancelCauseFunc
	timeout time.Duration // of each Read; 0 means none
	began   time.Time     // when the header arrived
	stalled atomic.Bool   // the Read that failed took most of the time since then
	ended   atomic.Bool
	expired atomic.Bool
	closed  atomic.Bool
}

// end reports the end of the body, once. err is nil unless reading it failed.
func (a *answer) end(err error) {
	if !a.ended.CompareAndSwap(false, true) {
		return
	}
	outcome, class := a.outcome, retry.Success
	switch {
	case err == nil:
	case a.closed.Load() || !a.expired.Load() && errors.Is(a.caller.Err(), context.Canceled):
		class = retry.Ignored // The server is not to blame.
	case a.upload.atFault(err):
		outcome, class = balance.Ignored, retry.Failed
	case outcome == balance.Success && overdueAt(a.caller, time.Now()) && !a.expired.Load() && !a.stalled.Load():
		outcome, class = balance.Ignored, retry.Failed // The caller was slow, or the body is long.
	default:
		outcome, class = max(outcome, balance.Failure), retry.Failed
	}
	a.pick.Done(outcome)
	if a.call != nil {
		a.call.conclude(class, err)
	}
}

const errReadTimeout = timeoutError("reading the response")

// A connection is not worth more than this much reading and waiting.
const (
	drainBytes = 64 << 10
	drainTime  = 100 * time.Millisecond
)

// drain reads the rest of a short body.
func (a *answer) drain() {
	defer time.AfterFunc(drainTime, a.expire).Stop()
	_, _ = io.CopyN(io.Discard, a, drainBytes)
}

func (a *answer) expire() {
	a.expired.Store(true)
	a.cancel(errReadTimeout)
}

func (a *answer) Read(p []byte) (int, error) {
	if a.timeout > 0 {
		defer time.AfterFunc(a.timeout, a.expire).Stop()
	}
	before := time.Since(a.began)
	n, err := a.ReadCloser.Read(p)
	switch err {
	case nil:
	case io.EOF:
		a.end(nil)
	default:
		if a.expired.Load() {
			err = errReadTimeout // HTTP/2 does not pass on the cause.
		}
		a.stalled.Store(time.Since(a.began) > 2*before && !overdueAt(a.caller, a.began.Add(before)))
		err = asTimeout(a.caller, err)
		a.end(err)
	}
	return n, err
}

func (a *answer) Close() error {
	a.closed.Store(true)
	err := a.ReadCloser.Close()
	a.end(nil)
	a.cancel(nil)
	return err
}

// onClose has f called by Close too.
func (a *answer) onClose(f func()) {
	cancel := a.cancel
	a.cancel = func(cause error) { cancel(cause); f() }
}

// duplex is an answer whose body can be written too, after "101 Switching
// Protocols".
type duplex struct {
	*answer
	io.Writer
}

// CloseWrite closes the sending half of the connection, as httputil.ReverseProxy expects.
func (d *duplex) CloseWrite() error {
	if w, ok := d.Writer.(interface{ CloseWrite() error }); ok {
		return w.CloseWrite()
	}
	return http.ErrNotSupported
}
