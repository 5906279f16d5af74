package switchyard

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/resolver"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/balance/grpcbalance"
	"github.com/switchyard-dev/switchyard/internal/base/certs"
	"github.com/switchyard-dev/switchyard/internal/client/adds"
	"github.com/switchyard-dev/switchyard/internal/client/awaits"
	"github.com/switchyard-dev/switchyard/internal/client/rpc"
	"github.com/switchyard-dev/switchyard/internal/client/transport"
	"github.com/switchyard-dev/switchyard/internal/client/wire"
)

// Client is a connection to a Switchyard server. It is safe for concurrent use,
// so a process needs only one for each server and namespace. It reconnects
// automatically.
//
// Calls wait for the connection, and are retried after transient errors until
// their context ends. If the context has no deadline, a call takes at most the
// time set by WithTimeout.
type Client struct {
	opts   dialOptions
	rpc    rpc.Client
	link   io.Closer // nil unless the hot calls use package link
	calls  v1.CallServiceClient
	steps  v1.StepServiceClient
	cancel context.CancelFunc // ends rpc.Ctx
	adders adds.Adders
	awaits awaits.Table
}

// Dial returns a client for the server at target. The target is "host:port", a
// comma-separated list of these, or any target that grpc-go supports
// ("dns:///name:port", "unix:/path"). Calls are balanced over the addresses
// of a list or of a "dns:///" target. Adds, polls and completions go to the node
// that owns their queue; see WithoutHints. Also with one address, calls leave a
// silent connection within 5 s if another node answers, or the same one on a
// new connection.
//
// Dial does not wait for the connection. It only fails if an option or its file is invalid.
func Dial(target string, opts ...DialOption) (*Client, error) {
	o := defaultDialOptions()
	for _, opt := range opts {
		opt(&o)
	}
	if err := o.check(); err != nil {
		return nil, err
	}
	o.sharing = o.sharing.withDefaults()
	if o.logger == nil {
		o.logger = slog.New(slog.DiscardHandler)
	}
	if err := o.openFiles(); err != nil {
		return nil, err
	}

	creds := insecure.NewCredentials()
	if o.tls != nil {
		creds = certs.Credentials(o.tls)
	}
	grpcOpts := []grpc.DialOption{
		grpc.WithTransportCredentials(grpcbalance.WithFailover(creds)),
		grpc.WithUserAgent("switchyard-go"),
		// Windows of a fixed, large size: batches never wait for a window update.
		grpc.WithInitialWindowSize(8 << 20),
		grpc.WithInitialConnWindowSize(16 << 20),
		grpc.WithReadBufferSize(64 << 10),
		grpc.WithWriteBufferSize(64 << 10),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 20 * time.Second, Timeout: 10 * time.Second}),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: 2 * time.Second},
			MinConnectTimeout: 5 * time.Second,
		}),
		// Calls are retried above the transport, which is not always gRPC; see attempts.
		grpc.WithDisableRetry(),
		grpc.WithDefaultCallOptions(
			grpc.ForceCodecV2(wire.NewCodec()),
			grpc.WaitForReady(true),
			grpc.MaxCallRecvMsgSize(o.maxMessage),
			grpc.MaxCallSendMsgSize(o.maxMessage),
		),
	}
	if o.apiKey != nil {
		grpcOpts = append(grpcOpts, grpc.WithPerRPCCredentials(transport.APIKey(o.apiKey)))
	}
	if target == "" {
		return nil, errors.New(`switchyard: the target is empty; set the address of the server, such as "127.0.0.1:7480"`)
	}
	for _, t := range transport.SplitTargets(target) {
		if scheme, rest, ok := strings.Cut(t, "://"); ok && slices.Contains(urlSchemes, scheme) && resolver.Get(scheme) == nil {
			host, _, _ := strings.Cut(rest, "/")
			return nil, fmt.Errorf("switchyard: the target %q is a URL; use its host and port: %s", t, host)
		}
	}
	if list := transport.SplitTargets(target); len(list) > 1 {
		target = transport.ListScheme + ":///" + strings.Join(list, ",")
		grpcOpts = append(grpcOpts, grpc.WithResolvers(transport.ListResolver{}))
	}
	if strings.HasPrefix(target, transport.ListScheme+":/") || strings.HasPrefix(target, "dns:/") || !strings.Contains(target, "/") {
		grpcOpts = append(grpcOpts, grpc.WithDefaultServiceConfig(balanced))
	}
	// Ours come last, so that they see only what the transport returns.
	grpcOpts = append(append(grpcOpts, o.grpc...), grpc.WithChainUnaryInterceptor(transport.UnmarkedAsUnavailable(wire.NewCodec())))
	if o.renewal != nil {
		grpcOpts = append(grpcOpts, grpc.WithChainUnaryInterceptor(o.renewal.Intercept))
	}
	conn, err := grpc.NewClient(target, grpcOpts...)
	if err != nil {
		return nil, fmt.Errorf("switchyard: invalid target %q: %w", target, err)
	}
	c := &Client{
		opts:  o,
		rpc:   rpc.Client{Options: o.forCalls(), Conn: conn, Hot: conn, Tasks: v1.NewTaskServiceClient(conn), Queues: v1.NewQueueServiceClient(conn)},
		calls: v1.NewCallServiceClient(conn),
		steps: v1.NewStepServiceClient(conn),
	}
	c.adders.Init(&c.rpc, o.sharing.limits())
	c.rpc.Ctx, c.cancel = context.WithCancel(context.Background())
	c.awaits.Init(&c.rpc)
	if o.direct != nil {
		c.rpc.Hot = wire.DirectConn{ClientConnInterface: o.direct}
		c.rpc.Tasks = v1.NewTaskServiceClient(c.rpc.Hot)
		c.steps = v1.NewStepServiceClient(c.rpc.Hot)
		c.calls = v1.NewCallServiceClient(c.rpc.Hot)
	} else if err := c.useLink(target); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return c, nil
}

// balanced is the service config for TCP addresses. It has pings, because gRPC's keepalive
// cannot be shorter than 10 s and would cut off a server that is only paused.
const balanced = `{"loadBalancingConfig":[{"switchyard_p2c_least_loaded":{"ping":{"interval":"2s","timeout":"3s"}}}]}`

// urlSchemes are what people put before an address by habit. Other schemes may
// belong to a resolver that is passed with WithGRPC.
var urlSchemes = []string{"http", "https", "grpc", "grpcs", "tcp", "tls", "switchyard"}

// Close closes the connection. Calls in progress fail with ErrClientClosed or a
// Canceled error. Stop the workers of the client first, because they cannot
// release their tasks afterwards.
func (c *Client) Close() error {
	if !c.adders.Close() {
		return nil
	}
	c.cancel()
	err := c.rpc.Conn.Close()
	if c.link != nil {
		err = errors.Join(err, c.link.Close())
	}
	c.rpc.Flights.Wait()
	return err
}

// Namespace returns the namespace of the client.
func (c *Client) Namespace() string { return c.opts.namespace }

// Conn returns the gRPC connection, for calls that this package does not offer.
func (c *Client) Conn() *grpc.ClientConn { return c.rpc.Conn }

// TaskService returns the generated client of the task service, which gives
// full control over individual calls. These calls are neither combined nor
// retried.
func (c *Client) TaskService() v1.TaskServiceClient { return c.rpc.Tasks }

// QueueService returns the generated client of the queue service.
func (c *Client) QueueService() v1.QueueServiceClient { return c.rpc.Queues }

// CallService returns the generated client of the call service.
func (c *Client) CallService() v1.CallServiceClient { return c.calls }
