package grpcbalance

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/balancer"
	"google.golang.org/grpc/codes"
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
	case timedOut && s != nil && (s.heardSince(began) || s.sent()-sent >= uploadBytes || !e.othersHeardSince(began)):
		return balance.Ignored // The server is busy, or there is no better one.
	case timedOut:
		e.abandon(l, fmt.Errorf("%s did not answer a ping within %v", keyOf(e.endpoint), timeout))
		return balance.Failure
	}
	return balance.Success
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
