package httpclient

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"sync/atomic"
	"time"

	"github.com/switchyard-dev/switchyard/balance"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// Ping configures requests that detect endpoints that have stopped answering.
// An endpoint that fails a ping is avoided until it answers one.
type Ping struct {
	// Path, such as "/healthz", is requested with GET, and a status of 500 or
	// above is a failure. If Path is empty, the ping is "OPTIONS *", which needs
	// no handler, and any answer is a success.
	Path string
	// Interval is the time between pings of an endpoint, and Timeout the time
	// that it has to answer. Both are 1 ms to 1 h. The defaults are 5 s and 4 s.
	Interval, Timeout time.Duration
}

// http2 makes net/http close a dead HTTP/2 connection, which all further pings
// would otherwise use too.
func (p *Ping) http2() *http.HTTP2Config {
	return &http.HTTP2Config{
		SendPingTimeout: cmp.Or(p.Interval, balance.DefaultPingInterval),
		PingTimeout:     cmp.Or(p.Timeout, balance.DefaultPingTimeout),
	}
}

// usePings tells the balancer how to ping. The pings end with t.lifetime.
func (t *Transport) usePings(b *balance.Config) error {
	ping := t.config.Ping
	if b.Ping != nil {
		return errors.New("httpclient: the balance config must not set Ping; use Config.Ping")
	}
	if ping == nil {
		return nil
	}
	path, err := url.ParseRequestURI(cmp.Or(ping.Path, "*"))
	if err != nil || ping.Path != "" && ping.Path[0] != '/' {
		return fmt.Errorf("httpclient: ping path is %q; it must be empty or a path such as /healthz", ping.Path)
	}
	b.Ping = &balance.Ping{
		Interval: ping.Interval, Timeout: ping.Timeout,
		Send: func(n *balance.Node, timeout time.Duration, done func(balance.Outcome)) {
			go func() { done(t.ping(n.Value().(*pool), *path, timeout)) }()
		},
	}
	return nil
}

func (t *Transport) ping(p *pool, u url.URL, timeout time.Duration) balance.Outcome {
	ctx, cancel := context.WithTimeout(t.lifetime, timeout)
	defer cancel()
	u.Scheme, u.Host = p.scheme, p.host
	r := &http.Request{Method: http.MethodGet, URL: &u, Host: t.config.Service, Header: http.Header{}}
	if u.Path == "*" {
		r.Method = http.MethodOptions
	}
	var asked, started atomic.Bool
	halfway := time.Now().Add(timeout / 2)
	start := func() {
		if time.Now().Before(halfway) {
			started.Store(true)
		}
	}
	ctx = httptrace.WithClientTrace(context.WithValue(ctx, onDialKey{}, start), &httptrace.ClientTrace{
		GetConn:      func(string) { asked.Store(true) },
		DNSStart:     func(httptrace.DNSStartInfo) { start() },
		ConnectStart: func(_, _ string) { start() },
		WroteHeaders: start,
	})
	// A ping does not wait for the connect limit, or it would blame the endpoint for the wait.
	resp, err := p.base.RoundTrip(r.WithContext(ctx))
	discard(resp)
	if err != nil && ctx.Err() != nil && asked.Load() && !started.Load() {
		return balance.Ignored // It spent most of its time waiting for a free connection or stream.
	}
	if err != nil || r.Method == http.MethodGet && resp.StatusCode >= 500 {
		return balance.Failure
	}
	return balance.Success
}

// tick lets the balancer do what is due, until the transport is closed.
func (t *Transport) tick() {
	for pace.Sleep(t.lifetime, t.balancer.Tick()) {
	}
}
