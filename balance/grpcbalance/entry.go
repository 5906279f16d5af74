package grpcbalance

import (
	"cmp"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/balancer"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/resolver"

	"github.com/switchyard-dev/switchyard/balance"
)

// entry is one replica of an endpoint with its connection.
type entry struct {
	lb       *lb
	endpoint resolver.Endpoint
	node     atomic.Pointer[balance.Node]
	conn     atomic.Pointer[nodeConn]
	wanted   atomic.Bool // an aperture asked for the connection

	// Under lb.mu.
	state  connectivity.State
	failed bool // the last attempt to connect failed; until one succeeds
	slow   bool // connecting for longer than balance.SlowConnect
	gone   bool
	began  time.Time // of the last attempt to connect
}

// renew gives the entry a new, idle connection. lb.mu must be held.
func (e *entry) renew() error {
	l := &nodeConn{settled: make(chan struct{}, 1), closed: make(chan struct{})}
	//lint:ignore SA1019 Only its way to take several addresses will change; there is no other.
	sc, err := e.lb.cc.NewSubConn(l.tag(e.endpoint.Addresses), balancer.NewSubConnOptions{
		HealthCheckEnabled: true,
		StateListener:      func(s balancer.SubConnState) { e.changed(l, s) },
	})
	if err != nil {
		return err
	}
	l.sc = sc
	e.state = connectivity.Idle
	if old := e.conn.Swap(l); old != nil {
		old.shutdown()
	}
	return nil
}

// drop gives up the connection; what is under way on it may end. lb.mu must be
// held.
func (e *entry) drop() {
	e.gone = true
	e.conn.Load().shutdown()
}

// connect starts connecting if the connection is idle.
func (e *entry) connect() { e.conn.Load().connect(e.lb.limit.Load()) }

// warm is connect for a connection of an aperture that no request needs yet.
func (e *entry) warm() { e.conn.Load().connect(cmp.Or(e.lb.limit.Load(), eagerConnects)) }

// changed is called by gRPC, one call at a time, when the connection changes.
func (e *entry) changed(l *nodeConn, s balancer.SubConnState) {
	b := e.lb
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed || e.gone || e.conn.Load() != l || s.ConnectivityState == connectivity.Shutdown {
		return
	}
	if n := e.node.Load(); n != nil && e.state == connectivity.Connecting {
		n.RecordConnect(time.Since(e.began), s.ConnectivityState == connectivity.Ready)
		l.settle()
	}
	e.state = s.ConnectivityState
	e.slow = false
	l.ready.Store(e.state == connectivity.Ready)
	switch e.state {
	case connectivity.Ready:
		e.failed = false
	case connectivity.TransientFailure:
		e.failed = true
		b.lastErr = s.ConnectionError
		b.cc.ResolveNow(resolver.ResolveNowOptions{})
	case connectivity.Idle:
		l.phase.Store(phaseIdle)
		if !e.failed {
			// The server went away: perhaps the resolver knows of others.
			b.cc.ResolveNow(resolver.ResolveNowOptions{})
		}
		if !b.aperture.Load() || e.wanted.Load() {
			e.connect()
		}
	case connectivity.Connecting:
		e.began = time.Now()
		if b.aperture.Load() {
			time.AfterFunc(balance.SlowConnect, func() { e.tooSlow(l) })
		}
	}
	e.setStatus()
	b.publish()
}

func (e *entry) tooSlow(l *nodeConn) {
	e.lb.mu.Lock()
	defer e.lb.mu.Unlock()
	if !e.lb.closed && !e.gone && e.conn.Load() == l && e.state == connectivity.Connecting {
		e.slow = true
		e.setStatus()
	}
}

// setStatus tells the balancer what is known of the connection. An aperture takes
// endpoints without a connection as good until the contrary is shown: those
// outside of it are not connected on purpose. lb.mu must be held.
func (e *entry) setStatus() {
	n := e.node.Load()
	if n == nil {
		return
	}
	status := balance.Busy
	if e.state == connectivity.Ready || e.lb.aperture.Load() && !e.failed && !e.slow {
		status = balance.Open
	}
	n.SetStatus(status)
}

// connections does what an aperture wants done.
type connections struct{}

func (connections) Connect(n *balance.Node) {
	e := n.Value().(*entry)
	e.wanted.Store(true)
	e.warm()
}

func (connections) Release(n *balance.Node) {
	e := n.Value().(*entry)
	e.wanted.Store(false)
	// The balancer must not be called from here, and lb.mu may be held.
	go e.release()
}

func (e *entry) release() {
	b := e.lb
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed || e.gone || e.wanted.Load() || e.state == connectivity.Idle {
		return
	}
	e.disconnect()
}

// disconnect replaces the connection with an idle one. lb.mu must be held.
func (e *entry) disconnect() {
	if err := e.renew(); err != nil {
		logger.Errorf("endpoint %s: %v", keyOf(e.endpoint), err)
		return
	}
	e.setStatus()
	e.lb.publish()
}
