package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/server"
)

const bucketCount = 60

// cluster is some nodes in this process. In real life each is a process of its own, made
// of the same server.New with the same functions.
type cluster struct {
	dir   string
	admin []string // where operators reach the nodes
	store []string // where clients of the store reach them
	seeds []string // where nodes find each other

	ctx     context.Context
	cancel  context.CancelFunc
	running errgroup.Group
}

func newCluster() (*cluster, error) {
	dir, err := os.MkdirTemp("", "bands-")
	c := &cluster{dir: dir}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	return c, err
}

// start starts a node with a replica set of its own.
func (c *cluster) start(set string) error {
	addresses, err := freeAddresses(2)
	if err != nil {
		return err
	}
	config := server.DefaultConfig()
	config.Listen = "127.0.0.1:0"
	config.DataDir = filepath.Join(c.dir, set)
	config.BucketCount = bucketCount
	config.Node.Name = "node-of-" + set
	config.Cluster.ID = "bands"
	config.Cluster.ReplicaSet = set
	config.Cluster.Listen, config.Cluster.Gossip = addresses[0], addresses[1]
	config.Cluster.Seeds = c.seeds
	config.Cluster.AlignChanges = 0
	node, err := server.New(config, slog.New(slog.DiscardHandler), register)
	if err != nil {
		return err
	}
	c.running.Go(func() error { return node.Run(c.ctx) })
	c.admin = append(c.admin, node.AdminAddr())
	c.store = append(c.store, node.ClusterAddr())
	c.seeds = append(c.seeds, addresses[1])
	return nil
}

// operate calls the operators' service of the first node, again until what it needs is there. From the
// shell, `switchyard cluster` and `switchyard shard` do the same.
func (c *cluster) operate(ctx context.Context, do func(context.Context, v1.ClusterServiceClient) error) error {
	conn, err := grpc.NewClient(c.admin[0], grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return err
	}
	defer conn.Close()
	for {
		err := do(ctx, v1.NewClusterServiceClient(conn))
		if err == nil || ctx.Err() != nil {
			return err
		}
		select {
		case <-time.After(100 * time.Millisecond):
		case <-ctx.Done():
			return err
		}
	}
}

// stop stops all nodes and removes their data.
func (c *cluster) stop() error {
	c.cancel()
	return errors.Join(c.running.Wait(), os.RemoveAll(c.dir))
}

// freeAddresses finds addresses that nobody listens on.
func freeAddresses(n int) ([]string, error) {
	all := make([]string, n)
	for i := range all {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, fmt.Errorf("no free port: %w", err)
		}
		defer l.Close()
		all[i] = l.Addr().String()
	}
	return all, nil
}
