package link

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"net"
)

// Dialer makes a connection for a Client.
type Dialer func(context.Context) (net.Conn, error)

// TCP dials an address.
func TCP(address string) Dialer {
	return func(ctx context.Context) (net.Conn, error) { return new(net.Dialer).DialContext(ctx, "tcp", address) }
}

// Secure adds TLS to dial, unless config is nil. host, with or without a port, is the server's name if the configuration has none. A
// server or a proxy that does not choose this protocol in the handshake is not asked for it afterwards.
func Secure(host string, config func() *tls.Config, dial Dialer) Dialer {
	if config == nil {
		return dial
	}
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	return func(ctx context.Context) (net.Conn, error) {
		plain, err := dial(ctx)
		if err != nil {
			return nil, err
		}
		settings := cmp.Or(config().Clone(), &tls.Config{})
		// HTTP/2 is there for those that know only gRPC: without it, they would end the handshake.
		settings.ServerName = cmp.Or(settings.ServerName, host)
		settings.NextProtos = []string{ALPN, "h2"}
		c := tls.Client(plain, settings)
		if err = c.HandshakeContext(ctx); err == nil && c.ConnectionState().NegotiatedProtocol != ALPN {
			err = ErrNotSpoken
		}
		if err != nil {
			plain.Close()
			return nil, err
		}
		return secured{c}, nil
	}
}

// secured closes without a last message, which could wait for a server that does not read. Frames have their lengths.
type secured struct{ *tls.Conn }

func (s secured) Close() error { return s.NetConn().Close() }

// Connection is a client's connection, for those who watch over it.
type Connection interface {
	// Drained is closed when it takes no more calls.
	Drained() <-chan struct{}
	// Close makes its calls fail.
	Close() error
}

// Connect returns the connection that takes calls, and makes one if necessary.
func (c *Client) Connect(ctx context.Context) (Connection, error) { return c.connection(ctx) }

// Ping makes the server send something, if there is a connection. It does not wait.
func (c *Client) Ping() {
	if x := c.live.Load(); x != nil {
		go func() { _ = x.send(kindPing, 0) }()
	}
}

// NotSent reports whether a call has failed for lack of a connection, so that it can be made in another way.
func NotSent(err error) bool {
	return err != nil && (errors.Is(err, ErrNotSpoken) || errors.Is(err, ErrCannotConnect))
}
