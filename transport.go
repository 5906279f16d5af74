package switchyard

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"strings"

	"google.golang.org/grpc"

	"github.com/switchyard-dev/switchyard/internal/link"
)

// linkFits says whether the hot calls can go over package link: the server is one
// TCP address, and nothing was asked of gRPC that link does not do.
func (o *dialOptions) linkFits(target string) bool {
	if o.grpcOnly || len(o.grpc) > 0 || strings.Contains(target, "/") {
		return false
	}
	_, _, err := net.SplitHostPort(target)
	return err == nil
}

func newLink(target string, o *dialOptions) *link.Client {
	dial := func(ctx context.Context) (net.Conn, error) {
		var d net.Dialer
		return d.DialContext(ctx, "tcp", target)
	}
	if o.tls != nil {
		dial = secureDial(target, o.tls)
	}
	options := link.ClientOptions{Dial: dial, Codec: newCodec(), MaxMessage: o.maxMessage}
	if o.apiKey != nil {
		options.Authorization = apiKey(o.apiKey).authorization
	}
	return link.NewClient(options)
}

// secureDial dials with TLS. A server or a proxy that does not choose link in the handshake is
// not asked for it afterwards.
func secureDial(target string, source func() *tls.Config) func(context.Context) (net.Conn, error) {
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

// apiKey sends a key as both transports want it. It implements credentials.PerRPCCredentials.
type apiKey func(context.Context) (string, error)

func (k apiKey) authorization(ctx context.Context) (string, error) {
	key, err := k(ctx)
	return "Bearer " + key, err
}

func (k apiKey) GetRequestMetadata(ctx context.Context, _ ...string) (map[string]string, error) {
	value, err := k.authorization(ctx)
	return map[string]string{"authorization": value}, err
}

// RequireTransportSecurity implements credentials.PerRPCCredentials. A server on the same machine
// or in a private network may have no certificates.
func (k apiKey) RequireTransportSecurity() bool { return false }

// linkOrGRPC makes calls over link, and over gRPC while whoever answers at the
// server's address does not speak link: an older server, or a proxy.
type linkOrGRPC struct {
	link    *link.Client
	grpc    *grpc.ClientConn
	renewal renewal // can be nil; gRPC has it as an interceptor
}

func (l *linkOrGRPC) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) (err error) {
	if l.renewal == nil {
		err = l.link.Invoke(ctx, method, args, reply, opts...)
	} else {
		err = l.renewal(func() error { return l.link.Invoke(ctx, method, args, reply, opts...) })
	}
	// Without a connection, gRPC waits for the server until the call's deadline.
	if errors.Is(err, link.ErrNotSpoken) || errors.Is(err, link.ErrCannotConnect) {
		return l.grpc.Invoke(ctx, method, args, reply, opts...)
	}
	return err
}

func (l *linkOrGRPC) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	return l.grpc.NewStream(ctx, desc, method, opts...)
}
