package httpclient

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"github.com/switchyard-dev/switchyard/balance"
	"github.com/switchyard-dev/switchyard/retry"
)

// pool is a node's value: it sends requests to one replica of an endpoint.
type pool struct {
	target
	base  http.RoundTripper
	own   bool // base is not shared
	limit *balance.ConnectLimit
}

// defaultBase is the transport if the configuration has none.
func defaultBase() *http.Transport {
	// A program may have replaced http.DefaultTransport with a type of its own.
	own := &http.Transport{ForceAttemptHTTP2: true, TLSHandshakeTimeout: 10 * time.Second}
	if d, ok := http.DefaultTransport.(*http.Transport); ok {
		own = d.Clone()
	}
	// A proxy would choose the server itself. And the default of two idle connections per host would
	// make most requests of a busy client open a new one.
	own.Proxy, own.MaxIdleConnsPerHost, own.MaxIdleConns = nil, 100, 0
	return own
}

// usePools sets the hooks that open and close the pools of the nodes.
func (t *Transport) usePools(b *balance.Config) error {
	c := &t.config
	if c.Replicas < 0 || c.Replicas > balance.MaxReplicas {
		return fmt.Errorf("httpclient: replicas is %d; it must be between 0 and %d", c.Replicas, balance.MaxReplicas)
	}
	if t.base == nil {
		t.base = defaultBase()
	}
	template, canCopy := t.base.(*http.Transport)
	if !canCopy && (c.Replicas > 1 || b.ConnectLimit != nil) {
		return fmt.Errorf("httpclient: the base is a %T; replicas and a connect limit need an *http.Transport", t.base)
	}
	onAdd, onDrained := b.OnAdd, b.OnDrained
	b.OnAdd = func(n *balance.Node) {
		p := n.Value().(*pool)
		p.base, p.limit = t.base, b.ConnectLimit
		if canCopy {
			p.separate(template, n, c.Ping)
		}
		if onAdd != nil {
			onAdd(n)
		}
	}
	b.OnDrained = func(n *balance.Node) {
		go n.Value().(*pool).sweep(10 * time.Millisecond) // Closing a TLS connection can block.
		if onDrained != nil {
			onDrained(n)
		}
	}
	return nil
}

// separate gives the pool connections of its own.
func (p *pool) separate(template *http.Transport, n *balance.Node, ping *Ping) {
	own := template.Clone()
	// A dial function turns HTTP/2 off, but the copy would still offer it to servers.
	if own.TLSClientConfig != nil && slices.Contains(own.TLSClientConfig.NextProtos, "h2") {
		own.ForceAttemptHTTP2 = true
	}
	//lint:ignore SA1019 A base that still uses this field must keep working.
	if dial := own.Dial; dial != nil && own.DialContext == nil {
		own.DialContext = func(_ context.Context, network, address string) (net.Conn, error) { return dial(network, address) }
	} else if own.DialContext == nil {
		own.DialContext = new(net.Dialer).DialContext
	}
	if p.ip.IsValid() {
		own.DialContext = dialAt(p.ip, own.DialContext)
	}
	own.DialContext = p.dialer(n, own.DialContext)
	if own.DialTLSContext != nil {
		own.DialTLSContext = p.dialer(n, own.DialTLSContext)
	}
	if ping != nil && own.HTTP2 == nil {
		own.HTTP2 = ping.http2()
	}
	p.base, p.own = own, true
}

type dialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

// ticket links an attempt to its dials, which wait for the connect limit. It is nil without a limit.
type ticket struct {
	began time.Duration
	// ended is closed when the attempt no longer needs a connection. net/http does not cancel the
	// dial at that point.
	ended   chan struct{}
	waited  atomic.Int64 // nanoseconds; retry.Unlimited until a waiting dial is admitted
	excused atomic.Bool
}

type ticketKey struct{}

func (p *pool) withTicket(ctx context.Context) (context.Context, *ticket) {
	if p.limit == nil {
		return ctx, nil
	}
	t := &ticket{began: balance.SystemClock(), ended: make(chan struct{})}
	return context.WithValue(ctx, ticketKey{}, t), t
}

func (t *ticket) end() {
	if t != nil {
		close(t.ended)
	}
}

// excuse reports whether a timeout says nothing about the endpoint, because the connect limit took
// more than a tenth of the time. In that case, a dial that goes on reports its own failure.
func (t *ticket) excuse() bool {
	if t == nil || time.Duration(t.waited.Load()) <= (balance.SystemClock()-t.began)/10 {
		return false
	}
	t.excused.Store(true)
	return true
}

var errNotNeeded = errors.New("httpclient: the request ended while it waited for the connect limit")

// onDialKey holds a func() to call when a dial starts. Only net.Dialer tells httptrace.
type onDialKey struct{}

// dialer adds the connect limit and statistics to dial.
func (p *pool) dialer(n *balance.Node, dial dialFunc) dialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		t, _ := ctx.Value(ticketKey{}).(*ticket)
		blame := func() {
			if t != nil && t.excused.Swap(false) {
				n.Connected(false)
			}
		}
		if t != nil && p.limit != nil {
			t.waited.Store(int64(retry.Unlimited))
			release, ok := p.limit.Acquire(t.ended)
			if !ok {
				return nil, errNotNeeded
			}
			t.waited.Store(int64(balance.SystemClock() - t.began))
			defer release()
			defer time.AfterFunc(balance.SlowConnect, func() { release(); blame() }).Stop()
		}
		if onDial, ok := ctx.Value(onDialKey{}).(func()); ok {
			onDial()
		}
		began := time.Now()
		conn, err := dial(ctx, network, address)
		if !errors.Is(err, context.Canceled) {
			n.RecordConnect(time.Since(began), err == nil)
			if err != nil {
				blame()
			}
		}
		return conn, err
	}
}

// sweep closes the connections of a drained pool, now and at growing intervals. An HTTP/2
// connection may become idle only later, after a handshake, a ping or the cleanup of a stream, and
// net/http does not tell when. A shared base is soon left alone, because others still use it.
func (p *pool) sweep(next time.Duration) {
	closeIdle(p.base)
	if next < time.Second || p.own && next < 2*time.Minute {
		time.AfterFunc(next, func() { p.sweep(10 * next) })
	}
}

func closeIdle(base http.RoundTripper) {
	if c, ok := base.(interface{ CloseIdleConnections() }); ok {
		c.CloseIdleConnections()
	}
}
