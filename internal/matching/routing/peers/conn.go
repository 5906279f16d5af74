package peers

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/status"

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

	viaStream, viaGRPC transport
	// doubted is set from a silence until there is a new connection. Calls do not wait for that, since their partition may get
	// another owner first.
	doubted atomic.Bool
}

// lastAnswer lets a poll that is cancelled bring back the tasks that it has just leased, so that they can be released.
var lastAnswer = []grpc.CallOption{link.AwaitAnswer{Limit: 250 * time.Millisecond}}

func (c *connection) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	if c.stream == nil || c.level.Level() < feature.Fourth || !c.stream.Ready() {
		return c.invokeGRPC(ctx, method, args, reply, opts)
	}
	c.viaStream.calls.Add(1)
	defer c.viaStream.calls.Add(-1)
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

// errNoAnswer is for calls that were not sent, or whose connection this node has closed.
var errNoAnswer = status.Error(codes.Unavailable, "the node does not answer")

func (c *connection) invokeGRPC(ctx context.Context, method string, args, reply any, opts []grpc.CallOption) error {
	if c.doubted.Load() {
		if c.GetState() != connectivity.Ready {
			c.Connect()
			return errNoAnswer
		}
		c.doubted.Store(false)
	}
	c.viaGRPC.calls.Add(1)
	defer c.viaGRPC.calls.Add(-1)
	return c.ClientConn.Invoke(ctx, method, args, reply, opts...)
}

// Close makes the calls in progress fail.
func (c *connection) Close() error {
	if c.stream != nil {
		_ = c.stream.Close() // It has no errors.
	}
	return c.ClientConn.Close()
}

// connect returns a connection that uses only gRPC, and is not watched for silence.
func connect(address string, dialOptions []grpc.DialOption) (*connection, error) {
	c := new(connection)
	return c, c.open(address, slices.Concat([]grpc.DialOption{connectWithin(5*time.Second, 5*time.Second)}, dialOptions))
}

// connectWithin limits an attempt to connect, and the pause before the next.
func connectWithin(attempt, pause time.Duration) grpc.DialOption {
	pauses := backoff.DefaultConfig
	pauses.BaseDelay = 100 * time.Millisecond
	pauses.MaxDelay = pause
	return grpc.WithConnectParams(grpc.ConnectParams{Backoff: pauses, MinConnectTimeout: attempt})
}

func (c *connection) open(address string, options []grpc.DialOption) (err error) {
	c.ClientConn, err = grpc.NewClient("passthrough:///"+address, options...)
	if err != nil {
		return fmt.Errorf("peers: %w", err)
	}
	c.client = NewClient(c)
	return nil
}
