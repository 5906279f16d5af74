package switchyard

import (
	"context"
	"fmt"
	"net"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/transport"
	"github.com/switchyard-dev/switchyard/internal/net/link"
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
		dial = transport.SecureDial(target, o.tls)
	}
	options := link.ClientOptions{Dial: dial, Codec: newCodec(), MaxMessage: o.maxMessage}
	if o.apiKey != nil {
		options.Authorization = transport.APIKey(o.apiKey).Authorization
	}
	return link.NewClient(options)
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
		request, response = &v1.AddTasksRequest{}, &v1.AddTasksResponse{}
	case v1.TaskService_PollTasks_FullMethodName:
		request, response = &v1.PollTasksRequest{}, &v1.PollTasksResponse{}
	case v1.TaskService_CompleteTasks_FullMethodName:
		request, response = &v1.CompleteTasksRequest{}, &v1.CompleteTasksResponse{}
	case v1.TaskService_ReleaseTasks_FullMethodName:
		request, response = &v1.ReleaseTasksRequest{}, &v1.ReleaseTasksResponse{}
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
