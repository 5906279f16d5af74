package store

import (
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
)

// DefaultTimeout is the default of Options.Timeout.
const DefaultTimeout = 30 * time.Second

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
	// Zone is the zone of this process, as in the setting node.zone. Reads with
	// [PreferReplica] and [PreferMaster] go to the nearest replica that answers.
	Zone string
	// ZoneWeights are the distances from this process to zones, 0 or more, in any
	// unit. If Zone is not listed it has 0. Other zones that are not listed are
	// the farthest.
	ZoneWeights map[string]int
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
	o.ZoneWeights = maps.Clone(o.ZoneWeights)
	for zone, weight := range o.ZoneWeights {
		if weight < 0 {
			return newError(InvalidOptions, "the weight %d of zone %q is negative", weight, zone)
		}
	}
	if o.Timeout == 0 {
		o.Timeout = DefaultTimeout
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	return nil
}

func (o *Options) distance(from, to string) int {
	if weight, ok := o.ZoneWeights[to]; ok || from == to {
		return weight
	}
	return math.MaxInt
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

	disabled atomic.Bool

	mu            sync.Mutex
	closed        bool
	undiscovering bool // see SetDiscovery
	route         *route
	looked        chan struct{} // closed after the next look at the cluster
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
		Topology: &c.topology, ClusterID: c.cluster, BucketCount: buckets, CallTimeout: c.options.Timeout, Patient: true,
		Dial: []grpc.DialOption{c.security}, Secure: true, Logger: c.options.Logger,
		Zone: c.options.Zone, ZoneDistance: c.options.distance,
	})
	return &route{Router: r}, err
}

// SetEnabled turns the client off and on again, for example for maintenance. While it is off, new calls fail with
// [Disabled]. Calls in progress and references continue, and the client keeps following the cluster.
func (c *Client) SetEnabled(on bool) { c.disabled.Store(!on) }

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
	if _, err := key.Hash(); err != nil {
		return 0, withCode(err, false)
	}
	b, err := key.bucket(uint32(c.BucketCount()))
	return Bucket(b), withCode(err, false)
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
	if c.disabled.Load() {
		return &shard.Error{Code: shard.RouterIsDisabled}
	}
	ctx, cancel := c.within(ctx)
	defer cancel()
	for {
		c.mu.Lock()
		if c.closed {
			c.mu.Unlock()
			return errClosed
		}
		r, looked := c.route, c.looked
		r.calls.Add(1)
		c.mu.Unlock()

		stop := context.AfterFunc(c.ctx, cancel)
		err := call(ctx, r.Router)
		stop()
		r.calls.Done()

		if !outdated(err) {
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

var errClosed = newError(Closed, "the client is closed")

// outdated reports whether nothing was done because the client may have missed a change of the cluster. An
// error that another one wraps does not count: an earlier attempt may have taken effect then.
func outdated(err error) bool {
	e, ok := err.(*shard.Error)
	return ok && (e.Code == shard.NoRouteToBucket || e.Code == shard.InvalidConfig || e.Code == shard.NoSuchReplicaSet)
}

// background runs fn with a context that ends with the client, which waits for fn. If the client is closed,
// fn runs at once with a context that has ended.
func (c *Client) background(fn func(context.Context)) (stop context.CancelFunc) {
	ctx, stop := context.WithCancel(c.ctx)
	c.mu.Lock()
	closed := c.closed
	if !closed {
		c.running.Go(func() {
			defer stop()
			fn(ctx)
		})
	}
	c.mu.Unlock()
	if closed {
		stop()
		fn(ctx)
	}
	return stop
}

// current returns the router of now, and a channel that is closed when it may have been replaced.
func (c *Client) current() (*router.Router, <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.route.Router, c.looked
}
