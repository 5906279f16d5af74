package admin

import (
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/localsets"
)

// upgraded gives the functions pay and payAll to the first n members that start.
func upgraded(n int) func() *storage.Registry {
	return func() *storage.Registry {
		r := storage.NewRegistry()
		r.MarkInternal()
		if n--; n >= 0 {
			r.Register("pay", func(*storage.Tx, []byte) ([]byte, error) { return nil, nil })
			r.RegisterSet("payAll", func([]*storage.Tx, []byte) ([]byte, error) { return nil, nil })
		}
		return r
	}
}

func TestFunctions_nodesThatLackThemAreRefusedAndReported(t *testing.T) {
	o := clusterOptions{Options: localsets.Options{Sets: []string{"a", "b"}, Members: 2, Buckets: testBuckets, Bare: true, Functions: upgraded(1)}}
	c, ctx := newCluster(t, o), testContext(t)
	_, err := c.client.BootstrapCluster(ctx, &v1.BootstrapClusterRequest{})
	wantReason(t, err, codes.InvalidArgument, shard.InvalidConfig, "node a2 lacks", "pay, payAll")
	o.up = func(n string) bool { return n == "a1" }
	if _, err := serve(t, c.Cluster, o).client.BootstrapCluster(ctx, &v1.BootstrapClusterRequest{}); err != nil {
		t.Fatal(err)
	}
	await.True(t, "an alert names the node", func() bool {
		return slices.ContainsFunc(c.service.router.Info(ctx).Alerts, func(a router.Alert) bool {
			return a.Code == shard.FunctionNotFound && strings.Contains(a.Text, "node b1 lacks")
		})
	})
	_, err = c.client.AddReplica(ctx, &v1.AddReplicaRequest{ReplicaSet: "a", Node: "a2"})
	wantReason(t, err, codes.InvalidArgument, shard.InvalidConfig, "node a2 lacks")
	_, err = c.client.AddReplicaSet(ctx, &v1.AddReplicaSetRequest{Name: "b"})
	wantReason(t, err, codes.InvalidArgument, shard.InvalidConfig, "node b1 lacks")
}
