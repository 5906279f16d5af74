package switchyard

import (
	"google.golang.org/grpc"

	"github.com/switchyard-dev/switchyard/internal/client/transport"
	"github.com/switchyard-dev/switchyard/internal/client/wire"
	"github.com/switchyard-dev/switchyard/internal/net/link"
)

// useLink sends the hot calls over package link if the target consists of TCP addresses, and nothing was asked of gRPC that link
// does not do.
func (c *Client) useLink(target string) (err error) {
	o := &c.opts
	dial := transport.LinkDialer(o.grpc)
	if o.grpcOnly || dial == nil {
		return nil
	}
	options := link.ClientOptions{Codec: wire.NewCodec(), MaxMessage: o.maxMessage}
	if o.apiKey != nil {
		options.Authorization = transport.APIKey(o.apiKey).Authorization
	}
	if transport.IsTCP(target) {
		one := transport.NewLoneLink(target, options, o.tls, dial(target))
		c.link = one
		c.rpc.Hot = &transport.LinkOrGRPC{Link: one, GRPC: c.rpc.Conn, Renewal: o.renewal}
	} else if r, parsed := transport.ResolverOf(target); r != nil {
		c.rpc.Nodes, err = transport.NewNodes(transport.NodesOptions{
			Resolver: r, Target: parsed, Link: options, Dial: dial, TLS: o.tls, GRPC: c.rpc.Conn, Renewal: o.renewal,
		})
		c.link, c.rpc.Hot = c.rpc.Nodes, c.rpc.Nodes
	}
	return err
}

// WithoutHints balances all calls over the addresses. By default, a client sends the calls for a queue to the node that owns
// it, if that is among them, which saves a hop.
func WithoutHints() DialOption { return func(o *dialOptions) { o.noHints = true } }

// WithDirect sends calls that concern tasks over conn, which is usually a
// direct.Conn. It connects to the nodes that own the partitions, without going
// through a frontend. Calls that manage queues still use the target of Dial.
//
// The client does not close conn. Close it after the client.
func WithDirect(conn grpc.ClientConnInterface) DialOption {
	return func(o *dialOptions) { o.direct = conn }
}
