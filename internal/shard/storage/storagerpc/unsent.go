package storagerpc

import (
	"context"
	"net"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
)

// gRPC has one code for a call that found no connection, and for one that lost it. They differ in whether the call got a
// stream: it gets none before the handshakes of TLS and HTTP/2 are over. gRPC itself repeats only attempts that the server
// has not processed, so the last one decides.

// unsentError is the error of a call that has not left this process, because there was no connection.
type unsentError struct{ error }

func (e unsentError) Unwrap() error { return e.error }

// GRPCStatus keeps the message as it was, which that of a wrapped error is not.
func (e unsentError) GRPCStatus() *status.Status { return status.Convert(e.error) }

// markUnsent takes the outcome of a call that has got no stream.
func markUnsent(err error) error {
	if status.Code(err) != codes.Unavailable {
		return err
	}
	return unsentError{err}
}

// nowhere is an address that no connection has, unlike nil.
var nowhere net.Addr = new(net.IPAddr)

func markUnsentCalls(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	reached := peer.Peer{Addr: nowhere} // gRPC overwrites it with that of the stream
	err := invoke(ctx, method, req, reply, conn, append([]grpc.CallOption{grpc.Peer(&reached)}, opts...)...)
	if reached.Addr == nowhere {
		return markUnsent(err)
	}
	return err
}

func markUnsentStreams(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	stream, err := open(ctx, desc, conn, method, opts...)
	return stream, markUnsent(err)
}
