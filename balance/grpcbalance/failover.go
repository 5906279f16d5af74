package grpcbalance

import (
	"context"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/resolver"
)

// WithFailover returns credentials that let the option "ping" watch and close connections, which
// gRPC hides from its policies. A failed ping then ends the calls on its connection with
// UNAVAILABLE, so that they can be retried elsewhere. Since this is drastic, a ping fails only if
// its connection has stood still while another server has answered, or the same one on a new connection.
func WithFailover(c credentials.TransportCredentials) credentials.TransportCredentials {
	return failover{c}
}

type failover struct {
	credentials.TransportCredentials
}

func (f failover) Clone() credentials.TransportCredentials {
	return failover{f.TransportCredentials.Clone()}
}

func (f failover) ClientHandshake(ctx context.Context, authority string, conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	if l, ok := credentials.ClientHandshakeInfoFromContext(ctx).Attributes.Value(nodeConnKey{}).(*nodeConn); ok {
		s := &socket{Conn: conn, opened: time.Now()}
		l.socket.Store(s)
		conn = s
	}
	return f.TransportCredentials.ClientHandshake(ctx, authority, conn)
}

type nodeConnKey struct{}

// tag returns addresses that lead ClientHandshake to l.
func (l *nodeConn) tag(addresses []resolver.Address) []resolver.Address {
	addresses = slices.Clone(addresses)
	for i, a := range addresses {
		addresses[i].Attributes = a.Attributes.WithValue(nodeConnKey{}, l)
	}
	return addresses
}

// socket is a connection that records its traffic. A nil socket has none.
type socket struct {
	net.Conn
	opened   time.Time
	lastRead atomic.Int64 // nanoseconds after opened
	written  atomic.Int64
}

func (s *socket) Read(p []byte) (int, error) {
	n, err := s.Conn.Read(p)
	if n > 0 {
		s.lastRead.Store(int64(time.Since(s.opened)))
	}
	return n, err
}

func (s *socket) Write(p []byte) (int, error) {
	n, err := s.Conn.Write(p)
	s.written.Add(int64(n))
	return n, err
}

func (s *socket) heardSince(t time.Time) bool {
	return s != nil && time.Duration(s.lastRead.Load()) >= t.Sub(s.opened)
}

func (s *socket) sent() int64 {
	if s == nil {
		return 0
	}
	return s.written.Load()
}

// uploadBytes is how much must be written during a ping to suggest that it is queued behind an
// upload. Small writes prove nothing, because the kernel buffers them for a long time.
const uploadBytes = 64 << 10

// othersHeardSince reports whether a connected server other than e's has sent anything since t.
func (e *entry) othersHeardSince(t time.Time) bool {
	address := keyOf(e.endpoint)
	e.lb.mu.Lock()
	defer e.lb.mu.Unlock()
	for key, other := range e.lb.entries {
		if l := other.conn.Load(); key.address != address && l.ready.Load() && l.socket.Load().heardSince(t) {
			return true
		}
	}
	return false
}
