package transport

import (
	"context"
	"net"

	"google.golang.org/grpc"

	"github.com/switchyard-dev/switchyard/internal/net/link"
)

// Dialer is an option of gRPC that replaces TCP. Unlike all others, it also applies to package link.
type Dialer struct {
	grpc.DialOption
	dial func(ctx context.Context, address string) (net.Conn, error)
}

// WithDialer returns the option that makes all connections with dial.
func WithDialer(dial func(ctx context.Context, address string) (net.Conn, error)) Dialer {
	return Dialer{grpc.WithContextDialer(dial), dial}
}

// To returns the dialer of one address.
func (d Dialer) To(address string) link.Dialer {
	return func(ctx context.Context) (net.Conn, error) { return d.dial(ctx, address) }
}

// LinkDialer returns how package link connects under these options, or nil if it cannot follow them.
func LinkDialer(options []grpc.DialOption) func(address string) link.Dialer {
	to := link.TCP
	for _, o := range options {
		d, ok := o.(Dialer)
		if !ok {
			return nil
		}
		to = d.To
	}
	return to
}
