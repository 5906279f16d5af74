package network

import (
	"context"
	"net"
	"net/netip"
	"os"
	"syscall"
	"time"
)

// firstEphemeralPort is where a host's own choice of ports begins.
const firstEphemeralPort = 32768

// A Host is a machine with one IP address. It implements sockets.Network.
type Host struct {
	network   *Network
	ip        netip.Addr
	off       bool
	listeners map[uint16]*listener
	inboxes   map[uint16]*Inbox
	ports     int // ephemeral ports used so far
	dials     int64
}

// Host adds a machine.
func (n *Network) Host(ip netip.Addr) *Host {
	n.mu.Lock()
	defer n.mu.Unlock()
	h := &Host{network: n, ip: ip, listeners: map[uint16]*listener{}, inboxes: map[uint16]*Inbox{}}
	n.hosts[ip] = h
	return h
}

// Address returns "ip:port".
func (h *Host) Address(port uint16) string { return netip.AddrPortFrom(h.ip, port).String() }

// Dials counts the connections that the host has tried to open.
func (h *Host) Dials() int64 {
	h.network.mu.Lock()
	defer h.network.mu.Unlock()
	return h.dials
}

// CloseAll closes all sockets, as the kernel does when their process dies.
func (h *Host) CloseAll() {
	h.network.mu.Lock()
	defer h.network.mu.Unlock()
	h.endSockets((*conn).close)
}

// PowerOff forgets all sockets without a word to their peers. The host is silent until PowerOn.
func (h *Host) PowerOff() {
	h.network.mu.Lock()
	defer h.network.mu.Unlock()
	h.off = true
	h.endSockets((*conn).vanish)
	h.network.review()
}

// PowerOn undoes PowerOff.
func (h *Host) PowerOn() {
	h.network.mu.Lock()
	defer h.network.mu.Unlock()
	h.off = false
	h.network.review()
}

func (h *Host) endSockets(end func(*conn)) {
	clear(h.listeners)
	clear(h.inboxes)
	for _, c := range h.network.conns {
		for _, side := range []*conn{c.client, c.server} {
			if side.host == h {
				end(side)
			}
		}
	}
}

func (h *Host) ephemeral() netip.AddrPort {
	h.ports++
	return netip.AddrPortFrom(h.ip, uint16(firstEphemeralPort+h.ports%firstEphemeralPort))
}

func opError(op string, err error) error { return &net.OpError{Op: op, Net: "tcp", Err: err} }

// Dial connects to "ip:port".
func (h *Host) Dial(ctx context.Context, address string) (net.Conn, error) {
	to, err := netip.ParseAddrPort(address)
	if err != nil {
		return nil, opError("dial", err)
	}
	n := h.network
	n.mu.Lock()
	h.dials++
	target := n.hosts[to.Addr()]
	wait := n.delay(h, target) + n.delay(target, h)
	n.mu.Unlock()
	if target == nil {
		return nil, opError("dial", syscall.EHOSTUNREACH)
	}
	// Linux repeats a SYN after 1, 3, 7 s and so on, six times.
	for pause := time.Second; pause <= 128*time.Second; pause *= 2 {
		select {
		case <-ctx.Done():
			return nil, opError("dial", ctx.Err())
		case <-time.After(wait):
		}
		if c, err := h.connect(target, to); c != nil || err != nil {
			return c, err
		}
		wait = pause
	}
	return nil, opError("dial", syscall.ETIMEDOUT)
}

// connect returns neither a connection nor an error if the target stays silent.
func (h *Host) connect(target *Host, to netip.AddrPort) (net.Conn, error) {
	n := h.network
	n.mu.Lock()
	defer n.mu.Unlock()
	effect, affected := n.effect(h, target, to.Port())
	l := target.listeners[to.Port()]
	switch {
	case affected && effect == Silence:
		return nil, nil
	case affected && effect == AcceptAndClose:
		c := newConnection(h, target, to)
		c.server.close()
		return c.client, nil
	case affected, l == nil:
		return nil, opError("dial", syscall.ECONNREFUSED)
	}
	c := newConnection(h, target, to)
	n.conns = append(n.conns, c)
	l.backlog = append(l.backlog, c.server)
	l.alarm.move(n, 0)
	return c.client, nil
}

// Listen binds a port. The host in the address is only reported back, since a Host has one IP address.
func (h *Host) Listen(address string) (net.Listener, error) {
	at, err := netip.ParseAddrPort(address)
	if err != nil {
		return nil, opError("listen", err)
	}
	h.network.mu.Lock()
	defer h.network.mu.Unlock()
	if at.Port() == 0 {
		at = netip.AddrPortFrom(at.Addr(), h.ephemeral().Port())
	}
	if h.listeners[at.Port()] != nil {
		return nil, opError("listen", syscall.EADDRINUSE)
	}
	l := &listener{host: h, at: at, deadline: never}
	h.listeners[at.Port()] = l
	return l, nil
}

// listener allows one Accept at a time.
type listener struct {
	host     *Host
	at       netip.AddrPort
	backlog  []*conn
	deadline time.Duration
	alarm    alarm
}

func (l *listener) open() bool { return l.host.listeners[l.at.Port()] == l }

func (l *listener) Accept() (net.Conn, error) {
	n := l.host.network
	n.mu.Lock()
	defer n.mu.Unlock()
	for {
		switch {
		case !l.open():
			return nil, opError("accept", net.ErrClosed)
		case n.now() >= l.deadline:
			return nil, opError("accept", os.ErrDeadlineExceeded)
		case len(l.backlog) > 0:
			c := l.backlog[0]
			l.backlog = l.backlog[1:]
			return c, nil
		}
		l.alarm.sleep(n, l.deadline)
	}
}

func (l *listener) Close() error {
	n := l.host.network
	n.mu.Lock()
	defer n.mu.Unlock()
	if !l.open() {
		return opError("close", net.ErrClosed)
	}
	delete(l.host.listeners, l.at.Port())
	for _, c := range l.backlog {
		c.close()
	}
	l.alarm.move(n, 0)
	return nil
}

func (l *listener) SetDeadline(t time.Time) error {
	n := l.host.network
	n.mu.Lock()
	defer n.mu.Unlock()
	l.deadline = n.deadline(t)
	l.alarm.move(n, 0)
	return nil
}

func (l *listener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.at) }
