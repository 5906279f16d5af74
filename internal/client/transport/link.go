package transport

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"net"

	"google.golang.org/grpc"

	"github.com/switchyard-dev/switchyard/internal/net/link"
)

// SecureDial dials with TLS. A server or a proxy that does not choose link in the handshake is
// not asked for it afterwards.
func SecureDial(target string, source func() *tls.Config) func(context.Context) (net.Conn, error) {
	return func(ctx context.Context) (net.Conn, error) {
		d := tls.Dialer{Config: cmp.Or(source().Clone(), &tls.Config{})}
		// HTTP/2 is there for those that know only gRPC: without it, they would end the handshake.
		d.Config.NextProtos = []string{link.ALPN, "h2"}
		c, err := d.DialContext(ctx, "tcp", target)
		if err != nil {
			return nil, err
		}
		if c.(*tls.Conn).ConnectionState().NegotiatedProtocol != link.ALPN {
			c.Close()
			return nil, link.ErrNotSpoken
		}
		return c, nil
	}
}

// LinkOrGRPC makes calls over link, and over gRPC while whoever answers at the
// server's address does not speak link: an older server, or a proxy.
type LinkOrGRPC struct {
	Link    *link.Client
	GRPC    *grpc.ClientConn
	Renewal Renewal // can be nil; gRPC has it as an interceptor
}

func (l *LinkOrGRPC) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) (err error) {
	if l.Renewal == nil {
		err = l.Link.Invoke(ctx, method, args, reply, opts...)
	} else {
		err = l.Renewal(func() error { return l.Link.Invoke(ctx, method, args, reply, opts...) })
	}
	// Without a connection, gRPC waits for the server until the call's deadline.
	if errors.Is(err, link.ErrNotSpoken) || errors.Is(err, link.ErrCannotConnect) {
		return l.GRPC.Invoke(ctx, method, args, reply, opts...)
	}
	return err
}

func (l *LinkOrGRPC) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	return l.GRPC.NewStream(ctx, desc, method, opts...)
}
