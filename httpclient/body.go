package httpclient

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/switchyard-dev/switchyard/balance"
	"github.com/switchyard-dev/switchyard/retry"
)

// source gives attempts the request's body.
type source struct {
	request *http.Request
	mu      sync.Mutex
	first   io.ReadCloser // nil once used
	lent    []*lent       // to attempts beside each other
	over    bool          // the request is the caller's again
	touched atomic.Bool   // something was read of a body that cannot be had again
}

func newSource(r *http.Request) *source {
	s := &source{request: r}
	if r.Body != nil && r.Body != http.NoBody {
		s.first = r.Body
	}
	return s
}

// repeatable reports whether another attempt can have the whole body, beside or
// after the ones before.
func (s *source) repeatable() bool {
	return s.request.Body == nil || s.request.Body == http.NoBody || s.request.GetBody != nil
}

// again reports whether another attempt can have the whole body once those before
// have ended.
func (s *source) again() bool { return s.repeatable() || !s.touched.Load() }

// body returns the body for an attempt.
func (s *source) body() (io.ReadCloser, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.request.Body == nil || s.request.Body == http.NoBody:
		return s.request.Body, nil
	case s.request.GetBody == nil:
		return &once{source: s}, nil
	case s.first != nil:
		b := s.first
		s.first = nil
		return b, nil
	}
	return s.request.GetBody()
}

// lend is body for attempts that run beside each other.
func (s *source) lend() (io.ReadCloser, error) {
	s.mu.Lock()
	over := s.over
	s.mu.Unlock()
	if over {
		return nil, context.Canceled
	}
	b, err := s.body()
	if err != nil || b == nil || b == http.NoBody {
		return b, err
	}
	l := &lent{ReadCloser: b}
	s.mu.Lock()
	s.lent = append(s.lent, l)
	over = s.over
	s.mu.Unlock()
	if over {
		_ = l.Close()
	}
	return l, nil
}

// keep takes back all lent bodies but the one of the attempt that counts. What
// they read, such as a buffer, may be used again by the caller afterwards.
func (s *source) keep(b io.ReadCloser) {
	s.mu.Lock()
	s.over = true
	list := s.lent
	s.lent = nil
	s.mu.Unlock()
	for _, l := range list {
		if l != b {
			_ = l.Close()
		}
	}
}

// lent is a body that is not read any more once Close has returned.
type lent struct {
	io.ReadCloser
	mu     sync.Mutex
	closed bool
}

func (l *lent) Read(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return 0, http.ErrBodyReadAfterClose
	}
	return l.ReadCloser.Read(p)
}

func (l *lent) Close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return nil
	}
	l.closed = true
	return l.ReadCloser.Close()
}

// close closes the caller's body if no attempt does.
func (s *source) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.first != nil {
		_ = s.first.Close() // the caller's; an error here helps nobody
	}
}

// once is a body that exists only once: closing it leaves the caller's open, for
// another attempt, as long as nothing was read. An attempt that has ended reads no
// more.
type once struct {
	source *source
	mu     sync.Mutex
	closed bool
}

func (o *once) Read(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.closed {
		return 0, http.ErrBodyReadAfterClose
	}
	o.source.touched.Store(true)
	return o.source.request.Body.Read(p)
}

func (o *once) Close() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.closed = true
	return nil
}

// answer is the body of a response: its end is the end of the request for the
// balancer and the observer.
type answer struct {
	io.ReadCloser
	pick    balance.Pick
	outcome balance.Outcome
	call    *call // nil unless it ends with this body
	caller  context.Context
	cancel  context.CancelCauseFunc
	timeout time.Duration // of each Read; 0 means none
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
	default:
		outcome, class = max(outcome, balance.Failure), retry.Failed
	}
	a.pick.Done(outcome)
	if a.call != nil {
		a.call.conclude(class, err)
	}
}

var errReadTimeout = fmt.Errorf("httpclient: reading the response timed out: %w", context.DeadlineExceeded)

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
	n, err := a.ReadCloser.Read(p)
	switch err {
	case nil:
	case io.EOF:
		a.end(nil)
	default:
		if a.expired.Load() {
			err = errReadTimeout // HTTP/2 does not pass on the cause.
		}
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
