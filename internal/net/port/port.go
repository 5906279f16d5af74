package port

import (
	"container/list"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/switchyard-dev/switchyard/internal/base/logthrottle"
	"github.com/switchyard-dev/switchyard/internal/net/budget"
	"github.com/switchyard-dev/switchyard/internal/net/link"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// http2Start is how the preface of an HTTP/2 connection begins. No request of HTTP/1 starts
// with it, and none with the beginning of link's preface, which is as long.
const http2Start = "PRI "

var linkStart = link.Preface[:len(http2Start)]

// Options configure a Port.
type Options struct {
	// Listener accepts the connections. It belongs to the port. Required.
	Listener net.Listener
	// TLS has the certificates of the port; see ServerTLS. Without it, connections are not
	// encrypted.
	TLS *tls.Config
	// Tag tells the connections of this port from those of others; see Conn.Tag.
	Tag any
	// HelloTimeout is how long a connection may take for its TLS handshake and its first
	// bytes together. Required.
	HelloTimeout time.Duration
	// MaxConns is the maximum number of open connections, and MaxConnsPerAddress that of a
	// single IP address. Required.
	MaxConns, MaxConnsPerAddress int
	// Distrust makes every connection give way like a silent one until Conn.Trust is called.
	Distrust bool
	// MaxUnauthenticated limits the connections that are still in their handshake or, with Distrust, not trusted; 0 for no limit.
	MaxUnauthenticated int
	// Budget limits the memory of the connections; nil for no limit.
	Budget *budget.Pool
	// Logger gets what goes wrong. Required.
	Logger *slog.Logger
	// Registerer gets the metrics; nil for nobody.
	Registerer prometheus.Registerer
}

// Port accepts connections and sorts them by protocol. It is safe for concurrent use.
type Port struct {
	opts               Options
	http2, link, http1 *listener
	metrics            metrics

	done chan struct{} // closed when the port closes
	wg   sync.WaitGroup

	mu              sync.Mutex
	closed          bool
	admitted        uint64
	all             *group
	perAddress      map[netip.Addr]*group
	unauthenticated list.List // of *Conn: those that count for MaxUnauthenticated; oldest first
	silent          list.List // of *Conn: those that are idle or not trusted; longest first
	warned          time.Time // when a refusal was last logged
}

// New starts to accept connections. They wait until somebody accepts from the listener of
// their protocol.
func New(o Options) (*Port, error) {
	o.Logger = logthrottle.New(o.Logger) // Unauthenticated clients can cause all that a port logs.
	p := &Port{
		opts: o, metrics: newMetrics(), done: make(chan struct{}),
		all: newGroup(), perAddress: make(map[netip.Addr]*group),
	}
	for _, l := range []**listener{&p.http2, &p.link, &p.http1} {
		*l = newListener(o.Listener.Addr())
	}
	if o.Registerer != nil {
		for _, c := range p.metrics.all() {
			if err := o.Registerer.Register(c); err != nil {
				return nil, err
			}
		}
	}
	p.wg.Add(1)
	go p.accept()
	return p, nil
}

// HTTP2 has the connections that speak HTTP/2, which is gRPC.
func (p *Port) HTTP2() net.Listener { return p.http2 }

// Link has the connections that speak the protocol of package link.
func (p *Port) Link() net.Listener { return p.link }

// HTTP1 has all other connections.
func (p *Port) HTTP1() net.Listener { return p.http1 }

// Close stops accepting, closes the connections whose protocol is not known yet, and waits
// for the port's goroutines. Connections that were handed on stay open.
func (p *Port) Close() error {
	p.mu.Lock()
	if p.closed {
		p.mu.Unlock()
		return nil
	}
	p.closed = true
	var unknown []*Conn
	for e := p.silent.Front(); e != nil; e = e.Next() {
		if c := e.Value.(*Conn); !c.known {
			unknown = append(unknown, c)
		}
	}
	p.mu.Unlock()
	for _, c := range unknown {
		c.Close()
	}
	close(p.done)
	err := p.opts.Listener.Close()
	p.wg.Wait()
	return err
}

func (p *Port) accept() {
	defer p.wg.Done()
	defer p.http2.Close()
	defer p.link.Close()
	defer p.http1.Close()
	pauses := pace.Doubling(5*time.Millisecond, time.Second)
	for {
		nc, err := p.opts.Listener.Accept()
		if err != nil {
			if errors.Is(err, net.ErrClosed) {
				return
			}
			// Out of file descriptors, most likely: wait until some are free again.
			pause := pauses.Next()
			p.opts.Logger.Warn("cannot accept a connection", "err", err, "retry_in", pause)
			select {
			case <-time.After(pause):
				continue
			case <-p.done:
				return
			}
		}
		pauses.Reset()
		if c := p.admit(nc); c != nil {
			go p.greet(c)
		} else {
			nc.Close()
		}
	}
}

// admit counts a new connection, or returns nil when there is no room for it.
func (p *Port) admit(nc net.Conn) *Conn {
	c := &Conn{Conn: nc, raw: nc, port: p, address: addressOf(nc), trusted: make(chan struct{})}
	c.life, c.end = context.WithCancel(context.Background())
	c.unauthenticated.Store(p.opts.Distrust)
	p.mu.Lock()
	if p.closed {
		p.mu.Unlock()
		return nil
	}
	limit, evicted := p.roomFor(c.address)
	if limit != "" && evicted == nil {
		warn := time.Since(p.warned) > time.Minute
		if warn {
			p.warned = time.Now()
		}
		open := p.all.open
		p.mu.Unlock()
		p.metrics.refused.WithLabelValues(limit).Inc()
		if warn {
			p.opts.Logger.Warn("too many connections; new ones are refused", "address", c.address, "open", open, "limit", limit)
		}
		return nil
	}
	// Deferred, the connections are closed outside the lock.
	if evicted != nil {
		defer p.evict(evicted).Close()
	}
	if most := p.opts.MaxUnauthenticated; most > 0 && p.unauthenticated.Len() >= most {
		defer p.evict(p.mostDispensable(&p.unauthenticated)).Close()
	}
	if p.perAddress[c.address] == nil {
		p.perAddress[c.address] = newGroup()
	}
	p.admitted++
	c.serial, c.neighbours, c.waiting = p.admitted, p.perAddress[c.address], p.unauthenticated.PushBack(c)
	p.all.open++
	c.neighbours.open++
	c.counted = true
	// Closing a TLS connection would wait for a client that does not read.
	c.account = p.opts.Budget.Open(c.address.String(), func() { nc.Close(); c.end() })
	p.setIdle(c, true)
	p.wg.Add(1)
	p.mu.Unlock()
	p.metrics.open.Inc()
	return c
}

// evict forgets a connection and returns what is left to close. Its caller holds the lock.
func (p *Port) evict(c *Conn) net.Conn {
	p.forget(c)
	p.metrics.evicted.Inc()
	return c.raw
}

// forget stops counting a connection. Its caller holds the lock.
func (p *Port) forget(c *Conn) {
	if !c.counted {
		return
	}
	c.counted = false
	c.end()
	c.account.Close()
	p.setIdle(c, false)
	p.unauthenticated.Remove(c.waiting)
	p.all.remove(c)
	p.metrics.open.Dec()
	if c.neighbours.remove(c); c.neighbours.open == 0 {
		delete(p.perAddress, c.address)
	}
}

// greet does the TLS handshake, reads what it takes to tell the protocol, and hands the
// connection on.
func (p *Port) greet(c *Conn) {
	defer p.wg.Done()
	_ = c.Pause() // The handshake fails too.
	to, err := p.protocolOf(c)
	if err != nil {
		// Anybody can hang up, but a certificate that has expired or has the wrong signer is news to an operator.
		if bad := (*tls.CertificateVerificationError)(nil); errors.As(err, &bad) {
			p.opts.Logger.Warn("refused a client's certificate", "address", c.address, "err", fmt.Sprintf("%.200s", bad.Err))
		} else {
			p.opts.Logger.Debug("a connection ended before its first request", "address", c.address, "err", err)
		}
		c.Close()
		return
	}
	p.mu.Lock()
	c.known = true
	if !p.opts.Distrust {
		p.unauthenticated.Remove(c.waiting)
	}
	p.mu.Unlock()
	c.SetIdle(false)
	to.hand(c)
}

func (p *Port) protocolOf(c *Conn) (*listener, error) {
	if err := c.raw.SetDeadline(time.Now().Add(p.opts.HelloTimeout)); err != nil {
		return nil, err
	}
	if p.opts.TLS != nil {
		below := &handshake{Conn: c.raw, account: c.account}
		secure := tls.Server(below, p.opts.TLS)
		if err := secure.HandshakeContext(context.Background()); err != nil {
			return nil, err
		}
		below.finish()
		state := secure.ConnectionState()
		c.Conn, c.tls = secure, &state
	}
	first := make([]byte, 0, len(http2Start))
	for len(first) < len(http2Start) {
		n, err := c.Conn.Read(first[len(first):cap(first)])
		first = first[:len(first)+n]
		// The first byte that fits neither preface decides: a short request of HTTP/1 must not wait for more.
		if string(first) != http2Start[:len(first)] && string(first) != linkStart[:len(first)] {
			break
		}
		if err != nil && len(first) < len(http2Start) {
			return nil, err
		}
	}
	c.first = first
	to := p.http1
	switch string(first) {
	case http2Start:
		to = p.http2
		if p.opts.Distrust {
			c.frames = newFrames()
		}
	case linkStart:
		to = p.link
	}
	return to, c.raw.SetDeadline(time.Time{})
}

// addressOf is the IP address of the other side; the zero address if it has none.
func addressOf(c net.Conn) netip.Addr {
	if a, ok := c.RemoteAddr().(*net.TCPAddr); ok {
		return a.AddrPort().Addr().Unmap()
	}
	return netip.Addr{}
}
