//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/recorded"
)

// cluster is a set of nodes on loopback addresses of their own.
type cluster struct {
	id      string
	dir     string
	program string
	nodes   []*node
	wires   *wires
	buckets int // bucket_count in the configuration of new nodes

	engine    string // see -engine
	placement string // see -placement
	databases []*database
}

// Ports of every node, on an address of its own. Those with "front" are the wires' ends.
const (
	clientPort = 7480 + iota
	internalPort
	gossipPort
	internalFront
	gossipFront
	adminPort
	databaseFronts // and those above it, on the address of the first node
)

// newCluster prepares nodes, the first of which are members of one replica set, s1. The others are
// spare: they belong to s1 as well and are no members of it yet.
func newCluster(dir, program string, nodes int) (*cluster, error) {
	c := &cluster{id: "faults", dir: dir, program: program, wires: newWires(), buckets: 60}
	for range 100 {
		// Every cluster has a network of its own, so that several can run side by side.
		network := fmt.Sprintf("127.%d.%d.", 1+rand.IntN(254), rand.IntN(255))
		err := c.prepare(network, nodes)
		if err == nil {
			return c, nil
		}
		c.wires.close()
		if c.wires, c.nodes = newWires(), nil; !strings.Contains(err.Error(), "address already in use") {
			return nil, err
		}
	}
	return nil, errors.New("no loopback network is free")
}

func (c *cluster) prepare(network string, nodes int) error {
	for i := range nodes {
		host, name := fmt.Sprintf("%s%d", network, i+1), fmt.Sprintf("n%d", i+1)
		at := func(port int) string { return fmt.Sprintf("%s:%d", host, port) }
		n := &node{
			name: name, set: "s1", addr: at(clientPort), internal: at(internalPort), data: filepath.Join(c.dir, name),
			output: filepath.Join(c.dir, name+".log"), program: c.program, wires: c.wires,
		}
		// Small tables and snapshots, so that all of them are made, cut and read in a short run.
		n.env = []string{"SWITCHYARD_STORAGE_MEMTABLE_BYTES=1048576", "SWITCHYARD_STORAGE_SNAPSHOT_LOG_BYTES=1048576", "SWITCHYARD_STORAGE_BLOCK_CACHE_BYTES=1048576"}
		if err := c.wires.front(name, at(internalFront), n.internal); err != nil {
			return err
		}
		if err := c.wires.frontGossip(name, at(gossipFront), at(gossipPort)); err != nil {
			return err
		}
		var err error
		if n.conn, err = recorded.Dial(n.addr); err != nil {
			return err
		}
		n.env = append(n.env, "SWITCHYARD_ADMIN_LISTEN="+at(adminPort)) // "dev" has none by default.
		if n.admin, err = recorded.Dial(at(adminPort)); err != nil {
			return err
		}
		c.nodes = append(c.nodes, n)
	}
	for _, n := range c.nodes {
		if err := c.configure(n); err != nil {
			return err
		}
	}
	return nil
}

// configure writes a node's configuration, with the cluster's bucket_count of now.
func (c *cluster) configure(n *node) error { return c.configureAs(n, n.name, n.data) }

// configureAs is configure with another name and data directory, such as those of another node.
func (c *cluster) configureAs(n *node, name, data string) error {
	var seeds []string
	for _, m := range c.nodes {
		seeds = append(seeds, m.at(gossipFront))
	}
	store := "data_dir: " + data
	if n.database != nil {
		store = fmt.Sprintf("postgres: {url: %q}", n.database.url)
	}
	file := filepath.Join(c.dir, n.name+".yaml")
	n.args = []string{"server", "--config", file}
	return os.WriteFile(file, fmt.Appendf(nil, `listen: %s
%s
bucket_count: %d
node:
  name: %s
cluster:
  id: %s
  listen: %s
  advertise: %s
  gossip: %s
  gossip_advertise: %s
  seeds: [%s]
  replica_set: %s
`, n.addr, store, c.buckets, name, c.id, n.internal, n.at(internalFront), n.at(gossipPort), n.at(gossipFront), strings.Join(seeds, ", "), n.set), 0o600)
}

func (n *node) at(port int) string {
	host, _, _ := net.SplitHostPort(n.addr) // our own, so it is one
	return fmt.Sprintf("%s:%d", host, port)
}

// exists is the reason with which an operator is told that an earlier try has made what is to be made.
const exists = "NON_EMPTY"

// boot starts the first nodes, makes the store of them and waits until all of them are ready. Then it
// starts the others.
func (c *cluster) boot(ctx context.Context, members int) error {
	for _, n := range c.nodes[:members] {
		if err := n.start(); err != nil {
			return err
		}
	}
	limited, cancel := context.WithTimeout(ctx, waitLimit)
	defer cancel()
	for {
		_, err := v1.NewClusterServiceClient(c.nodes[0].admin).BootstrapCluster(limited, &v1.BootstrapClusterRequest{ReplicaSets: 1, Members: int32(members)})
		if err == nil || reason.Of(err) == exists { // an earlier try
			break
		}
		if !recorded.Pause(limited, 50*time.Millisecond) {
			return fmt.Errorf("bootstrapping the store: %w; %s", err, c.nodes[0].lastWords())
		}
	}
	for _, n := range c.nodes[:members] {
		if err := n.waitReady(ctx, waitLimit); err != nil {
			return err
		}
	}
	for _, n := range c.nodes[members:] {
		if err := n.start(); err != nil {
			return err
		}
	}
	return nil
}

// close ends all processes.
func (c *cluster) close() {
	for _, n := range c.nodes {
		n.kill()
		if n.conn != nil { // The shop's nodes have none.
			n.conn.Close()
			n.admin.Close()
		}
	}
	c.wires.close()
	for _, d := range c.databases {
		d.close(c.dir)
	}
}

const (
	// operatorTime is how long an operator waits for one node's answer.
	operatorTime = 8 * time.Second
	// checkTime is the same for a check of the store. It looks again at what seems to be wrong, for about
	// 10 s, before it tells.
	checkTime = 30 * time.Second
)

// ask asks one node after the other, until one does what an operator wants.
func (c *cluster) ask(ctx context.Context, do func(context.Context, *grpc.ClientConn) error) error {
	return c.askFor(ctx, operatorTime, do)
}

// askFor is ask with another time for each node.
func (c *cluster) askFor(ctx context.Context, limit time.Duration, do func(context.Context, *grpc.ClientConn) error) error {
	err := errors.New("no node runs")
	for _, n := range c.nodes {
		if !n.up() {
			continue
		}
		try, cancel := context.WithTimeout(ctx, limit)
		err = do(try, n.admin)
		cancel()
		if err == nil || ctx.Err() != nil {
			return err
		}
	}
	return err
}

// askCluster is ask for what the cluster's service does.
func (c *cluster) askCluster(ctx context.Context, do func(context.Context, v1.ClusterServiceClient) error) error {
	return c.ask(ctx, func(ctx context.Context, conn *grpc.ClientConn) error {
		return do(ctx, v1.NewClusterServiceClient(conn))
	})
}

func (c *cluster) askQueues(ctx context.Context, do func(context.Context, v1.QueueServiceClient) error) error {
	return c.ask(ctx, func(ctx context.Context, conn *grpc.ClientConn) error { return do(ctx, v1.NewQueueServiceClient(conn)) })
}

// describe tells the condition of the store.
func (c *cluster) describe(ctx context.Context) (store *v1.DescribeStoreResponse, err error) {
	err = c.askCluster(ctx, func(ctx context.Context, s v1.ClusterServiceClient) (err error) {
		store, err = s.DescribeStore(ctx, &v1.DescribeStoreRequest{})
		return err
	})
	return store, err
}

// members are the names of a replica set's members.
func (c *cluster) members(ctx context.Context, set string) (names []string, err error) {
	store, err := c.describe(ctx)
	for _, s := range store.GetReplicaSets() {
		if s.GetName() != set {
			continue
		}
		for _, m := range s.GetMembers() {
			if m.Voter != nil { // else it is a stranger
				names = append(names, m.GetId())
			}
		}
	}
	if err == nil && len(names) == 0 {
		err = fmt.Errorf("%s has no members that are known", set)
	}
	return names, err
}

// masters are the nodes that believe that they are master of a replica set.
func (c *cluster) masters(set string) (masters []*node) {
	for _, n := range c.nodes {
		if n.set == set && n.isMaster() {
			masters = append(masters, n)
		}
	}
	return masters
}

// master is the master of a replica set, nil when there is none now.
func (c *cluster) master(set string) *node {
	if m := c.masters(set); len(m) > 0 {
		return m[0]
	}
	return nil
}

// others are the nodes but some.
func (c *cluster) others(but ...*node) []*node { return without(c.nodes, but...) }

func without(nodes []*node, but ...*node) []*node {
	return slices.DeleteFunc(slices.Clone(nodes), func(n *node) bool { return slices.Contains(but, n) })
}

// both are both ways between a node and others, and those of gossip when asked for.
func both(n *node, others []*node, wires, gossip bool) (ways []way) {
	for _, o := range others {
		if wires {
			ways = append(ways, way{n.name, o.name}, way{o.name, n.name})
		}
		if gossip {
			ways = append(ways, way{gossipOf(n.name), gossipOf(o.name)}, way{gossipOf(o.name), gossipOf(n.name)})
		}
	}
	return ways
}

// dialable tells whether somebody listens at an address.
func dialable(addr string) error {
	conn, err := net.DialTimeout("tcp", addr, time.Second)
	if err != nil {
		return err
	}
	return conn.Close()
}

func (c *cluster) useDefaultSizes() {
	for _, n := range c.nodes {
		n.env = slices.DeleteFunc(n.env, func(e string) bool { return strings.HasPrefix(e, "SWITCHYARD_STORAGE_") })
	}
}
