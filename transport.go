package switchyard

import (
	"context"
	"fmt"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/transport"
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
	options := link.ClientOptions{Codec: newCodec(), MaxMessage: o.maxMessage}
	if o.apiKey != nil {
		options.Authorization = transport.APIKey(o.apiKey).Authorization
	}
	if transport.IsTCP(target) {
		options.Dial = link.Secure(target, o.tls, dial(target))
		one := link.NewClient(options)
		c.link = one
		c.hot = &transport.LinkOrGRPC{Link: one, GRPC: c.conn, Renewal: o.renewal}
	} else if r, parsed := transport.ResolverOf(target); r != nil {
		c.nodes, err = transport.NewNodes(transport.NodesOptions{
			Resolver: r, Target: parsed, Link: options, Dial: dial, TLS: o.tls, GRPC: c.conn, Renewal: o.renewal,
		})
		c.link, c.hot = c.nodes, c.nodes
	}
	return err
}

// WithoutHints balances all calls over the addresses. By default, a client sends the calls for a queue to the node that owns
// it, if that is among them, which saves a hop.
func WithoutHints() DialOption { return func(o *dialOptions) { o.noHints = true } }

// newRoute returns a place for the hints of a queue, or nil if the client does not follow them.
func (c *Client) newRoute() *transport.Route {
	if c.nodes == nil || c.opts.noHints {
		return nil
	}
	return &transport.Route{}
}

// invoke makes a hot call for the queue of a route.
func (c *Client) invoke(ctx context.Context, route *transport.Route, method string, args, reply any, opts ...grpc.CallOption) error {
	if route == nil {
		return c.hot.Invoke(ctx, method, args, reply, opts...)
	}
	return c.nodes.InvokeFor(ctx, route, method, args, reply, opts...)
}

// WithDirect sends calls that concern tasks over conn, which is usually a
// direct.Conn. It connects to the nodes that own the partitions, without going
// through a frontend. Calls that manage queues still use the target of Dial.
//
// The client does not close conn. Close it after the client.
func WithDirect(conn grpc.ClientConnInterface) DialOption {
	return func(o *dialOptions) { o.direct = conn }
}

// directConn turns this package's own messages into generated ones, for a connection
// that knows no others.
type directConn struct{ grpc.ClientConnInterface }

func (d directConn) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	own, isOwn := reply.(wireResponse)
	if !isOwn {
		return d.ClientConnInterface.Invoke(ctx, method, args, reply, opts...)
	}
	var request, response proto.Message
	switch method {
	case v1.TaskService_AddTasks_FullMethodName:
		request = &v1.AddTasksRequest{}
		response = &v1.AddTasksResponse{}
	case v1.TaskService_PollTasks_FullMethodName:
		request = &v1.PollTasksRequest{}
		response = &v1.PollTasksResponse{}
	case v1.TaskService_CompleteTasks_FullMethodName:
		request = &v1.CompleteTasksRequest{}
		response = &v1.CompleteTasksResponse{}
	case v1.TaskService_ReleaseTasks_FullMethodName:
		request = &v1.ReleaseTasksRequest{}
		response = &v1.ReleaseTasksResponse{}
	default:
		return fmt.Errorf("switchyard: %s has no generated messages for %T", method, reply)
	}
	switch args := args.(type) {
	case wireRequest:
		if err := proto.Unmarshal(args.appendWire(make([]byte, 0, args.wireSize())), request); err != nil {
			return err
		}
	case proto.Message:
		request = args
	}
	if err := d.ClientConnInterface.Invoke(ctx, method, request, response, opts...); err != nil {
		return err
	}
	data, err := proto.Marshal(response)
	if err != nil {
		return err
	}
	return own.decodeWire(data)
}
