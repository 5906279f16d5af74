package transport

import (
	"context"
	"net"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/balance"
	"github.com/switchyard-dev/switchyard/internal/net/link"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

const (
	// An endpoint whose calls have heard nothing is looked at every watchEvery. It is pinged after one such period, gets no new calls
	// after two, and loses its connection after silentPeriods if another one answers. That ends its calls, which are then retried.
	// That is within 3.5 s, by when a silent master has been replaced.
	watchEvery    = 700 * time.Millisecond
	silentPeriods = 4
	// avoidFor is how long hints at a node are ignored after a call has failed there.
	avoidFor = time.Second
	// askNameEvery is how many periods pass before a node that has not told its name is asked again.
	askNameEvery = 5
)

// endpoint is one address of Nodes.
type endpoint struct {
	nodes   *Nodes
	link    *link.Client
	options link.ClientOptions // of link
	node    atomic.Pointer[balance.Node]

	calls, traffic   atomic.Int64 // in progress, and signs of life so far
	failedAt         atomic.Pointer[time.Time]
	silent, unlisted atomic.Bool

	// These are guarded by the lock of nodes.
	tried, connected bool
	name             string
}

func newEndpoint(n *Nodes, address string) *endpoint {
	e := &endpoint{nodes: n}
	host := address
	if n.o.Resolver.Scheme() != ListScheme {
		host = n.o.Target.Endpoint()
	}
	o := n.o.Link
	o.Dial = link.Secure(host, n.o.TLS, func(ctx context.Context) (net.Conn, error) {
		c, err := n.o.Dial(address)(ctx)
		if err != nil {
			return nil, err
		}
		return countingConn{c, &e.traffic}, nil
	})
	e.options = o
	e.link = link.NewClient(o)
	return e
}

func (e *endpoint) invoke(ctx context.Context, method string, args, reply any, opts []grpc.CallOption) error {
	e.calls.Add(1)
	defer e.calls.Add(-1)
	err := e.nodes.o.Renewal.invoke(ctx, e.link, method, args, reply, opts)
	if failed(err) {
		e.failedAt.Store(new(time.Now()))
	}
	return err
}

// avoided reports whether hints at the endpoint are ignored for now.
func (e *endpoint) avoided() bool {
	at := e.failedAt.Load()
	return e.silent.Load() || (at != nil && time.Since(*at) < avoidFor)
}

// wanted reports whether the address is still listed, or has calls to finish.
func (e *endpoint) wanted() bool { return !e.unlisted.Load() || e.calls.Load() > 0 }

// stayConnected reconnects with backoff for as long as the endpoint is wanted.
func (e *endpoint) stayConnected() {
	defer e.link.Close()
	n := e.nodes
	first := pace.Doubling(50*time.Millisecond, 2*time.Second)
	for pause := first; e.wanted(); {
		if conn, err := e.link.Connect(n.life); err == nil {
			n.update(func() { e.connected = true })
			began := time.Now()
			e.watch(conn)
			if time.Since(began) > watchEvery {
				pause = first
			}
		}
		n.update(func() {
			e.tried = true
			e.connected = false
			e.name = ""
		})
		n.resolveAgain()
		if !pause.Sleep(n.life) {
			return
		}
	}
}

// watch returns when a connection takes no more calls.
func (e *endpoint) watch(conn link.Connection) {
	defer e.silent.Store(false)
	ticker := time.NewTicker(watchEvery)
	defer ticker.Stop()
	named := e.askName()
	var lastTraffic, othersTraffic int64
	for period, quiet := 0, 0; e.wanted(); period++ {
		select {
		case <-e.nodes.life.Done():
			return
		case <-conn.Drained():
			return
		case <-ticker.C:
		}
		if now := e.traffic.Load(); now != lastTraffic || (quiet == 0 && e.calls.Load() == 0) {
			lastTraffic = now
			quiet = 0
		} else {
			quiet++
		}
		e.setSilent(quiet > 1)
		switch {
		case quiet == 0:
			if !named && period%askNameEvery == 0 {
				named = e.askName()
			}
		case quiet == 1:
			e.link.Ping()
		default:
			before := othersTraffic
			othersTraffic = e.pingOthers()
			// The connection is closed only while another one shows life. If all are silent, its calls have nowhere better to go.
			if quiet >= silentPeriods && (othersTraffic != before || e.answersAnew()) {
				_ = conn.Close()
			}
		}
	}
}

// answersAnew reports whether the node answers on a new connection. After a restart of its machine, TCP can take as long as
// the outage has lasted to find out that the old one is dead.
func (e *endpoint) answersAnew() bool {
	ctx, cancel := context.WithTimeout(e.nodes.life, watchEvery)
	defer cancel()
	return connects(ctx, e.options)
}

func (e *endpoint) setSilent(silent bool) {
	if node := e.node.Load(); e.silent.Swap(silent) != silent && node != nil {
		if silent {
			node.SetStatus(balance.Busy)
		} else {
			node.SetStatus(balance.Open)
		}
	}
}

// pingOthers returns the traffic of the other endpoints so far.
func (e *endpoint) pingOthers() (traffic int64) {
	e.nodes.mu.Lock()
	defer e.nodes.mu.Unlock()
	for _, other := range e.nodes.endpoints {
		if other != e {
			traffic += other.traffic.Load()
			other.link.Ping()
		}
	}
	return traffic
}

// askName asks which node this is, and reports whether that is settled. The call also shows the server that the connection has an
// owner, so that it stays open while others get all the work.
func (e *endpoint) askName() bool {
	ctx, cancel := context.WithTimeout(e.nodes.life, watchEvery)
	defer cancel()
	var info v1.GetServerInfoResponse
	err := e.nodes.o.Renewal.invoke(ctx, e.link, v1.ServerService_GetServerInfo_FullMethodName, &v1.GetServerInfoRequest{}, &info, nil)
	e.nodes.update(func() { e.name = info.Node })
	return !failed(err)
}

// countingConn counts the signs that a connection is alive: whatever is read, and the progress of a large write, behind which a ping
// has to wait. Small writes prove nothing, because the kernel buffers them for a long time.
type countingConn struct {
	net.Conn
	traffic *atomic.Int64
}

func (w countingConn) Read(p []byte) (int, error) {
	n, err := w.Conn.Read(p)
	if n > 0 {
		w.traffic.Add(1)
	}
	return n, err
}

func (w countingConn) Write(p []byte) (sent int, err error) {
	const large, piece = 16 << 10, 128 << 10 // TLS writes at most about the first at once.
	for n := 0; sent < len(p) && err == nil; sent += n {
		if n, err = w.Conn.Write(p[sent:min(len(p), sent+piece)]); n >= large {
			w.traffic.Add(1)
		}
	}
	return sent, err
}
