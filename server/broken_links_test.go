package server

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/fanout"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/peers"
	"github.com/switchyard-dev/switchyard/internal/net/sockets"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/pgtest"
)

// firewall is the network of all nodes of a test. It does not affect gossip.
type firewall struct {
	sockets.Network

	mu      sync.Mutex
	blocked string
	conns   map[string][]net.Conn // by address
}

func (c *testCluster) behindFirewall() *firewall {
	f := &firewall{Network: sockets.OrSystem(nil), conns: map[string][]net.Conn{}}
	c.network = f
	return f
}

func (f *firewall) Dial(ctx context.Context, address string) (net.Conn, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if address == f.blocked {
		return nil, fmt.Errorf("%s is blocked", address)
	}
	conn, err := f.Network.Dial(ctx, address)
	if err == nil {
		f.conns[address] = append(f.conns[address], conn)
	}
	return conn, err
}

// block keeps all other nodes from calling one.
func (f *firewall) block(n *testNode) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.blocked = n.member.Address()
	for _, conn := range f.conns[f.blocked] {
		_ = conn.Close()
	}
}

func (f *firewall) unblock() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.blocked = ""
}

func TestRing_servesAllClientsWithoutANodeThatOthersCannotCall(t *testing.T) {
	c := newTestCluster(t).with(func(c *Config) { c.Matching.Placement = "ring" })
	f := c.behindFirewall()
	a := c.add("a", "s1", allRoles...)
	b := c.add("b", "", RoleFrontend, RoleMatching)
	deaf := c.add("deaf", "", RoleFrontend, RoleMatching)
	c.bootstrap(a)
	var names []string
	for i := range 20 {
		names = append(names, fmt.Sprint("q", i))
		workOff(t, a, b, names[i], 1)
	}
	f.block(deaf)
	for _, name := range names {
		workOff(t, a, deaf, name, 1)
	}

	// This is how package direct finds owners.
	var nodes []peers.Node
	for name, n := range c.nodes {
		nodes = append(nodes, peers.Node{Name: name, Address: n.member.Address()})
	}
	wholeRing, err := peers.NewStatic(peers.StaticOptions{
		Nodes: nodes, BatchSize: routing.DefaultBatchSize, DialOptions: []grpc.DialOption{grpc.WithTransportCredentials(insecure.NewCredentials())},
	})
	require.NoError(t, err)
	defer wholeRing.Close()
	direct, err := fanout.New(fanout.Options{Peers: wholeRing})
	require.NoError(t, err)
	for _, name := range names {
		added, err := direct.AddTasks(t.Context(), &v1.AddTasksRequest{Namespace: "default", Queue: name, Tasks: []*v1.TaskSpec{{Id: uuid.NewString(), Kind: "k"}}})
		require.NoError(t, err)
		require.Nil(t, added.GetResults()[0].GetError())
	}
}

func TestPostgres_aMasterThatNobodyCanCallHandsOver(t *testing.T) {
	url := pgtest.New(t).URL()
	schema := pgtest.Schema(t)
	c := newTestCluster(t).with(func(c *Config) {
		c.Postgres.URL = url
		c.Postgres.Schema = schema
	})
	f := c.behindFirewall()
	c.bootstrap(c.add("a", "s1", allRoles...))
	c.add("b", "s1", allRoles...)
	c.add("c", "s1", allRoles...)
	c.allReady()
	master := func() (found *testNode) {
		for _, n := range c.nodes {
			if n.member.Storage.Status().State == engine.Master {
				found = n
			}
		}
		return found
	}
	var deaf, next *testNode
	await.True(t, "there is a master", func() bool {
		deaf = master()
		return deaf != nil
	})
	f.block(deaf)
	await.True(t, "another node is the master", func() bool {
		next = master()
		return next != nil && next != deaf
	})
	for name, n := range c.nodes {
		workOff(t, n, next, name, 1)
	}
}

func TestPoll_endsAtAMasterThatHasLostItsMajority(t *testing.T) {
	c := newTestCluster(t)
	for _, name := range []string{"a", "b", "c"} {
		c.add(name, "s1", allRoles...)
	}
	c.bootstrap(c.nodes["a"])
	c.allReady()
	var master *testNode
	await.True(t, "there is a master", func() bool {
		for _, n := range c.nodes {
			if n.member.Storage.Status().State == engine.Master {
				master = n
			}
		}
		return master != nil
	})
	workOff(t, master, master, "q", 1)
	conn := connect(t, master.Server)
	const wait = time.Minute
	began := time.Now()
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_, _ = v1.NewTaskServiceClient(conn).PollTasks(t.Context(), &v1.PollTasksRequest{Queue: "q", Wait: durationpb.New(wait)})
	}()
	await.True(t, "the poll waits, unless an election has ended it", func() bool {
		d, _ := v1.NewQueueServiceClient(conn).DescribeQueue(t.Context(), &v1.DescribeQueueRequest{Queue: "q"})
		select {
		case <-ended:
			return true
		default:
			return slices.ContainsFunc(d.GetPartitions(), func(p *v1.PartitionDescription) bool { return p.GetWaitingPolls() > 0 })
		}
	})
	for name, n := range c.nodes {
		if n != master {
			c.end(name)
		}
	}
	<-ended
	require.Less(t, time.Since(began), wait*9/10, "the poll has lasted for its whole wait")
}
