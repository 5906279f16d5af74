package direct

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/frontend"
	"github.com/switchyard-dev/switchyard/internal/frontend/method"
	"github.com/switchyard-dev/switchyard/internal/matching/observe/explain"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/fanout"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/peers"
)

// Node is a matching node.
type Node struct {
	// Name is the name of the node in the cluster. It determines which
	// partitions the node owns.
	Name string
	// Address is the internal address of the node, "host:port"
	// (cluster.listen).
	Address string
}

// Options are the options of New.
type Options struct {
	// Nodes lists the matching nodes of the cluster. Required. When calls fail,
	// these nodes are asked for the current list.
	Nodes []Node
	// BatchSize is matching.spread.size of the nodes. 0 stands for its default,
	// 8, and a negative number for basic routing, which is 0 there.
	BatchSize int
	// DialOptions are used for connections to the nodes. Required, because they
	// must at least set the credentials.
	DialOptions []grpc.DialOption
	// Limits defaults to api.DefaultLimits.
	Limits api.Limits
	// Logger defaults to slog.Default().
	Logger *slog.Logger
	// Registerer registers the metrics of the frontend. nil means no metrics.
	Registerer prometheus.Registerer
}

// Conn sends the calls of TaskService, StepService and CallService to the matching nodes. It
// implements grpc.ClientConnInterface, for generated clients and
// switchyard.WithDirect. All methods are safe for concurrent use.
type Conn struct {
	nodes    *peers.Static
	follower *follower
	front    *frontend.Frontend
	calls    map[string]call
}

type backend struct {
	*fanout.Queues
	*explain.Explainer
	frontend.Services
}

// New creates a Conn. Connections to nodes are established when they are first
// needed.
func New(o Options) (*Conn, error) {
	c := &Conn{}
	if o.Logger == nil {
		o.Logger = slog.Default()
	}
	size := max(cmp.Or(o.BatchSize, routing.DefaultBatchSize), 0)
	if len(o.DialOptions) == 0 {
		return nil, errors.New("direct: Options.DialOptions are missing; they must at least set the credentials")
	}
	c.follower = newFollower(o)
	dial := append(slices.Clip(o.DialOptions), grpc.WithChainUnaryInterceptor(c.follower.intercept))
	var err error
	c.nodes, err = peers.NewStatic(peers.StaticOptions{Nodes: peerNodes(o.Nodes), DialOptions: dial, BatchSize: size, Logger: o.Logger})
	if err != nil {
		return nil, fmt.Errorf("direct: %w", err)
	}
	c.follower.start(c.nodes)
	queues, err := fanout.New(fanout.Options{Peers: c.nodes, Logger: o.Logger})
	if err == nil {
		c.front, err = frontend.New(frontend.Options{Backend: backend{Queues: queues, Explainer: explain.New(queues.Inspector())}, Limits: o.Limits, Logger: o.Logger, Registerer: o.Registerer})
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("direct: %w", err), c.Close())
	}
	c.calls = map[string]call{}
	for _, service := range []*grpc.ServiceDesc{&v1.TaskService_ServiceDesc, &v1.CallService_ServiceDesc, &v1.StepService_ServiceDesc} {
		for _, d := range service.Methods {
			if m := method.Named(d.MethodName); !m.Is(method.NotDirect) {
				c.calls[m.Name] = bind(c.front, d, m.Response())
			}
		}
	}
	return c, nil
}

// SetNodes replaces the list of nodes. Connections to removed nodes are closed
// after a delay. If there is an error, nothing changes.
func (c *Conn) SetNodes(nodes []Node) error {
	return c.follower.give(nodes)
}

func peerNodes(nodes []Node) []peers.Node {
	out := make([]peers.Node, len(nodes))
	for i, n := range nodes {
		out[i] = peers.Node(n)
	}
	return out
}

// Close closes the connections to the nodes. Calls in progress fail. Close
// clients first.
func (c *Conn) Close() error {
	c.follower.stop()
	return c.nodes.Close()
}

// callTimeout bounds a call whose context has no deadline.
const callTimeout = 5 * time.Minute

// call is a method of the frontend, which may change the request.
type call struct {
	request, response reflect.Type
	handle            grpc.UnaryHandler
}

// bind takes the typed call out of a generated handler, which offers it to an interceptor.
// Calling that directly saves a copy of every request.
func bind(front *frontend.Frontend, d grpc.MethodDesc, response protoreflect.MessageType) (c call) {
	_, _ = d.Handler(front, context.Background(), func(any) error { return nil },
		func(_ context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
			c.request, c.handle = reflect.TypeOf(req), handle
			return nil, nil
		})
	c.response = reflect.TypeOf(response.Zero().Interface())
	return c
}

// Invoke implements grpc.ClientConnInterface. It ignores call options.
func (c *Conn) Invoke(ctx context.Context, method string, args, reply any, _ ...grpc.CallOption) error {
	call, ok := c.calls[method]
	if !ok {
		return reason.New(codes.Unimplemented, reason.UnknownMethod, map[string]string{"method": method},
			"matching nodes do not support %s; call a frontend", method)
	}
	if reflect.TypeOf(args) != call.request || reflect.TypeOf(reply) != call.response {
		return reason.New(codes.Internal, reason.Internal, nil, "direct: %s cannot be called with %T and %T", method, args, reply)
	}
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, callTimeout)
		defer cancel()
	}
	resp, err := call.handle(ctx, args)
	if err == nil {
		proto.Reset(reply.(proto.Message))
		proto.Merge(reply.(proto.Message), resp.(proto.Message))
	}
	return err
}

// NewStream implements grpc.ClientConnInterface. It always fails, because no
// call uses streams.
func (c *Conn) NewStream(context.Context, *grpc.StreamDesc, string, ...grpc.CallOption) (grpc.ClientStream, error) {
	return nil, reason.New(codes.Unimplemented, reason.UnknownMethod, nil, "matching nodes do not support streams")
}
