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
}

func (p *progress) trace() *httptrace.ClientTrace {
	return &httptrace.ClientTrace{
		GetConn: func(string) { p.asked.Store(true) },
		GotConn: func(httptrace.GotConnInfo) { p.connected.Store(true) },
	}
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
