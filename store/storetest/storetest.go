package storetest

import (
	"context"
	"errors"
	"log/slog"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/server"
	"github.com/switchyard-dev/switchyard/store"
)

// Start starts a cluster of one node with 16 buckets and the given functions, on free loopback
// ports, and connects to it. stop closes the client, stops the node and discards its data.
func Start(register ...func(*store.Functions)) (client *store.Client, stop func(), err error) {
	const anyPort = "127.0.0.1:0"
	config := server.DefaultConfig()
	config.Memory, config.BucketCount = true, 16
	config.Node.Name, config.Cluster.ID, config.Cluster.ReplicaSet = "n1", "storetest", "s1"
	config.Listen, config.Cluster.Listen, config.Cluster.Gossip = anyPort, anyPort, anyPort
	config.Cluster.AlignChanges = 0
	node, err := server.New(config, slog.New(slog.DiscardHandler), register...)
	if err != nil {
		return nil, nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	var running errgroup.Group
	running.Go(func() error { return node.Run(ctx) })
	if err = bootstrap(ctx, node.AdminAddr()); err == nil {
		client, err = store.Dial(ctx, store.Options{Addresses: []string{node.ClusterAddr()}})
	}
	if err != nil {
		cancel()
		return nil, nil, errors.Join(err, running.Wait())
	}
	return client, func() {
		client.Close()
		cancel()
		_ = running.Wait() // the node has nothing to save
	}, nil
}

// bootstrap does what `switchyard cluster bootstrap` does.
func bootstrap(ctx context.Context, address string) error {
	ctx, cancel := context.WithTimeout(ctx, store.DefaultTimeout)
	defer cancel()
	conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return err
	}
	defer conn.Close()
	_, err = v1.NewClusterServiceClient(conn).BootstrapCluster(ctx, &v1.BootstrapClusterRequest{})
	return err
}
