package store

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
)

// DefaultTimeout is the default of Options.Timeout.
const DefaultTimeout = 30 * time.Second

// mapReads bounds the reads of one MapRead that run at once.
const mapReads = 32

// Options are the options of Dial.
type Options struct {
	// Addresses are the cluster addresses of one or more nodes, "host:port" (the
	// setting cluster.listen or cluster.advertise). One node that answers is
	// enough, because the client learns the others from it.
	Addresses []string
	// TLS is required if the cluster uses cluster.tls. It needs RootCAs that
	// have signed the certificates of the nodes, and a node's certificate
	// of any role. With nil, connections are not encrypted.
	TLS *tls.Config
	// Timeout limits Dial and each call if their context has no deadline. The
	// default is DefaultTimeout.
	Timeout time.Duration
	// Logger logs when nodes join and leave. By default, nothing is logged.
	Logger *slog.Logger
}

func (o *Options) check() error {
	if len(o.Addresses) == 0 {
		return newError(InvalidOptions, "the list of addresses is empty; set the address of at least one node")
	}
	for _, a := range o.Addresses {
		if _, _, err := net.SplitHostPort(a); err != nil {
			return newError(InvalidOptions, "the address %q is not host:port: %w", a, err)
		}
	}
	if o.Timeout < 0 {
		return newError(InvalidOptions, "the timeout %v is negative", o.Timeout)
	}
	if o.Timeout == 0 {
		o.Timeout = DefaultTimeout
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	return nil
}

// Client calls functions on the nodes that have the data. It follows changes of
// the cluster's replica sets. If a bucket is moving, a master is being elected
// or a node is restarting, a call waits until this is over or its time has run
// out.
//
// Arguments and results can have up to 64 MiB each. For each node, 16,384 calls
// and 256 MiB of arguments can be in flight; further calls fail with
// [Overloaded]. All methods are safe for concurrent use.
type Client struct {
	options  Options
	cluster  string // its id
	security grpc.DialOption
	topology topology

	ctx     context.Context // ended by Close
	cancel  context.CancelFunc
	running sync.WaitGroup
	wanted  chan struct{} // somebody waits for the next look
	sure    bool          // the bucket_count is that of a node that knew all buckets; only follow uses it

	mu     sync.Mutex
	closed bool
	route  *route
	looked chan struct{} // closed after the next look at the cluster
}

// route is a router and the calls that go through it. A router has one bucket_count for its whole life.
type route struct {
	*router.Router
	calls sync.WaitGroup // grows only while the client has the route, under its mu
}

// Dial creates a client. It waits until a node has answered. If ctx ends first,
// it returns [Unavailable]. A single node without cluster.id cannot be used,
// and causes [InvalidOptions].
func Dial(ctx context.Context, o Options) (*Client, error) {
	if err := o.check(); err != nil {
		return nil, err
	}
	c := &Client{options: o, security: plain, wanted: make(chan struct{}, 1), looked: make(chan struct{})}
	if o.TLS != nil {
		c.security = grpc.WithTransportCredentials(credentials.NewTLS(o.TLS))
	}
	c.topology.changed = make(chan struct{})
	ctx, cancel := c.within(ctx)
	defer cancel()
	told, err := c.askUntilTold(ctx)
	if err != nil {
		return nil, err
	}
	c.cluster = told.GetClusterId()
	c.sure = complete(told)
	c.topology.learn(told)
	if c.route, err = c.newRoute(told.GetBucketCount()); err != nil {
		return nil, withCode(err, false)
	}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	c.running.Go(c.follow)
	return c, nil
}

// plain is for connections in the clear.
var plain = grpc.WithTransportCredentials(insecure.NewCredentials())

func (c *Client) newRoute(buckets uint32) (*route, error) {
	r, err := router.New(router.Options{
		Topology: &c.topology, ClusterID: c.cluster, BucketCount: buckets, CallTimeout: c.options.Timeout,
		Dial: []grpc.DialOption{c.security}, Secure: true, Logger: c.options.Logger,
	})
	return &route{Router: r}, err
}

// Close closes the connections. Calls in progress fail, and Close waits for
// them.
func (c *Client) Close() error {
	c.mu.Lock()
	was := c.closed
	c.closed = true
	c.mu.Unlock()
	if was {
		return nil
	}
	c.cancel()
	c.running.Wait()
	c.route.calls.Wait()
	c.route.Close()
	return nil
}

// Bucket returns the bucket of a key in this cluster, for use with `switchyard
// shard`. It changes when bucket_count is doubled.
func (c *Client) Bucket(key ShardingKey) (Bucket, error) {
	hash, err := key.Hash()
	if err != nil {
		return 0, withCode(err, false)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return Bucket(shard.BucketOf(hash, c.route.BucketCount())), nil
}

// Call runs a write function on the bucket of a key and returns its result.
// When it returns, a majority of the replica set has stored the changes. If the
// outcome of a write is unknown, it is not retried, and the error is
// [OutcomeUnknown]. Do not change args after Call has returned because ctx
// ended.
func (c *Client) Call(ctx context.Context, key ShardingKey, function string, args []byte) (result []byte, err error) {
	return c.callKey(ctx, key, true, func(ctx context.Context, r *router.Router, b shard.BucketID) ([]byte, error) {
		return r.Call(ctx, b, router.CallRW, function, args)
	})
}

// CallIdempotent is like Call, for write functions that can take effect more
// than once without harm. It is retried if the outcome of an attempt is
// unknown.
func (c *Client) CallIdempotent(ctx context.Context, key ShardingKey, function string, args []byte) (result []byte, err error) {
	return c.callKey(ctx, key, true, func(ctx context.Context, r *router.Router, b shard.BucketID) ([]byte, error) {
		return r.CallIdempotent(ctx, b, function, args)
	})
}

// Read runs a read function on the bucket of a key and returns its result. The
// function sees every write that completed before Read was called.
func (c *Client) Read(ctx context.Context, key ShardingKey, function string, args []byte) (result []byte, err error) {
	return c.callKey(ctx, key, false, func(ctx context.Context, r *router.Router, b shard.BucketID) ([]byte, error) {
		return r.Call(ctx, b, router.CallMR, function, args)
	})
}

func (c *Client) callKey(ctx context.Context, key ShardingKey, write bool, call func(context.Context, *router.Router, shard.BucketID) ([]byte, error)) (result []byte, err error) {
	hash, err := key.Hash()
	if err != nil {
		return nil, withCode(err, write)
	}
	err = c.do(ctx, func(ctx context.Context, r *router.Router) (err error) {
		result, err = call(ctx, r, shard.BucketOf(hash, r.BucketCount()))
		return err
	})
	return result, withCode(err, write)
}

// MapCall runs a write function on every bucket and returns the results by
// bucket. No bucket moves in the meantime, so the function runs exactly once on
// each.
//
// If the error is a [*MapError], the function failed on some buckets. The
// results of the others are returned, and their changes are kept. After any
// other error, the function has not run on any bucket.
func (c *Client) MapCall(ctx context.Context, function string, args []byte) (map[Bucket][]byte, error) {
	var results map[shard.BucketID][]byte
	err := c.do(ctx, func(ctx context.Context, r *router.Router) (err error) {
		results, err = r.MapCallRW(ctx, nil, function, args)
		return err
	})
	if partly, ok := errors.AsType[*router.MapError](err); ok {
		return byBucket(results), newMapError(partly)
	}
	if err != nil {
		return nil, withCode(err, true)
	}
	return byBucket(results), nil
}

// MapRead runs a read function on every bucket and returns the results by
// bucket. Each bucket is read at a different moment, as by Read. MapRead stops
// at the first error.
func (c *Client) MapRead(ctx context.Context, function string, args []byte) (map[Bucket][]byte, error) {
	var results map[Bucket][]byte
	err := c.do(ctx, func(ctx context.Context, r *router.Router) error {
		// By bucket_count, which may be another one at the next try.
		found := make([][]byte, r.BucketCount())
		g, ctx := errgroup.WithContext(ctx)
		g.SetLimit(mapReads)
		for i := range found {
			g.Go(func() (err error) {
				found[i], err = r.Call(ctx, shard.BucketID(i+1), router.CallMR, function, args)
				return err
			})
		}
		if err := g.Wait(); err != nil {
			return err
		}
		results = make(map[Bucket][]byte, len(found))
		for i, result := range found {
			results[Bucket(i+1)] = result
		}
		return nil
	})
	return results, withCode(err, false)
}

func byBucket(results map[shard.BucketID][]byte) map[Bucket][]byte {
	out := make(map[Bucket][]byte, len(results))
	for b, result := range results {
		out[Bucket(b)] = result
	}
	return out
}

// within gives a context without a deadline one.
func (c *Client) within(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, c.options.Timeout)
}

// do makes a call through the router of now. When the router has not found a bucket, or is of an older
// bucket_count, the client has missed a change of the cluster: nothing was done, and the call is made again
// after the next look.
func (c *Client) do(ctx context.Context, call func(context.Context, *router.Router) error) error {
	ctx, cancel := c.within(ctx)
	defer cancel()
	for {
		c.mu.Lock()
		if c.closed {
			c.mu.Unlock()
			return newError(Closed, "the client is closed")
		}
		r, looked := c.route, c.looked
		r.calls.Add(1)
		c.mu.Unlock()

		stop := context.AfterFunc(c.ctx, cancel)
		err := call(ctx, r.Router)
		stop()
		r.calls.Done()

		// Not an error that another one wraps: of a MapCall something has been done then.
		e, ok := err.(*shard.Error)
		if !ok || e.Code != shard.NoRouteToBucket && e.Code != shard.InvalidConfig {
			return err
		}
		select {
		case c.wanted <- struct{}{}:
		default: // others wait for it already
		}
		select {
		case <-looked:
		case <-c.ctx.Done():
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", err, ctx.Err())
		}
	}
}
