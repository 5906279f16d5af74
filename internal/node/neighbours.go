package node

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/diagnose/lag"
	"github.com/switchyard-dev/switchyard/internal/shard/membership"
)

const (
	// readinessTime is as long as the router waits for the members of the store.
	readinessTime = 2 * time.Second
	// maxAlertBytes fits the largest ledger together with the largest report.
	maxAlertBytes = 32 << 20
)

// Answerer is the server around a node, as other nodes see it.
type Answerer interface {
	// Answer is alerts.Monitor.Answer.
	Answer(ctx context.Context, message []byte) ([]byte, error)
	// LongUnready returns why the node has not been ready for some time, or nothing.
	LongUnready() string
}

// Neighbours asks other nodes how they are, and answers them. It has connections of its own, and needs no store.
type Neighbours struct {
	v1.UnimplementedAlertServiceServer
	n        *Member
	dial     []grpc.DialOption
	answerer atomic.Pointer[Answerer]

	mu sync.Mutex
	// known has the nodes that should be running, by name.
	known map[string]membership.Node
	// conns are by address, and nil once the node has stopped.
	conns map[string]*grpc.ClientConn
}

func newNeighbours(n *Member, dial []grpc.DialOption) *Neighbours {
	return &Neighbours{n: n, dial: dial, conns: map[string]*grpc.ClientConn{}}
}

// Attach sets who answers. Until then, calls fail.
func (b *Neighbours) Attach(a Answerer) { b.answerer.Store(&a) }

// Names returns the other nodes that should be running, in order: those that gossip lists, the members of this node's replica
// set, and nodes without data of their own that have vanished. The store reports the members of other replica sets.
func (b *Neighbours) Names() []string {
	n := b.n
	known := map[string]membership.Node{}
	if n.Storage != nil && n.config.Postgres.URL == "" {
		for _, m := range n.Storage.Status().Members {
			known[m.ID] = membership.Node{InternalAddress: m.Address, Roles: membership.Storage}
		}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	for name, was := range b.known {
		// A member of a replica set is no longer missed once it has been removed.
		if !b.hasData(was) && n.Members.Vanished(name) {
			known[name] = was
		}
	}
	for _, other := range n.Members.View().Nodes() {
		known[other.Name] = other
	}
	delete(known, n.config.Name)
	b.known = known
	inUse := map[string]bool{}
	for _, other := range known {
		inUse[other.InternalAddress] = true
	}
	for address := range b.conns {
		if !inUse[address] {
			b.drop(address)
		}
	}
	return slices.Sorted(maps.Keys(known))
}

// HasData reports whether one of Names keeps rows on a disk of its own.
func (b *Neighbours) HasData(name string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.hasData(b.known[name])
}

func (b *Neighbours) hasData(other membership.Node) bool {
	return b.n.config.Postgres.URL == "" && other.Roles.Has(membership.Storage)
}

// call runs fn with the service of one of Names.
func (b *Neighbours) call(name string, fn func(v1.AlertServiceClient) error) error {
	address, conn, err := b.connect(name)
	if err != nil {
		return err
	}
	err = fn(v1.NewAlertServiceClient(conn))
	// A connection that has failed would pause before it tries again, or never notice that it is dead.
	if err != nil && status.Code(err) != codes.Unimplemented {
		b.mu.Lock()
		defer b.mu.Unlock()
		if b.conns[address] == conn {
			b.drop(address)
		}
	}
	return err
}

func (b *Neighbours) connect(name string) (address string, conn *grpc.ClientConn, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	address = b.known[name].InternalAddress
	if b.conns == nil || address == "" {
		return "", nil, status.Error(codes.Unavailable, "the node cannot be called")
	}
	if conn = b.conns[address]; conn != nil {
		return address, conn, nil
	}
	if conn, err = grpc.NewClient("passthrough:///"+address, b.dial...); err == nil {
		b.conns[address] = conn
	}
	return address, conn, err
}

// drop needs mu.
func (b *Neighbours) drop(address string) {
	_ = b.conns[address].Close() // It fails only the second time.
	delete(b.conns, address)
}

func (b *Neighbours) close() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for address := range b.conns {
		b.drop(address)
	}
	b.conns = nil
}

// Exchange passes a message to the Answerer of another node.
func (b *Neighbours) Exchange(ctx context.Context, name string, message []byte) (answer []byte, err error) {
	req := &v1.ExchangeAlertsRequest{ClusterId: b.n.config.ClusterID, Node: name, Message: message}
	err = b.call(name, func(c v1.AlertServiceClient) error {
		resp, err := c.ExchangeAlerts(ctx, req, grpc.MaxCallRecvMsgSize(maxAlertBytes))
		answer = resp.GetMessage()
		return err
	})
	return answer, err
}

// notReady implements admin.Options.NotReady. Nodes that do not answer have other alerts.
func (b *Neighbours) notReady(ctx context.Context) map[string]string {
	ctx, cancel := context.WithTimeout(ctx, readinessTime)
	defer cancel()
	reasons := map[string]string{}
	var mu sync.Mutex
	note := func(name string, resp *v1.GetReadinessResponse) {
		mu.Lock()
		defer mu.Unlock()
		if resp.GetNotReady() != "" {
			reasons[name] = resp.GetNotReady()
		}
	}
	c := b.n.config
	own, _ := b.GetReadiness(ctx, &v1.GetReadinessRequest{ClusterId: c.ClusterID, Node: c.Name})
	note(c.Name, own)
	var asking sync.WaitGroup
	for _, name := range b.Names() {
		if _, alive := b.n.Members.View().Node(name); !alive {
			continue
		}
		asking.Go(func() {
			_ = b.call(name, func(client v1.AlertServiceClient) error {
				resp, err := client.GetReadiness(ctx, &v1.GetReadinessRequest{ClusterId: c.ClusterID, Node: name})
				note(name, resp)
				return err
			})
		})
	}
	asking.Wait()
	return reasons
}

func (b *Neighbours) answererFor(cluster, name string) (Answerer, error) {
	if cluster != b.n.config.ClusterID || name != b.n.config.Name {
		return nil, status.Error(codes.FailedPrecondition, "another node has this address")
	}
	a := b.answerer.Load()
	if a == nil {
		return nil, status.Error(codes.Unavailable, "the node is starting")
	}
	return *a, nil
}

func (b *Neighbours) ExchangeAlerts(ctx context.Context, req *v1.ExchangeAlertsRequest) (*v1.ExchangeAlertsResponse, error) {
	a, err := b.answererFor(req.GetClusterId(), req.GetNode())
	if err != nil {
		return nil, err
	}
	answer, err := a.Answer(ctx, req.GetMessage())
	if err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	return &v1.ExchangeAlertsResponse{Message: answer}, nil
}

func (b *Neighbours) GetReadiness(_ context.Context, req *v1.GetReadinessRequest) (*v1.GetReadinessResponse, error) {
	a, err := b.answererFor(req.GetClusterId(), req.GetNode())
	if err != nil {
		return nil, err
	}
	return &v1.GetReadinessResponse{NotReady: a.LongUnready()}, nil
}

// QueueProblems returns the problems of all queues, or nil unless this node judges them.
func (n *Member) QueueProblems(ctx context.Context, lateAfter time.Duration) *lag.QueueProblems {
	if n.engine == nil {
		return nil
	}
	return n.engine.QueueProblems(ctx, lateAfter)
}

// LastEviction is that of the node's partitions, or zero.
func (n *Member) LastEviction() time.Time {
	if n.engine == nil {
		return time.Time{}
	}
	return n.engine.LastEviction()
}
