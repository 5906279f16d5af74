package httpclient

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/balance"
)

// pool is a node's value: it sends requests to one replica of an endpoint.
type pool struct {
	target
	base  http.RoundTripper
	own   *http.Transport // the same as base, or nil if base is shared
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
	separate := c.Base == nil || c.Replicas > 1 || b.ConnectLimit != nil
	if separate && !canCopy {
		return fmt.Errorf("httpclient: the base is a %T; replicas and a connect limit need an *http.Transport", t.base)
	}
	onAdd, onDrained := b.OnAdd, b.OnDrained
	b.OnAdd = func(n *balance.Node) {
		p := n.Value().(*pool)
		p.base, p.limit = t.base, b.ConnectLimit
		if separate {
			p.separate(template, n, c.Ping)
		}
		if onAdd != nil {
			onAdd(n)
		}
	}
	b.OnDrained = func(n *balance.Node) {
		go n.Value().(*pool).closeIdle() // Closing a TLS connection can block.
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
	own.DialContext = p.dialer(n, own.DialContext)
	if own.DialTLSContext != nil {
		own.DialTLSContext = p.dialer(n, own.DialTLSContext)
	}
	if ping != nil && own.HTTP2 == nil {
		own.HTTP2 = ping.http2()
	}
	p.base, p.own = own, own
}

type dialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

// answeredKey is the context key of a channel that is closed when a request no
// longer needs a connection. net/http does not cancel the dial at that point.
type answeredKey struct{}

var errNotNeeded = errors.New("httpclient: the request ended while it waited for the connect limit")

// dialer adds the connect limit and statistics to dial.
func (p *pool) dialer(n *balance.Node, dial dialFunc) dialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		if answered, limited := ctx.Value(answeredKey{}).(chan struct{}); limited && p.limit != nil {
			release, ok := p.limit.Acquire(answered)
			if !ok {
				return nil, errNotNeeded
			}
			defer release()
			defer time.AfterFunc(balance.SlowConnect, release).Stop()
		}
		began := time.Now()
		conn, err := dial(ctx, network, address)
		if !errors.Is(err, context.Canceled) {
			n.RecordConnect(time.Since(began), err == nil)
		}
		return conn, err
	}
}

func (p *pool) roundTrip(r *http.Request) (*http.Response, error) {
	if p.limit != nil {
		answered := make(chan struct{})
		defer close(answered)
		r = r.WithContext(context.WithValue(r.Context(), answeredKey{}, answered))
	}
	return p.base.RoundTrip(r)
}

func (p *pool) closeIdle() {
	if p.own != nil {
		p.own.CloseIdleConnections()
	}
}
