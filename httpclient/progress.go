package httpclient

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"sync/atomic"
)

// progress follows an attempt through net/http.
type progress struct {
	asked      atomic.Bool // for a connection
	connected  atomic.Bool
	unanswered atomic.Bool // written with HTTP/1; tracked only by forbidReplay
	// rejection is why net/http would not write the request.
	rejection atomic.Pointer[error]
}

func (p *progress) trace() *httptrace.ClientTrace {
	return &httptrace.ClientTrace{
		GetConn: func(string) { p.asked.Store(true) },
		GotConn: func(httptrace.GotConnInfo) { p.connected.Store(true) },
		WroteRequest: func(info httptrace.WroteRequestInfo) {
			if malformed(info.Err) {
				p.rejection.Store(new(info.Err))
			}
		},
	}
}

// causeOf returns the reason for a failed round trip. When HTTP/1 rejects a request while writing
// it, it closes the connection, and may report the read that fails as a result.
func (p *progress) causeOf(err error) error {
	rejection := p.rejection.Load()
	if rejection == nil || malformed(err) {
		return err
	}
	return *rejection
}

// unsent reports whether the request has certainly not been sent, which is never the case with a
// base that does not trace. WroteHeaders cannot tell, because HTTP/2 may still be writing when
// RoundTrip returns.
func (p *progress) unsent() bool { return p.asked.Load() && !p.connected.Load() }

// replayable reports whether net/http takes r for idempotent. It sends such a request again when a
// reused HTTP/1 connection breaks, even if the server has processed it.
func replayable(r *http.Request) bool {
	switch r.Method {
	case "", http.MethodGet, http.MethodHead, http.MethodOptions, http.MethodTrace:
		return true
	}
	_, key := r.Header["Idempotency-Key"]
	_, oldKey := r.Header["X-Idempotency-Key"]
	return key || oldKey
}

var errBroken = fmt.Errorf("httpclient: the connection broke before the response: %w", io.ErrUnexpectedEOF)

// forbidReplay returns hooks that cancel the attempt with errBroken when net/http, which has no
// setting for this, is about to send it again.
func (p *progress) forbidReplay(cancel context.CancelCauseFunc) *httptrace.ClientTrace {
	return &httptrace.ClientTrace{
		WroteHeaderField: func(key string, _ []string) {
			if key == "Host" { // HTTP/2 has ":authority" instead.
				p.unanswered.Store(true)
			}
		},
		GotFirstResponseByte: func() { p.unanswered.Store(false) },
		GetConn: func(string) {
			if p.unanswered.Load() {
				cancel(errBroken)
			}
		},
		GotConn: func(c httptrace.GotConnInfo) {
			if p.unanswered.Load() {
				_ = c.Conn.Close() // HTTP/1 writes before it looks at the context.
			}
		},
	}
}
