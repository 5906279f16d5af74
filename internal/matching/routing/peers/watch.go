package peers

import (
	"context"
	"net"
	"slices"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/switchyard-dev/switchyard/internal/net/silence"
)

// transport is one of the two ways of a connection.
type transport struct {
	calls  atomic.Int64 // in progress
	socket atomic.Pointer[silence.Conn]
}

func (t *transport) awaited() bool { return t.calls.Load() > 0 }

// closeIfIdle leaves a socket with calls to its own watch.
func (t *transport) closeIfIdle() {
	if socket := t.socket.Load(); socket != nil && !t.awaited() {
		_ = socket.Close() // It may be closed already.
	}
}

// connectWatched returns a connection on which no call waits through a silence.
func (p *Peers) connectWatched(address string) (*connection, error) {
	c := &connection{level: p.o.Level}
	silent := func() {
		p.log.Warn("replacing a silent connection to a matching node", "address", address, "silent_for", p.o.Silence)
		c.doubted.Store(true)
		// The calls are about to be repeated, and must not wait as long again on the other socket, which is probably dead too.
		c.viaGRPC.closeIfIdle()
		c.viaStream.closeIfIdle()
	}
	watch := func(t *transport, ping func(context.Context)) func(net.Conn) net.Conn {
		return func(conn net.Conn) net.Conn {
			socket := silence.Watch(conn, silence.Options{Limit: p.o.Silence, Awaited: t.awaited, Ping: ping, Silent: silent})
			t.socket.Store(socket)
			return socket
		}
	}
	err := c.open(address, slices.Concat(p.o.DialOptions, []grpc.DialOption{
		connectWithin(p.o.Silence, p.o.Silence/2),
		grpc.WithTransportCredentials(watchedCredentials{p.o.Credentials, watch(&c.viaGRPC, c.pingGRPC)}),
	}))
	if err != nil {
		return nil, err
	}
	if p.o.Stream != nil {
		c.stream = p.o.Stream(address, watch(&c.viaStream, func(context.Context) { c.stream.Ping() }))
	}
	return c, nil
}

// pingGRPC makes a call, because gRPC's own pings are at least 10 s apart. Nodes answer that they lack the service.
func (c *connection) pingGRPC(ctx context.Context) {
	_, _ = healthpb.NewHealthClient(c.ClientConn).Check(ctx, &healthpb.HealthCheckRequest{}) // The socket sees the answer.
}

// watchedCredentials get at gRPC's sockets, whichever dialer has made them.
type watchedCredentials struct {
	credentials.TransportCredentials
	watch func(net.Conn) net.Conn
}

func (w watchedCredentials) ClientHandshake(ctx context.Context, authority string, conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	socket := w.watch(conn)
	secured, info, err := w.TransportCredentials.ClientHandshake(ctx, authority, socket)
	if err != nil {
		_ = socket.Close() // This ends the watch.
	}
	return secured, info, err
}

func (w watchedCredentials) Clone() credentials.TransportCredentials {
	return watchedCredentials{w.TransportCredentials.Clone(), w.watch}
}
