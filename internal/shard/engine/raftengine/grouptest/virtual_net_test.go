package grouptest

import (
	"context"
	"errors"
	"net"
	"sync"

	"google.golang.org/grpc/test/bufconn"
)

// linkState says what becomes of the connections that one member opens to another, in both of their directions.
type linkState string

const (
	linkWorks   linkState = ""
	linkSilent  linkState = "silent"
	linkRefused linkState = "refused"
	// linkClosed accepts connections and closes them, as a proxy does.
	linkClosed linkState = "closed"
)

type link struct{ from, to string }

// virtualNet is a network in memory, on which a member's address is its name.
type virtualNet struct {
	mu        sync.Mutex
	changed   sync.Cond
	listeners map[string]*bufconn.Listener
	links     map[link]linkState
	conns     map[*virtualConn]bool
}

func newVirtualNet() *virtualNet {
	n := &virtualNet{listeners: map[string]*bufconn.Listener{}, links: map[link]linkState{}, conns: map[*virtualConn]bool{}}
	n.changed.L = &n.mu
	return n
}

func (n *virtualNet) listen(name string) net.Listener {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.listeners[name] = bufconn.Listen(1 << 16)
	return n.listeners[name]
}

func (n *virtualNet) set(from, to string, state linkState) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.links[link{from, to}] = state
	for c := range n.conns {
		if c.link == (link{from, to}) && (state == linkRefused || state == linkClosed) {
			_ = c.Conn.Close()
		}
	}
	n.changed.Broadcast()
}

func (n *virtualNet) dialer(from string) func(context.Context, string) (net.Conn, error) {
	return func(ctx context.Context, to string) (net.Conn, error) {
		n.mu.Lock()
		state := n.links[link{from, to}]
		listener := n.listeners[to]
		n.mu.Unlock()
		if state == linkRefused || listener == nil {
			return nil, errors.New("connection refused")
		}
		inner, err := listener.DialContext(ctx)
		if err != nil {
			return nil, err
		}
		if state == linkClosed {
			_ = inner.Close()
		}
		c := &virtualConn{Conn: inner, net: n, link: link{from, to}}
		n.mu.Lock()
		defer n.mu.Unlock()
		n.conns[c] = true
		return c, nil
	}
}

// virtualConn is the end of a connection at the member that has opened it.
type virtualConn struct {
	net.Conn
	net  *virtualNet
	link link
	// held was written while the link was silent. virtualNet.mu guards it and lost.
	held []byte
	// lost says that the connection stays silent even if its link works again.
	lost bool
}

func (c *virtualConn) silent() bool {
	return c.net.conns[c] && (c.lost || c.net.links[c.link] == linkSilent)
}

func (c *virtualConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	for c.silent() {
		c.net.changed.Wait()
	}
	return n, err
}

// Write does not wait for a silent link, because a socket has a buffer.
func (c *virtualConn) Write(b []byte) (int, error) {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	if !c.silent() && c.held == nil {
		return c.Conn.Write(b)
	}
	if c.held == nil {
		go c.deliverLater()
	}
	c.held = append(c.held, b...)
	return len(b), nil
}

func (c *virtualConn) deliverLater() {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	for c.silent() {
		c.net.changed.Wait()
	}
	_, _ = c.Conn.Write(c.held) // The reader learns of an error.
	c.held = nil
}

func (c *virtualConn) Close() error {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	delete(c.net.conns, c)
	c.net.changed.Broadcast()
	return c.Conn.Close()
}
