package port

import (
	"container/list"
	"context"
	"crypto/tls"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/switchyard-dev/switchyard/internal/net/budget"
)

// Conn is a connection whose protocol is known. The bytes that told it are read again.
type Conn struct {
	net.Conn
	raw     net.Conn             // the one below TLS
	tls     *tls.ConnectionState // nil when it is not encrypted
	first   []byte               // what was read already
	port    *Port
	address netip.Addr
	life    context.Context
	end     context.CancelFunc
	account *budget.Account
	headers headers
	calls   calls
	now     nowWriter
	frames  *frames // nil unless it speaks HTTP/2 to a port with Distrust

	unauthenticated atomic.Bool   // It gives way even while it is at work.
	trusted         chan struct{} // closed by Trust

	// Only the goroutine that reads uses these.
	nextTurn time.Time // when an unauthenticated client may begin further calls
	paced    uint      // calls of Pace

	mu     sync.Mutex
	writes int                // in progress
	unsent budget.Reservation // their bytes, and what waits for them
	failed budget.Reservation // see Failed

	// The port's lock protects these.
	serial     uint64
	owner      string
	neighbours *group        // the connections of its address
	waiting    *list.Element // its place among the port's unauthenticated clients; removing it twice does no harm
	counted    bool
	known      bool          // it was handed on
	silent     *list.Element // in the port's list of connections that can give way; nil when it is at work
}

// TLS returns the state of the connection's encryption, or nil if it has none.
func (c *Conn) TLS() *tls.ConnectionState { return c.tls }

// Tag returns the Options.Tag of the port that accepted the connection.
func (c *Conn) Tag() any { return c.port.opts.Tag }

// Account returns the connection's memory budget, or nil if the port has none.
func (c *Conn) Account() *budget.Account { return c.account }

// Life returns a context that ends when the connection is closed.
func (c *Conn) Life() context.Context { return c.life }

// SetIdle says whether the client waits for nothing at the moment. Idle connections are
// closed when others need the room.
func (c *Conn) SetIdle(idle bool) {
	c.port.mu.Lock()
	defer c.port.mu.Unlock()
	if c.counted {
		c.port.setIdle(c, idle || c.Unauthenticated())
	}
}

// Unauthenticated reports whether the connection is still waiting for Trust.
func (c *Conn) Unauthenticated() bool { return c.unauthenticated.Load() }

// Trust says that a call in progress on the connection was let in; see Options.Distrust. The first owner stays, and must not be
// empty. When connections or memory run out, the owner that holds the most gives way.
func (c *Conn) Trust(owner string) {
	p := c.port
	p.mu.Lock()
	defer p.mu.Unlock()
	if !c.unauthenticated.Swap(false) || !c.counted {
		return
	}
	close(c.trusted)
	c.owner = owner
	c.account.SetOwner(owner)
	c.calls.trust()
	p.unauthenticated.Remove(c.waiting)
	p.setIdle(c, false)
	for _, g := range []*group{p.all, c.neighbours} {
		g.owned[c] = struct{}{}
		g.perOwner[owner]++
	}
}

func (c *Conn) Read(p []byte) (int, error) {
	if c.frames != nil {
		return c.readHTTP2(p)
	}
	if c.headers.limited && (c.headers.reading || len(p) <= httpBuffer) {
		return c.readHTTP(p)
	}
	return c.read(p)
}

func (c *Conn) read(p []byte) (int, error) {
	if len(c.first) > 0 {
		n := copy(p, c.first)
		if c.first = c.first[n:]; len(c.first) == 0 {
			c.first = nil // An idle connection would keep the whole of it.
		}
		return n, nil
	}
	_ = c.Pause() // The read fails too.
	n, err := c.Conn.Read(p)
	// A server that cannot write may be unable to get rid of what it reads: gRPC buffers the
	// data of a refused call until the refusal has been sent.
	c.Queued(n)
	return n, err
}

// readPart returns only as many of the bytes that it reads as take says, and keeps the rest for the next read.
func (c *Conn) readPart(p []byte, take func([]byte) int) (int, error) {
	unread := c.first
	n, err := c.read(p)
	end := take(p[:n])
	if end < n {
		if len(unread) == 0 {
			unread = slices.Clone(p[:n])
		}
		// A connection that has failed fails again once the rest has been read.
		c.first, err = unread[end:], nil
	}
	return end, err
}

// Unread makes the next reads return p, which is what was read last. No read may be in progress.
func (c *Conn) Unread(p []byte) { c.first = slices.Concat(p, c.first) }

// ReturnToHTTP1 lets Port.HTTP1 accept a hijacked connection again, or closes it if the port is closed.
func (c *Conn) ReturnToHTTP1() { c.port.http1.hand(c) }

// Pause holds back a client that causes too many refusals. What it sends meanwhile stays in the
// kernel, and TCP stops it from sending more. It returns an error if the connection is closed.
func (c *Conn) Pause() error {
	if d := c.account.Pause(); d > 0 {
		select {
		case <-time.After(d):
		case <-c.life.Done():
		case <-c.port.done:
		}
	}
	if c.life.Err() != nil {
		return net.ErrClosed
	}
	return nil
}

// Write implements net.Conn. Until it returns, p counts against the connection's budget, so a
// client that does not read is disconnected whatever protocol it speaks.
func (c *Conn) Write(p []byte) (int, error) {
	return c.WriteAll(p)
}

// WriteAll is Write for several buffers, which all count until the last one has been written.
func (c *Conn) WriteAll(buffers ...[]byte) (written int, err error) {
	c.mu.Lock()
	c.writes++
	for _, p := range buffers {
		c.account.Charge(&c.unsent, len(p))
		if c.frames != nil {
			c.frames.sent(p, &c.calls)
			if len(p) < HTTP2WriteBuffer {
				c.failed.Release()
			}
		}
	}
	c.mu.Unlock()
	for i := 0; i < len(buffers) && err == nil; i++ {
		var n int
		n, err = c.Conn.Write(buffers[i])
		written += n
	}
	c.mu.Lock()
	// What could not be written stays in the account, so that closing it finds the waste.
	if c.writes--; c.writes == 0 && err == nil {
		c.unsent.Release()
	}
	c.mu.Unlock()
	return written, err
}

// Queued counts n more bytes against the connection's budget until the write in progress, if
// there is one, has ended, or for as long as failed calls count.
func (c *Conn) Queued(n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.writes == 0:
	case c.failed != budget.Reservation{}:
		c.account.Charge(&c.failed, n)
	default:
		c.account.Charge(&c.unsent, n)
	}
}

func (c *Conn) Close() error {
	c.port.mu.Lock()
	c.port.forget(c)
	known := c.known
	c.port.mu.Unlock()
	if !known {
		// A handshake may be under way; closing the connection below it ends that too.
		return c.raw.Close()
	}
	return c.Conn.Close()
}

// listener is a net.Listener that is handed its connections.
type listener struct {
	addr  net.Addr
	conns chan net.Conn
	done  chan struct{}
	once  sync.Once
}

func newListener(addr net.Addr) *listener {
	return &listener{addr: addr, conns: make(chan net.Conn), done: make(chan struct{})}
}

// hand gives c to whoever accepts, or closes it when nobody will.
func (l *listener) hand(c net.Conn) {
	select {
	case l.conns <- c:
	case <-l.done:
		c.Close()
	}
}

func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.done:
		return nil, net.ErrClosed
	}
}

func (l *listener) Close() error {
	l.once.Do(func() { close(l.done) })
	return nil
}

func (l *listener) Addr() net.Addr { return l.addr }
