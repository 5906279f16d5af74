package transport

import (
	"context"

	"google.golang.org/grpc"

	"github.com/switchyard-dev/switchyard/internal/net/link"
)

// invoke makes a call over link. r can be nil.
func (r Renewal) invoke(ctx context.Context, c *link.Client, method string, args, reply any, opts []grpc.CallOption) error {
	if r == nil {
		return c.Invoke(ctx, method, args, reply, opts...)
	}
	return r(func() error { return c.Invoke(ctx, method, args, reply, opts...) })
}

// LinkOrGRPC makes calls over link, and over gRPC while whoever answers at the
// server's address does not speak link: an older server, or a proxy.
type LinkOrGRPC struct {
	Link    *LoneLink
	GRPC    *grpc.ClientConn
	Renewal Renewal // can be nil; gRPC has it as an interceptor
}

func (l *LinkOrGRPC) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	err := l.Link.invoke(ctx, l.Renewal, method, args, reply, opts)
	// Without a connection, gRPC waits for the server until the call's deadline.
	if link.NotSent(err) {
		return l.GRPC.Invoke(ctx, method, args, reply, opts...)
	}
	return err
}

func (l *LinkOrGRPC) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	return l.GRPC.NewStream(ctx, desc, method, opts...)
}
