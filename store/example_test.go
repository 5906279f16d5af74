package store_test

import (
	"context"
	"fmt"
	"log"
	"log/slog"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/server"
	"github.com/switchyard-dev/switchyard/store"
)

// accounts is a space: the name of an account → its balance.
const accounts = store.FirstUserSpace

// deposit adds an amount to an account and returns the new balance.
func deposit(tx store.Tx, args []byte) ([]byte, error) {
	var name string
	var amount, balance int
	if _, err := fmt.Sscan(string(args), &name, &amount); err != nil {
		return nil, err
	}
	row, ok, err := tx.Get(accounts, []byte(name))
	if err != nil {
		return nil, err
	}
	if ok {
		if _, err := fmt.Sscan(string(row), &balance); err != nil {
			return nil, err
		}
	}
	row = fmt.Append(nil, balance+amount)
	return row, tx.Put(accounts, store.Key(name), []byte(name), row)
}

// A cluster of one node, with a function of its own.
func Example() {
	config := server.DefaultConfig()
	config.Listen, config.Memory = "127.0.0.1:0", true
	config.Node.Name, config.Cluster.ID, config.Cluster.ReplicaSet = "n1", "bank", "s1"
	config.Cluster.Listen, config.Cluster.Gossip = "127.0.0.1:0", "127.0.0.1:0"
	node, err := server.New(config, slog.New(slog.DiscardHandler), func(f *store.Functions) {
		f.Register("bank.deposit", deposit)
	})
	if err != nil {
		log.Fatal(err)
	}
	running, stop := context.WithCancel(context.Background())
	ended := make(chan error)
	go func() { ended <- node.Run(running) }()
	ctx, cancel := context.WithTimeout(running, time.Minute)
	defer cancel()
	makeStore(ctx, node.AdminAddr())

	client, err := store.Dial(ctx, store.Options{Addresses: []string{node.ClusterAddr()}})
	if err != nil {
		log.Fatal(err)
	}
	for _, args := range []string{"ann 100", "ben 30", "ann -25"} {
		balance, err := client.Call(ctx, store.Key(args[:3]), "bank.deposit", []byte(args))
		if err != nil {
			log.Fatal(err)
		}
		fmt.Printf("%s: %s\n", args, balance)
	}
	client.Close()
	stop()
	if err := <-ended; err != nil {
		log.Fatal(err)
	}
	// Output:
	// ann 100: 100
	// ben 30: 30
	// ann -25: 75
}

// makeStore is what `switchyard cluster bootstrap` does, once in the life of a cluster.
func makeStore(ctx context.Context, address string) {
	conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		log.Fatal(err)
	}
	defer conn.Close()
	if _, err := v1.NewClusterServiceClient(conn).BootstrapCluster(ctx, &v1.BootstrapClusterRequest{}); err != nil {
		log.Fatal(err)
	}
}
