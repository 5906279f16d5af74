package direct

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/peers"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

const (
	// askEvery is the least time between two requests for the list of nodes, and askTime limits one.
	askEvery = time.Second
	askTime  = 5 * time.Second
	// logEvery is how often failing calls are logged.
	logEvery = 10 * time.Second
)

// follower keeps the list of nodes up to date. It asks the cluster only after a call has failed, which
// any change that matters brings about: a node that has left does not answer, and one that has joined
// makes the others refuse its partitions.
type follower struct {
	dial     []grpc.DialOption
	log      *slog.Logger
	owners   *peers.Static
	failures chan failure
	stop     func()

	mu sync.Mutex
	// given is the user's list, and current the one in use.
	given, current []Node
}

// failure is a call that may have gone to the wrong node.
type failure struct {
	target string
	err    error
}

func newFollower(o Options) *follower {
	nodes := slices.Clone(o.Nodes)
	return &follower{dial: o.DialOptions, log: o.Logger, failures: make(chan failure, 1), given: nodes, current: nodes}
}

// start begins to update owners, until stop is called.
func (f *follower) start(owners *peers.Static) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	f.owners, f.stop = owners, func() { cancel(); running.Wait() }
	running.Go(func() { f.run(ctx) })
}

// intercept watches the calls to nodes.
func (f *follower) intercept(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	err := invoke(ctx, method, req, reply, conn, opts...)
	if code := status.Code(err); code == codes.Unavailable || code == codes.DeadlineExceeded && reason.Of(err) == "" {
		select {
		case f.failures <- failure{strings.TrimPrefix(conn.Target(), "passthrough:///"), err}:
		default:
		}
	}
	return err
}

func (f *follower) run(ctx context.Context) {
	var logged time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case failed := <-f.failures:
			if time.Since(logged) >= logEvery {
				logged = time.Now()
				f.log.Warn("calls to a matching node are failing; refreshing the list of nodes", "node", failed.target, "err", failed.err)
			}
		}
		f.refresh(ctx)
		pace.Sleep(ctx, askEvery)
	}
}

// refresh takes the list of the first node that answers. The order is random, so that a node which is cut
// off from the others is not believed every time.
func (f *follower) refresh(ctx context.Context) {
	f.mu.Lock()
	known := slices.Concat(f.current, f.given)
	f.mu.Unlock()
	for _, i := range rand.Perm(len(known)) {
		if cluster, err := f.ask(ctx, known[i].Address); err == nil && f.adopt(cluster) == nil {
			return
		}
	}
}

func (f *follower) ask(ctx context.Context, address string) ([]*v1.ClusterNode, error) {
	ctx, cancel := context.WithTimeout(ctx, askTime)
	defer cancel()
	conn, err := grpc.NewClient("passthrough:///"+address, f.dial...)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	resp, err := v1.NewClusterServiceClient(conn).DescribeCluster(ctx, &v1.DescribeClusterRequest{})
	return resp.GetNodes(), err
}

// adopt uses the nodes that the cluster has named.
func (f *follower) adopt(cluster []*v1.ClusterNode) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	nodes := activeNodes(cluster, time.Now())
	if err := f.owners.SetNodes(peerNodes(nodes)); err != nil {
		return err
	}
	if !slices.Equal(nodes, f.current) {
		f.log.Info("using the cluster's list of matching nodes", "nodes", nodes)
	}
	f.current = nodes
	return nil
}

// give uses the nodes that the user has named.
func (f *follower) give(nodes []Node) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.owners.SetNodes(peerNodes(nodes)); err != nil {
		return err
	}
	f.given = slices.Clone(nodes)
	f.current = f.given
	return nil
}

// activeNodes returns the nodes that own partitions.
func activeNodes(cluster []*v1.ClusterNode, now time.Time) (nodes []Node) {
	for _, n := range cluster {
		active := n.GetState() == "active" || n.GetState() == "draining" && now.Before(n.GetStop().AsTime())
		if active && slices.Contains(n.GetRoles(), "matching") {
			nodes = append(nodes, Node{Name: n.GetName(), Address: n.GetInternalAddress()})
		}
	}
	return nodes
}
