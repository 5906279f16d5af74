package transport

import (
	"context"
	"crypto/tls"
	"net"
	"sync/atomic"

	"google.golang.org/grpc"

	"github.com/switchyard-dev/switchyard/internal/net/link"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// LoneLink is the link to a server that has one address. It gives up a connection that has fallen silent, but only if the
// server answers on a new one: the calls to a server that is paused or slow have nowhere better to go.
type LoneLink struct {
	client *link.Client
	trial  link.ClientOptions // of a connection that is not watched
	calls  atomic.Int64       // in progress
}

// NewLoneLink returns a link that connects at its first call. config is nil without TLS.
func NewLoneLink(address string, o link.ClientOptions, config func() *tls.Config, dial link.Dialer) *LoneLink {
	l := &LoneLink{trial: o}
	l.trial.Dial = link.Secure(address, config, dial)
	o.Dial = link.Secure(address, config, func(ctx context.Context) (net.Conn, error) {
		conn, err := dial(ctx)
		if err != nil {
			return nil, err
		}
		open, closed := context.WithCancel(context.Background())
		watched := watchedConn{countingConn{conn, new(atomic.Int64)}, closed}
		go l.watch(open, watched)
		return watched, nil
	})
	l.client = link.NewClient(o)
	return l
}

// Close ends the connection. Calls in progress fail.
func (l *LoneLink) Close() error { return l.client.Close() }

func (l *LoneLink) invoke(ctx context.Context, r Renewal, method string, args, reply any, opts []grpc.CallOption) error {
	l.calls.Add(1)
	defer l.calls.Add(-1)
	return r.invoke(ctx, l.client, method, args, reply, opts)
}

// watchedConn tells its watcher when it is closed.
type watchedConn struct {
	countingConn
	closed context.CancelFunc
}

func (c watchedConn) Close() error {
	c.closed()
	return c.Conn.Close()
}

// watch counts periods instead of time, so that a pause of this process is not held against the server.
func (l *LoneLink) watch(open context.Context, conn watchedConn) {
	var lastTraffic int64
	for quiet := 0; pace.Sleep(open, watchEvery); {
		// A ping is followed up even if all callers give up, or those with short deadlines would never get a new connection.
		if now := conn.traffic.Load(); now != lastTraffic || (quiet == 0 && l.calls.Load() == 0) {
			lastTraffic = now
			quiet = 0
			continue
		}
		quiet++
		switch quiet {
		case 1:
			l.client.Ping()
		case silentPeriods - 1:
			// A server that was paused answers on both connections, so the old one gets another period.
			if !connects(open, l.trial) {
				quiet--
			}
		case silentPeriods:
			_ = conn.Close() // Its calls get the errors.
		}
	}
}

// connects reports whether a server answers on a new connection.
func connects(ctx context.Context, o link.ClientOptions) bool {
	trial := link.NewClient(o)
	defer trial.Close()
	_, err := trial.Connect(ctx)
	return err == nil
}
