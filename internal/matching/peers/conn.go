package peers

import (
	"context"
	"fmt"
	"net"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/net/link"
)

// connection leads to a node. Calls share one stream of package link once that is open, and use gRPC until then.
type connection struct {
	*grpc.ClientConn
	stream *link.Client // nil for none
	level  *feature.Gate
	client *Client
	gone   time.Time // when its node went, zero while it is there; used only by Peers.run
}

// lastAnswer lets a poll that is cancelled bring back the tasks that it has just leased, so that they can be released.
var lastAnswer = []grpc.CallOption{link.AwaitAnswer{Limit: 250 * time.Millisecond}}

func (c *connection) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	if c.stream == nil || c.level.Level() < feature.Fourth || !c.stream.Ready() {
		return c.ClientConn.Invoke(ctx, method, args, reply, opts...)
	}
	var await []grpc.CallOption
	if method == v1.MatchingService_PartitionPollTasks_FullMethodName {
		await = lastAnswer
	}
	err := c.stream.Invoke(ctx, method, args, reply, await...)
	if err != nil && !link.NotSent(err) {
		for _, o := range opts {
			if o, ok := o.(grpc.PeerCallOption); ok {
				o.PeerAddr.Addr = &net.TCPAddr{} // This is how gRPC shows that the request may have arrived.
			}
		}
	}
	return err
}

// Close makes the calls in progress fail.
func (c *connection) Close() error {
	if c.stream != nil {
		_ = c.stream.Close() // It has no errors.
	}
	return c.ClientConn.Close()
}

func connect(address string, dialOptions []grpc.DialOption) (*connection, error) {
	pauses := backoff.DefaultConfig
	pauses.BaseDelay = 100 * time.Millisecond
	pauses.MaxDelay = 5 * time.Second
	options := append([]grpc.DialOption{
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: pauses, MinConnectTimeout: 5 * time.Second}),
	}, dialOptions...)
	conn, err := grpc.NewClient("passthrough:///"+address, options...)
	if err != nil {
		return nil, fmt.Errorf("peers: %w", err)
	}
	c := &connection{ClientConn: conn}
	c.client = NewClient(c)
	return c, nil
}
