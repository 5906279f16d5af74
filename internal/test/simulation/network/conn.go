package network

import (
	"bytes"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"
)

const (
	// maxWindow is how much a fast connection takes in one direction before its writer blocks.
	maxWindow = 4 << 20
	// The pause before a retransmission doubles from the first to the longest.
	firstRetransmission   = 200 * time.Millisecond
	longestRetransmission = 120 * time.Second
	// keepAlive is how often Go probes an idle connection by default.
	keepAlive = 15 * time.Second
)

// window is less than maxWindow on a slow network, since the kernel fits its buffers to the connection.
func (n *Network) window() int {
	if n.Bandwidth == 0 {
		return maxWindow
	}
	return min(n.Bandwidth/4, maxWindow)
}

// A connection has two sides.
type connection struct {
	client, server     *conn
	stalled, forgotten bool
}

func newConnection(from, to *Host, at netip.AddrPort) *connection {
	c := &connection{}
	side := func(h *Host, local netip.AddrPort) *conn {
		return &conn{network: h.network, connection: c, host: h, local: local, readBy: never, writeBy: never}
	}
	c.client = side(from, from.ephemeral())
	c.server = side(to, at)
	c.client.peer = c.server
	c.server.peer = c.client
	return c
}

func (c *connection) finished() bool { return c.client.closed && c.server.closed }

// review stalls, resumes or ends the connection, as the faults demand now.
func (c *connection) review() {
	n := c.client.network
	effect, affected := n.effect(c.client.host, c.server.host, c.server.local.Port())
	stalled := c.forgotten || (affected && effect == Silence)
	was := c.stalled
	c.stalled = stalled
	for _, side := range []*conn{c.client, c.server} {
		switch {
		case stalled && !was:
			side.loseInFlight()
		case was && !stalled:
			side.retransmit()
		}
	}
	if affected && !stalled {
		err := io.EOF
		if effect == Refuse {
			err = syscall.ECONNRESET
		}
		c.client.breakOff(err)
		c.server.breakOff(err)
	}
}

// A segment is data on its way, or the error that follows the last data.
type segment struct {
	data    []byte
	err     error
	sent    time.Duration
	arrives time.Duration // never while the connection is stalled
}

// conn is one side of a connection.
type conn struct {
	network    *Network
	connection *connection
	peer       *conn
	host       *Host
	local      netip.AddrPort

	reading, writing sync.Mutex

	incoming []segment
	buffered int
	// busyUntil is when the peer will have sent all that it has written.
	busyUntil time.Duration
	closed    bool
	// vanished says that the side is closed without the peer's knowing.
	vanished bool
	// broken says that a reset is among the incoming segments.
	broken          bool
	readBy, writeBy time.Duration
	reader, writer  alarm
}

// receive puts a segment on its way to this side.
func (c *conn) receive(s segment) {
	n := c.network
	s.sent = n.now()
	s.arrives = never
	if !c.connection.stalled {
		s.arrives = c.transmit(len(s.data)) + n.delay(c.peer.host, c.host)
	}
	if c.closed && s.arrives != never {
		c.peer.failAt(s.arrives+n.delay(c.host, c.peer.host), syscall.ECONNRESET)
		return
	}
	c.incoming = append(c.incoming, s)
	c.buffered += len(s.data)
	if len(c.incoming) == 1 {
		c.wakeReader()
	}
}

// transmit returns when the last of so many further bytes leaves the peer.
func (c *conn) transmit(bytes int) time.Duration {
	n := c.network
	c.busyUntil = max(c.busyUntil, n.now())
	if n.Bandwidth > 0 && c.host != c.peer.host {
		c.busyUntil += time.Duration(bytes) * time.Second / time.Duration(n.Bandwidth)
	}
	return c.busyUntil
}

// failAt ends the connection for this side at a given time. What was sent to it before can still be read.
func (c *conn) failAt(at time.Duration, err error) {
	if c.broken || c.closed {
		return
	}
	c.broken = true
	c.incoming = append(c.incoming, segment{err: err, sent: c.network.now(), arrives: at})
	c.wakeReader()
	c.writer.move(c.network, 0)
}

// breakOff ends the connection for this side from somewhere on the way.
func (c *conn) breakOff(err error) {
	c.dropInFlight()
	c.failAt(c.network.now()+c.network.delay(c.peer.host, c.host), err)
}

// dropInFlight discards the data that has not arrived.
func (c *conn) dropInFlight() {
	c.incoming = slices.DeleteFunc(c.incoming, func(s segment) bool { return s.err == nil && s.arrives > c.network.now() })
}

func (c *conn) loseInFlight() {
	for i := range c.incoming {
		if c.incoming[i].arrives > c.network.now() {
			c.incoming[i].arrives = never
		}
	}
	c.wakeReader()
}

// retransmit delivers what was lost when the peer next sends it again.
func (c *conn) retransmit() {
	n := c.network
	first := slices.IndexFunc(c.incoming, func(s segment) bool { return s.arrives == never })
	if first < 0 {
		if c.vanished {
			c.peer.failAt(n.now()+time.Duration(n.random.Int64N(int64(keepAlive))), syscall.ECONNRESET)
		}
		return
	}
	at := c.incoming[first].sent
	for pause := firstRetransmission; at < n.now(); pause = min(2*pause, longestRetransmission) {
		at += pause
	}
	at += n.delay(c.peer.host, c.host)
	if c.closed {
		c.incoming = nil
		c.peer.failAt(at+n.delay(c.host, c.peer.host), syscall.ECONNRESET)
		return
	}
	for i := first; i < len(c.incoming); i++ {
		c.incoming[i].arrives = at
	}
	c.wakeReader()
}

// allArrived keeps a write from failing before a read would. gRPC spins for as long as only its writer has failed.
func (c *conn) allArrived() bool {
	return !slices.ContainsFunc(c.incoming, func(s segment) bool { return s.arrives > c.network.now() })
}

func (c *conn) nextRead() time.Duration {
	if len(c.incoming) == 0 {
		return c.readBy
	}
	return min(c.readBy, c.incoming[0].arrives)
}

func (c *conn) wakeReader() { c.reader.move(c.network, c.nextRead()) }

func (c *conn) Read(p []byte) (int, error) {
	c.reading.Lock()
	defer c.reading.Unlock()
	n := c.network
	n.mu.Lock()
	defer n.mu.Unlock()
	for !c.closed && n.now() < c.nextRead() {
		c.reader.sleep(n, c.nextRead())
	}
	switch {
	case c.closed:
		return 0, opError("read", net.ErrClosed)
	case n.now() >= c.readBy:
		return 0, opError("read", os.ErrDeadlineExceeded)
	case c.incoming[0].err == io.EOF:
		return 0, io.EOF
	case c.incoming[0].err != nil:
		return 0, opError("read", c.incoming[0].err)
	}
	read := 0
	for read < len(p) && len(c.incoming) > 0 && c.incoming[0].err == nil && c.incoming[0].arrives <= n.now() {
		s := &c.incoming[0]
		copied := copy(p[read:], s.data)
		read += copied
		s.data = s.data[copied:]
		if len(s.data) == 0 {
			c.incoming = slices.Delete(c.incoming, 0, 1)
		}
	}
	c.buffered -= read
	c.peer.writer.move(n, 0)
	return read, nil
}

func (c *conn) Write(p []byte) (int, error) {
	c.writing.Lock()
	defer c.writing.Unlock()
	n := c.network
	n.mu.Lock()
	defer n.mu.Unlock()
	for {
		switch {
		case c.closed:
			return 0, opError("write", net.ErrClosed)
		case c.broken && c.allArrived():
			return 0, opError("write", syscall.EPIPE)
		case n.now() >= c.writeBy:
			return 0, opError("write", os.ErrDeadlineExceeded)
		case len(p) == 0, c.broken:
			return len(p), nil
		case c.peer.buffered < n.window():
			c.peer.receive(segment{data: bytes.Clone(p)})
			return len(p), nil
		}
		c.writer.sleep(n, c.writeBy)
	}
}

func (c *conn) Close() error {
	c.network.mu.Lock()
	defer c.network.mu.Unlock()
	if c.closed {
		return opError("close", net.ErrClosed)
	}
	c.close()
	return nil
}

func (c *conn) close() {
	if c.closed {
		return
	}
	c.stop()
	if !c.peer.broken {
		c.peer.receive(segment{err: io.EOF})
	}
}

// vanish is the loss of power. The kernel no longer sends what has not arrived.
func (c *conn) vanish() {
	unacknowledged := slices.DeleteFunc(c.incoming, func(s segment) bool { return s.arrives <= c.network.now() })
	c.vanished = true
	c.stop()
	// The peer keeps sending these, and so learns of the restart.
	c.incoming = unacknowledged
	c.peer.dropInFlight()
	c.peer.wakeReader()
}

func (c *conn) stop() {
	c.closed = true
	c.incoming = nil
	c.buffered = 0
	c.reader.move(c.network, 0)
	c.writer.move(c.network, 0)
	c.peer.writer.move(c.network, 0)
}

func (c *conn) SetDeadline(t time.Time) error {
	_ = c.SetReadDeadline(t) // It has no errors.
	return c.SetWriteDeadline(t)
}

func (c *conn) SetReadDeadline(t time.Time) error {
	c.network.mu.Lock()
	defer c.network.mu.Unlock()
	c.readBy = c.network.deadline(t)
	c.wakeReader()
	return nil
}

func (c *conn) SetWriteDeadline(t time.Time) error {
	c.network.mu.Lock()
	defer c.network.mu.Unlock()
	c.writeBy = c.network.deadline(t)
	c.writer.move(c.network, 0)
	return nil
}

func (c *conn) LocalAddr() net.Addr  { return net.TCPAddrFromAddrPort(c.local) }
func (c *conn) RemoteAddr() net.Addr { return net.TCPAddrFromAddrPort(c.peer.local) }
