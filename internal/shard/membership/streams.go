package membership

import (
	"errors"
	"io"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/switchyard-dev/switchyard/internal/net/port"
)

// DefaultMaxConns is the default of Options.MaxConns.
const DefaultMaxConns = 64

// maxStreamBytes has room for MaxEntries and a thousand nodes. memberlist would buffer 20 MiB before
// it checks the secret.
const maxStreamBytes = 4 << 20

type limitedConn struct {
	net.Conn
	rest io.Reader
}

func (c limitedConn) Read(p []byte) (int, error) { return c.rest.Read(p) }

// boundedTransport passes the incoming TCP connections of a transport through a port, because
// memberlist accepts any number of them. A node needs one only for a moment, so all may give way.
type boundedTransport struct {
	memberlist.NodeAwareTransport
	port    *port.Port
	streams chan net.Conn
	done    chan struct{}
	passing sync.WaitGroup
}

func bound(inner memberlist.NodeAwareTransport, conns int, timeout time.Duration, logger *slog.Logger) (_ *boundedTransport, err error) {
	t := &boundedTransport{NodeAwareTransport: inner, streams: make(chan net.Conn), done: make(chan struct{})}
	t.port, err = port.New(port.Options{
		Listener: streamListener{inner, t.done}, Distrust: true, HelloTimeout: timeout,
		MaxConns: conns, MaxConnsPerAddress: conns, Logger: logger,
	})
	if err != nil {
		return nil, errors.Join(err, inner.Shutdown())
	}
	// Gossip has no preface, so the port sorts it with HTTP/1.
	t.port.HTTP2().Close()
	t.port.Link().Close()
	t.passing.Go(func() {
		for {
			c, err := t.port.HTTP1().Accept()
			if err != nil {
				return
			}
			select {
			case t.streams <- limitedConn{c, io.LimitReader(c, maxStreamBytes)}:
			case <-t.done:
				c.Close()
			}
		}
	})
	return t, nil
}

func (t *boundedTransport) StreamCh() <-chan net.Conn { return t.streams }

func (t *boundedTransport) Shutdown() error {
	defer t.passing.Wait()
	return t.port.Close()
}

// streamListener is a transport as a net.Listener.
type streamListener struct {
	transport memberlist.Transport
	done      chan struct{}
}

func (l streamListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.transport.StreamCh():
		return c, nil
	case <-l.done:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener. The transport stops only once its last connection has been accepted.
func (l streamListener) Close() error {
	defer close(l.done)
	return l.transport.Shutdown()
}

// Addr implements net.Listener. A transport does not tell where it listens.
func (streamListener) Addr() net.Addr { return &net.TCPAddr{} }
