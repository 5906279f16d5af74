package storagerpc

import (
	"context"
	"errors"
	"io"
	"strconv"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// ClientOptions of NewClient. The zero value of a field is its default.
type ClientOptions struct {
	// ClusterID, BucketCount and ReplicaSet are what the client expects of the member. Empty ones
	// are not checked.
	ClusterID   string
	BucketCount uint32
	ReplicaSet  string
	// DialOptions are added to the client's own, credentials above all. Without credentials, the
	// connection is not encrypted.
	DialOptions []grpc.DialOption
	// Secure means that DialOptions include credentials.
	Secure bool
	// MaxCalls and MaxBytes limit the calls in flight and the bytes of their arguments (default
	// 16384 and 256 MiB, like those of an engine). More are refused with OVERLOADED.
	MaxCalls int
	MaxBytes int64
	// ConnectTimeout limits connecting (default 2 s).
	ConnectTimeout time.Duration
	// Silence is how long nothing may be received on a discovery stream before the connection is
	// given up, with all its calls (default 2 s).
	Silence time.Duration
}

// Client calls one member of a replica set. It connects when necessary, and again after the
// connection was lost. All methods may be called from any goroutine.
type Client struct {
	address     string
	opts        ClientOptions
	dial        []grpc.DialOption
	meta        []string
	lowPriority chan struct{} // has an element for each open view of shard.LowPriority

	mu     sync.Mutex
	conn   *grpc.ClientConn
	calls  *callsConn // the stream that accepts calls, or nil
	closed bool
	ctx    context.Context // ended by Close
	cancel context.CancelCauseFunc
	wg     sync.WaitGroup
}

// NewClient makes a client for the member at address. It does not connect yet.
func NewClient(address string, opts ClientOptions) (*Client, error) {
	if opts.MaxCalls < 0 || opts.MaxBytes < 0 || opts.ConnectTimeout < 0 || opts.Silence < 0 {
		return nil, &shard.Error{Code: shard.InvalidConfig, Reason: "storage client limits must not be negative"}
	}
	def(&opts.MaxCalls, 16384)
	def(&opts.MaxBytes, 256<<20)
	def(&opts.ConnectTimeout, 2*time.Second)
	def(&opts.Silence, 2*time.Second)
	dial := []grpc.DialOption{
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(MaxMessage), grpc.MaxCallSendMsgSize(MaxMessage)),
		grpc.WithConnectParams(grpc.ConnectParams{
			// gRPC's own pauses grow to two minutes. A member that returns has to be found within
			// an election.
			Backoff:           backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: 500 * time.Millisecond},
			MinConnectTimeout: opts.ConnectTimeout,
		}),
		// This finds dead connections even if no discovery stream is open on them.
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 5 * time.Second}),
		grpc.WithInitialWindowSize(1 << 20), grpc.WithInitialConnWindowSize(4 << 20),
		grpc.WithDisableServiceConfig(),
		grpc.WithChainUnaryInterceptor(markUnsentCalls),
		grpc.WithChainStreamInterceptor(markUnsentStreams),
	}
	// gRPC refuses to connect without an explicit choice.
	if !opts.Secure {
		dial = append(dial, grpc.WithTransportCredentials(insecure.NewCredentials()))
	}
	c := &Client{address: address, opts: opts, dial: append(dial, opts.DialOptions...), lowPriority: make(chan struct{}, maxLowPriorityViews)}
	if err := c.open(); err != nil {
		return nil, &shard.Error{Code: shard.InvalidConfig, ReplicaSet: opts.ReplicaSet, Reason: "the address " + address + " cannot be used", Err: err}
	}
	for _, kv := range [][2]string{{metaCluster, opts.ClusterID}, {metaBuckets, number(opts.BucketCount)}, {metaReplicaSet, opts.ReplicaSet}, {metaLevel, number(uint32(feature.Newest))}} {
		if kv[1] != "" {
			c.meta = append(c.meta, kv[0], kv[1])
		}
	}
	c.ctx, c.cancel = context.WithCancelCause(context.Background())
	return c, nil
}

// open creates a connection. It does not connect before it is used.
func (c *Client) open() (err error) {
	c.conn, err = grpc.NewClient("passthrough:///"+c.address, c.dial...)
	return err
}

// service returns a client for the service over the current connection.
func (c *Client) service() v1.StorageServiceClient {
	c.mu.Lock()
	defer c.mu.Unlock()
	return v1.NewStorageServiceClient(c.conn)
}

// renew replaces the connection, and gives up everything that is in flight on the old one.
func (c *Client) renew(why error) {
	c.mu.Lock()
	x, old := c.calls, c.conn
	// Close has ended the connection already, and must remain the last to do so.
	if c.closed {
		c.mu.Unlock()
		return
	}
	if err := c.open(); err != nil {
		c.conn = old // the old connection may recover, which is better than none
		old = nil
	}
	c.mu.Unlock()
	// The calls in flight fail at once, instead of waiting for the connection to time out.
	if x != nil {
		x.cancel(why)
	}
	if old != nil {
		_ = old.Close()
	}
}

func number(n uint32) string {
	if n == 0 {
		return ""
	}
	return strconv.Itoa(int(n))
}

// Close ends the connection. Calls in flight fail.
func (c *Client) Close() error {
	c.mu.Lock()
	if c.closed {
		c.mu.Unlock()
		return nil
	}
	c.closed = true
	conn := c.conn
	c.mu.Unlock()
	// The cause comes before the connection ends, so that callers see why their calls have failed.
	c.cancel(errClientClosed)
	err := conn.Close()
	c.wg.Wait()
	return err
}

// Retire closes the client when its calls in flight have ended, or when ctx ends. Calls that arrive
// in the meantime may or may not be accepted.
func (c *Client) Retire(ctx context.Context) error {
	c.mu.Lock()
	x := c.calls
	c.mu.Unlock()
	if x != nil {
		select {
		// New calls go to other members by now, so this stream runs empty.
		case <-x.idle():
		case <-ctx.Done():
		}
	}
	return c.Close()
}

// with adds to a context what the client expects of the member.
func (c *Client) with(ctx context.Context) context.Context {
	return metadata.AppendToOutgoingContext(ctx, c.meta...)
}

// Do makes one unary call to the service, for an admin operation. The error is the store's, if
// there is one, or a *ConnError if the member did not answer.
func (c *Client) Do(ctx context.Context, call func(context.Context, v1.StorageServiceClient) error) error {
	return c.failure(call(c.with(ctx), c.service()))
}

// failure separates errors of the connection, after which a call may have been made, from others.
func (c *Client) failure(err error) error {
	if err == nil {
		return nil
	}
	var e *shard.Error
	if err = fromStatus(err); errors.As(err, &e) {
		return err
	}
	switch status.Code(err) {
	case codes.Unavailable:
		_, unsent := errors.AsType[unsentError](err)
		return &ConnError{Address: c.address, Sent: !unsent, Err: err}
	case codes.Unimplemented:
		// Every member has this service. So the node is gone, and another program uses its address.
		if strings.Contains(status.Convert(err).Message(), "unknown service") {
			return &ConnError{Address: c.address, Err: err}
		}
	case codes.DeadlineExceeded:
		return errors.Join(context.DeadlineExceeded, err)
	case codes.Canceled:
		// The caller has not cancelled the call: renew has closed the connection. gRPC says this
		// only in its text.
		if strings.Contains(status.Convert(err).Message(), "client connection is closing") {
			return &ConnError{Address: c.address, Sent: true, Err: err}
		}
		return errors.Join(context.Canceled, err)
	}
	return err
}

// Watch calls fn with the messages of the member's discovery stream, of which the first has the
// full state. It returns when ctx ends, the stream breaks, the member has been silent for too long,
// or fn returns an error. After a silence, the connection is replaced and everything in flight on
// it fails: it is probably dead, even if the operating system has not noticed.
func (c *Client) Watch(ctx context.Context, fn func(*v1.DiscoverResponse) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	// The first message may take as long as connecting and one silence; each further one,
	// one silence.
	silent := &ConnError{Address: c.address, Sent: true, Err: errors.New("it has been silent for " + c.opts.Silence.String())}
	timer := time.AfterFunc(c.opts.ConnectTimeout+c.opts.Silence, func() {
		cancel(silent)
		c.renew(silent)
	})
	defer timer.Stop()
	stream, err := c.service().Discover(c.with(ctx), &v1.DiscoverRequest{})
	for err == nil {
		var resp *v1.DiscoverResponse
		if resp, err = stream.Recv(); err == nil {
			timer.Reset(c.opts.Silence)
			if err := fn(resp); err != nil {
				return err
			}
		}
	}
	if cause := context.Cause(ctx); cause != nil {
		return cause
	}
	if errors.Is(err, io.EOF) {
		return &ConnError{Address: c.address, Err: errors.New("the member has ended the stream")}
	}
	return c.failure(err)
}

// Discover returns the present state of the member.
func (c *Client) Discover(ctx context.Context) (*v1.DiscoverResponse, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := c.service().Discover(c.with(ctx), &v1.DiscoverRequest{Once: true})
	if err != nil {
		return nil, c.failure(err)
	}
	resp, err := stream.Recv()
	if errors.Is(err, io.EOF) {
		return nil, &ConnError{Address: c.address, Err: errors.New("the member has ended the stream")}
	}
	return resp, c.failure(err)
}

// MapCall runs one function on many buckets, and calls fn with the outcome of each bucket as it
// arrives. An error means that there are no more. Then the outcome of the other buckets is unknown,
// unless it is an error of the store, or a *ConnError of a call that was not sent.
func (c *Client) MapCall(ctx context.Context, req *v1.MapCallRequest, fn func(b shard.BucketID, result []byte, err error)) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := c.service().MapCall(c.with(ctx), req)
	for err == nil {
		var resp *v1.MapCallResponse
		if resp, err = stream.Recv(); err == nil {
			for _, r := range resp.GetResults() {
				fn(shard.BucketID(r.GetId()), r.GetResult(), storage.DecodeError(r.GetError()))
			}
		}
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return c.failure(err)
}
