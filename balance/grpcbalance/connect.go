package grpcbalance

import (
	"sync/atomic"
	"time"

	"google.golang.org/grpc/balancer"

	"github.com/switchyard-dev/switchyard/balance"
)

// eagerConnects limits the connections that the apertures of the process open
// before any request needs them.
var eagerConnects = balance.NewConnectLimit(2)

// These are the phases of a nodeConn.
const (
	phaseIdle    int32 = iota
	phaseQueued        // waiting for a ConnectLimit
	phaseStarted       // until gRPC reports that it is idle again
)

// nodeConn is a connection of an endpoint. An endpoint that an aperture has
// released, or that has failed a ping, gets a new one.
type nodeConn struct {
	sc      balancer.SubConn
	socket  atomic.Pointer[socket] // nil without WithFailover
	ready   atomic.Bool
	phase   atomic.Int32
	settled chan struct{} // signals the end of an attempt to connect
	closed  chan struct{}
}

// connect starts connecting if the connection is idle: as soon as the limit
// allows, or immediately if it is nil.
func (l *nodeConn) connect(limit *balance.ConnectLimit) {
	queued := l.phase.CompareAndSwap(phaseIdle, phaseQueued)
	if limit == nil {
		l.start()
	} else if queued {
		go l.startInTurn(limit)
	}
}

func (l *nodeConn) start() bool {
	if !l.phase.CompareAndSwap(phaseQueued, phaseStarted) {
		return false
	}
	select {
	case <-l.settled: // This was the end of an earlier attempt.
	default:
	}
	l.sc.Connect()
	return true
}

func (l *nodeConn) startInTurn(limit *balance.ConnectLimit) {
	release, ok := limit.Acquire(l.closed)
	if !ok {
		return
	}
	defer release()
	if l.start() {
		select {
		case <-l.settled:
		case <-l.closed:
		case <-time.After(balance.SlowConnect):
		}
	}
}

func (l *nodeConn) settle() {
	select {
	case l.settled <- struct{}{}:
	default:
	}
}

// shutdown gives up the connection. Requests in progress can finish.
func (l *nodeConn) shutdown() {
	l.ready.Store(false)
	close(l.closed)
	l.sc.Shutdown()
}
