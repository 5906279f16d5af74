package node

import (
	"context"
	"net"
	"sync"
	"time"

	"github.com/switchyard-dev/switchyard/internal/cluster/admin"
	"github.com/switchyard-dev/switchyard/internal/net/port"
	"github.com/switchyard-dev/switchyard/internal/net/sockets"
	"github.com/switchyard-dev/switchyard/internal/shard/membership"
)

// locatedDialTime is how long a node's gossip address gets before its name is tried.
const locatedDialTime = time.Second

// locator connects to nodes that advertise a host name at the IP address from which they gossip. When a node moves,
// gossip knows at once, while DNS may lead nowhere, or to another node, for as long as it caches.
type locator struct {
	network sockets.Network

	mu    sync.Mutex
	hosts map[string]*location // by advertised address
}

// location is where a node was last seen. stays ends when it is seen elsewhere.
type location struct {
	ip    string // empty until gossip has told it
	stays context.Context
	moved context.CancelFunc
}

// followsGossip reports whether nodes can be expected to serve on the host from which they gossip. Others may keep
// the two on separate networks.
func (o Options) followsGossip() bool {
	return o.Shape != admin.Shape{} || o.Advertise != "" && port.Host(o.Advertise) == port.Host(o.Gossip.Advertise)
}

// locate returns the location of a node, which it first replaces if ip is news.
func (l *locator) locate(address, ip string) *location {
	l.mu.Lock()
	defer l.mu.Unlock()
	at := l.hosts[address]
	if at != nil && (ip == "" || ip == at.ip) {
		return at
	}
	if at != nil {
		at.moved()
	}
	at = &location{ip: ip}
	at.stays, at.moved = context.WithCancel(context.Background())
	l.hosts[address] = at
	return at
}

// follow keeps the locations up to date until ctx ends.
func (l *locator) follow(ctx context.Context, members *membership.Membership) {
	changes := members.Subscribe(0)
	defer changes.Close()
	for {
		select {
		case <-changes.C():
		case <-ctx.Done():
			return
		}
		for _, n := range members.View().Nodes() {
			if net.ParseIP(port.Host(n.InternalAddress)) == nil {
				l.locate(n.InternalAddress, port.Host(members.GossipAddress(n.Name)))
			}
		}
	}
}

// dial connects to a node. It starts over when the node turns up elsewhere.
func (l *locator) dial(ctx context.Context, address string) (net.Conn, error) {
	for {
		at := l.locate(address, "")
		conn, err := at.dial(ctx, l.network, address)
		if err == nil {
			open, closed := context.WithCancel(context.Background())
			go l.closeWhenMoved(open, conn, address, at)
			return locatedConn{conn, closed}, nil
		}
		if at.stays.Err() == nil || ctx.Err() != nil {
			return nil, err
		}
	}
}

func (at *location) dial(ctx context.Context, network sockets.Network, address string) (net.Conn, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(at.stays, cancel)()
	if _, number, _ := net.SplitHostPort(address); at.ip != "" {
		located, cancel := context.WithTimeout(ctx, locatedDialTime)
		defer cancel()
		if conn, err := network.Dial(located, net.JoinHostPort(at.ip, number)); err == nil {
			return conn, nil
		}
	}
	return network.Dial(ctx, address)
}

// closeWhenMoved closes a connection once gossip has its node at another IP address.
func (l *locator) closeWhenMoved(open context.Context, conn net.Conn, address string, at *location) {
	for {
		select {
		case <-open.Done():
			return
		case <-at.stays.Done():
		}
		// The name may have led to the new place before gossip did.
		if at = l.locate(address, ""); at.ip != port.Host(conn.RemoteAddr().String()) {
			conn.Close()
			return
		}
	}
}

type locatedConn struct {
	net.Conn
	closed context.CancelFunc
}

func (c locatedConn) Close() error {
	c.closed()
	return c.Conn.Close()
}
