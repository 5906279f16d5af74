package switchyard

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/resolver"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/balance/grpcbalance"
	"github.com/switchyard-dev/switchyard/internal/base/certs"
	"github.com/switchyard-dev/switchyard/internal/client/coalesce"
	"github.com/switchyard-dev/switchyard/internal/client/errclass"
	"github.com/switchyard-dev/switchyard/internal/client/transport"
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
	conn   *grpc.ClientConn
	hot    grpc.ClientConnInterface // for the calls that are made all the time
	link   io.Closer                // nil unless hot uses package link
	nodes  *transport.Nodes         // nil unless it does so with several addresses
	tasks  v1.TaskServiceClient
	queues v1.QueueServiceClient
	calls  v1.CallServiceClient
	steps  v1.StepServiceClient

	// ctx ends with Close; shared requests run under it.
	ctx     context.Context
	cancel  context.CancelFunc
	flights coalesce.Group
	// outageLogged is when an outage was last logged, in unix nanoseconds.
	outageLogged atomic.Int64
	retriers     sync.Map // operation → *retry.Retrier
	addCalls     sync.Pool
	server       factsCache
	awaits       awaits

	mu     sync.RWMutex
	closed bool
	adders map[string]*adder // by queue
}

// Dial returns a client for the server at target. The target is "host:port", a
// comma-separated list of these, or any target that grpc-go supports
// ("dns:///name:port", "unix:/path"). Calls are balanced over the addresses
// of a list or of a "dns:///" target, and leave a silent connection within
// 5 s if another node answers, or the same one on a new connection. Adds, polls
// and completions go to the node that owns their queue; see WithoutHints.
//
// Dial does not wait for the connection. It only fails if an option is invalid.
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
			grpc.ForceCodecV2(newCodec()),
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
	if strings.HasPrefix(target, transport.ListScheme+":/") || strings.HasPrefix(target, "dns:/") {
		grpcOpts = append(grpcOpts, grpc.WithDefaultServiceConfig(balanced))
	}
	// Ours come last, so that they see only what the transport returns.
	grpcOpts = append(append(grpcOpts, o.grpc...), grpc.WithChainUnaryInterceptor(transport.UnmarkedAsUnavailable(newCodec())))
	if o.renewal != nil {
		grpcOpts = append(grpcOpts, grpc.WithChainUnaryInterceptor(o.renewal.Intercept))
	}
	conn, err := grpc.NewClient(target, grpcOpts...)
	if err != nil {
		return nil, fmt.Errorf("switchyard: invalid target %q: %w", target, err)
	}
	c := &Client{
		opts:   o,
		conn:   conn,
		tasks:  v1.NewTaskServiceClient(conn),
		queues: v1.NewQueueServiceClient(conn),
		calls:  v1.NewCallServiceClient(conn),
		steps:  v1.NewStepServiceClient(conn),
		adders: make(map[string]*adder),
	}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	c.awaits.client, c.awaits.pools = c, map[awaitKey]*awaitPool{}
	c.hot = conn
	if o.direct != nil {
		c.hot = directConn{o.direct}
		c.tasks = v1.NewTaskServiceClient(c.hot)
		c.steps = v1.NewStepServiceClient(c.hot)
		c.calls = v1.NewCallServiceClient(c.hot)
	} else if err := c.useLink(target); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return c, nil
}

// balanced is the service config for several addresses. It has pings, because gRPC's keepalive
// cannot be shorter than 10 s and would cut off a lone server too.
const balanced = `{"loadBalancingConfig":[{"switchyard_p2c_least_loaded":{"ping":{"interval":"2s","timeout":"3s"}}}]}`

// urlSchemes are what people put before an address by habit. Other schemes may
// belong to a resolver that is passed with WithGRPC.
var urlSchemes = []string{"http", "https", "grpc", "grpcs", "tcp", "tls", "switchyard"}

// Close closes the connection. Calls in progress fail with ErrClientClosed or a
// Canceled error. Stop the workers of the client first, because they cannot
// release their tasks afterwards.
func (c *Client) Close() error {
	c.mu.Lock()
	if c.closed {
		c.mu.Unlock()
		return nil
	}
	c.closed = true
	c.mu.Unlock()
	c.cancel()
	err := c.conn.Close()
	if c.link != nil {
		err = errors.Join(err, c.link.Close())
	}
	c.flights.Wait()
	return err
}

// Namespace returns the namespace of the client.
func (c *Client) Namespace() string { return c.opts.namespace }

// Conn returns the gRPC connection, for calls that this package does not offer.
func (c *Client) Conn() *grpc.ClientConn { return c.conn }

// TaskService returns the generated client of the task service, which gives
// full control over individual calls. These calls are neither combined nor
// retried.
func (c *Client) TaskService() v1.TaskServiceClient { return c.tasks }

// QueueService returns the generated client of the queue service.
func (c *Client) QueueService() v1.QueueServiceClient { return c.queues }

// CallService returns the generated client of the call service.
func (c *Client) CallService() v1.CallServiceClient { return c.calls }

// bounded returns ctx with the client's timeout if it has no deadline.
func (c *Client) bounded(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, c.opts.timeout)
}

// do makes a call and repeats it after transient errors. repeated is true from
// the second try on: the first one may have taken effect.
func (c *Client) do(ctx context.Context, op, what string, call func(ctx context.Context, repeated bool) error) (err error) {
	ctx, cancel := c.bounded(ctx)
	defer cancel()
	tries := c.attempts(op)
	defer func() { tries.end(err) }()
	var past errclass.PastTries
	for try := 1; ; try++ {
		err := call(ctx, try > 1)
		if err == nil {
			return nil
		}
		if c.ctx.Err() != nil {
			return ErrClientClosed
		}
		if !c.repeats(err, try) || !tries.again(ctx, err) {
			return callError(ctx, op, what, past.Explain(err))
		}
		past.Note(err)
	}
}
