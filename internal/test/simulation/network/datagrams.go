package network

import (
	"bytes"
	"net"
	"net/netip"
	"slices"
	"syscall"
	"time"
)

// inboxSize is how many datagrams a socket holds. Further ones are lost, as they are while a process is paused.
const inboxSize = 256

// An Inbox is a UDP socket. It allows one Receive at a time.
type Inbox struct {
	host    *Host
	port    uint16
	waiting []datagram // by time of arrival
	alarm   alarm
}

type datagram struct {
	data    []byte
	from    netip.AddrPort
	arrives time.Duration
}

// ListenUDP binds a port.
func (h *Host) ListenUDP(port uint16) (*Inbox, error) {
	h.network.mu.Lock()
	defer h.network.mu.Unlock()
	if h.inboxes[port] != nil {
		return nil, syscall.EADDRINUSE
	}
	h.inboxes[port] = &Inbox{host: h, port: port}
	return h.inboxes[port], nil
}

// Send sends a datagram, which may be lost or overtaken.
func (b *Inbox) Send(data []byte, to netip.AddrPort) {
	n := b.host.network
	n.mu.Lock()
	defer n.mu.Unlock()
	target := n.hosts[to.Addr()]
	if target == nil || n.drops(b.host, target) {
		return
	}
	inbox := target.inboxes[to.Port()]
	if inbox == nil || len(inbox.waiting) >= inboxSize {
		return
	}
	d := datagram{bytes.Clone(data), netip.AddrPortFrom(b.host.ip, b.port), n.now() + n.delay(b.host, target)}
	at := len(inbox.waiting)
	for at > 0 && inbox.waiting[at-1].arrives > d.arrives {
		at--
	}
	inbox.waiting = slices.Insert(inbox.waiting, at, d)
	inbox.alarm.move(n, inbox.waiting[0].arrives)
}

// Receive waits for a datagram.
func (b *Inbox) Receive() (data []byte, from netip.AddrPort, err error) {
	n := b.host.network
	n.mu.Lock()
	defer n.mu.Unlock()
	for b.host.inboxes[b.port] == b {
		if len(b.waiting) == 0 {
			b.alarm.sleep(n, never)
			continue
		}
		d := b.waiting[0]
		if d.arrives <= n.now() {
			b.waiting = slices.Delete(b.waiting, 0, 1)
			return d.data, d.from, nil
		}
		b.alarm.sleep(n, d.arrives)
	}
	return nil, from, net.ErrClosed
}

// Close frees the port.
func (b *Inbox) Close() {
	n := b.host.network
	n.mu.Lock()
	defer n.mu.Unlock()
	if b.host.inboxes[b.port] == b {
		delete(b.host.inboxes, b.port)
	}
	b.alarm.move(n, 0)
}
