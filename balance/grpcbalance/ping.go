package grpcbalance

import (
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/balancer"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/switchyard-dev/switchyard/balance"
)

// direct is a balancer.ProducerBuilder, which is how gRPC lets a policy make
// calls on one particular connection.
type direct struct{}

func (direct) Build(conn any) (balancer.Producer, func()) { return conn, func() {} }

func sendPing(n *balance.Node, timeout time.Duration, done func(balance.Outcome)) {
	go func() { done(n.Value().(*entry).ping(timeout)) }()
}

// ping calls the health service. Any answer shows that the server is alive, so
// it does not have to implement the service or accept the caller.
func (e *entry) ping(timeout time.Duration) balance.Outcome {
	l := e.conn.Load()
	if !l.ready.Load() {
		return balance.Ignored
	}
	conn, release := l.sc.GetOrBuildProducer(direct{})
	defer release()
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	s := l.socket.Load()
	began, sent := time.Now(), s.sent()
	// NewStream waits while the connection has as many streams as the server allows.
	stream, err := conn.(grpc.ClientConnInterface).NewStream(ctx, &grpc.StreamDesc{}, healthpb.Health_Check_FullMethodName)
	if err != nil {
		return balance.Ignored
	}
	late := time.Since(began) > timeout/2
	if err = stream.SendMsg(&healthpb.HealthCheckRequest{}); err == nil {
		err = stream.RecvMsg(&healthpb.HealthCheckResponse{})
	}
	timedOut := status.Code(err) == codes.DeadlineExceeded
	switch {
	case !l.ready.Load(), timedOut && late:
		return balance.Ignored
	case timedOut && s != nil && (s.heardSince(began) || s.sent()-sent >= uploadBytes):
		return balance.Ignored // The server is busy.
	// A server that was paused answers on both connections.
	case timedOut && s != nil && !e.othersHeardSince(began) && (!e.answersAnew(timeout) || s.heardSince(began)):
		return balance.Ignored // There is nothing better.
	case timedOut:
		e.abandon(l, fmt.Errorf("%s did not answer a ping within %v", keyOf(e.endpoint), timeout))
		return balance.Failure
	}
	return balance.Success
}

// answersAnew reports whether the server answers a ping on a new connection. After a restart of its machine, TCP can take as
// long as the outage has lasted to find out that the old one is dead.
func (e *entry) answersAnew(timeout time.Duration) bool {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	settled, settle := context.WithCancel(ctx)
	defer settle()
	//lint:ignore SA1019 See renew.
	sc, err := e.lb.cc.NewSubConn(e.endpoint.Addresses, balancer.NewSubConnOptions{StateListener: func(s balancer.SubConnState) {
		if s.ConnectivityState != connectivity.Connecting {
			settle()
		}
	}})
	if err != nil {
		return false
	}
	defer sc.Shutdown()
	sc.Connect()
	<-settled.Done()
	conn, release := sc.GetOrBuildProducer(direct{})
	defer release()
	err = conn.(grpc.ClientConnInterface).Invoke(ctx, healthpb.Health_Check_FullMethodName, &healthpb.HealthCheckRequest{}, &healthpb.HealthCheckResponse{})
	return !slices.Contains([]codes.Code{codes.Unavailable, codes.DeadlineExceeded, codes.Canceled}, status.Code(err))
}

// abandon replaces a silent connection, because the fault may be in the
// connection and not in the server.
func (e *entry) abandon(l *nodeConn, cause error) {
	b := e.lb
	b.mu.Lock()
	defer b.mu.Unlock()
	if e.gone || e.conn.Load() != l {
		return
	}
	e.failed, b.lastErr = true, cause
	e.disconnect()
	if s := l.socket.Load(); s != nil {
		_ = s.Close()
	}
	e.connect()
}
