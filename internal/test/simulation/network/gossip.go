package network

import (
	"context"
	"net"
	"net/netip"
	"time"

	"github.com/hashicorp/memberlist"
)

// gossip is memberlist's transport on a host.
type gossip struct {
	inbox    *Inbox
	listener net.Listener
	packets  chan *memberlist.Packet
	streams  chan net.Conn
	done     chan struct{}
}

// Gossip binds a port for UDP and TCP. Call it in the process that uses the transport, because it starts goroutines.
func (h *Host) Gossip(port uint16) (memberlist.NodeAwareTransport, error) {
	inbox, err := h.ListenUDP(port)
	if err != nil {
		return nil, err
	}
	listener, err := h.Listen(h.Address(port))
	if err != nil {
		inbox.Close()
		return nil, err
	}
	g := &gossip{inbox, listener, make(chan *memberlist.Packet), make(chan net.Conn), make(chan struct{})}
	go g.receive()
	go g.accept()
	return g, nil
}

func (g *gossip) receive() {
	for {
		data, from, err := g.inbox.Receive()
		if err != nil {
			return
		}
		select {
		case g.packets <- &memberlist.Packet{Buf: data, From: net.UDPAddrFromAddrPort(from), Timestamp: time.Now()}:
		case <-g.done:
		}
	}
}

func (g *gossip) accept() {
	for {
		c, err := g.listener.Accept()
		if err != nil {
			return
		}
		select {
		case g.streams <- c:
		case <-g.done:
			c.Close()
		}
	}
}

func (g *gossip) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	return g.inbox.host.ip.AsSlice(), int(g.inbox.port), nil
}

func (g *gossip) WriteTo(data []byte, address string) (time.Time, error) {
	to, err := netip.ParseAddrPort(address)
	if err == nil {
		g.inbox.Send(data, to)
	}
	return time.Now(), err
}

func (g *gossip) DialTimeout(address string, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return g.inbox.host.Dial(ctx, address)
}

func (g *gossip) WriteToAddress(data []byte, to memberlist.Address) (time.Time, error) {
	return g.WriteTo(data, to.Addr)
}

func (g *gossip) DialAddressTimeout(to memberlist.Address, timeout time.Duration) (net.Conn, error) {
	return g.DialTimeout(to.Addr, timeout)
}

func (g *gossip) PacketCh() <-chan *memberlist.Packet { return g.packets }

func (g *gossip) StreamCh() <-chan net.Conn { return g.streams }

func (g *gossip) Shutdown() error {
	close(g.done)
	g.inbox.Close()
	return g.listener.Close()
}
