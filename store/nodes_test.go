package store_test

import (
	"context"
	"fmt"
	"io"
	"slices"
	"testing"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/server"
	"github.com/switchyard-dev/switchyard/store"
)

func TestClient_waitsWhileTheOnlyNodeRestarts(t *testing.T) {
	c := newCluster(t)
	c.add("one")
	c.bootstrap(1)
	client, ctx := c.dial(store.Options{Addresses: []string{c.configs["one"].Cluster.Listen}}), testContext(t)
	count := func(n int) error {
		got, err := client.Call(ctx, store.Key("k"), "test.count", []byte("k"), store.RequestID(fmt.Sprint(n)))
		if err == nil && number(got) != uint64(n) {
			err = fmt.Errorf("write %d has counted %d", n, number(got))
		}
		return err
	}
	if err := count(1); err != nil {
		t.Fatal(err)
	}
	c.stops["one"]()
	done := make(chan error, 1)
	go func() { done <- count(2) }()
	// The node stays away for longer than an election takes.
	away, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	if _, err := client.Read(away, store.Key("k"), "test.counted", []byte("k")); away.Err() == nil {
		t.Errorf("a read did not wait: %v", err)
	}
	c.start(c.configs["one"])
	if err := <-done; err != nil {
		t.Error(err)
	}
}

func TestInfo_aReplicaSetThatWasNeverAddedCausesNoAlert(t *testing.T) {
	c := newCluster(t)
	c.add("one")
	c.bootstrap(1)
	// wantWell waits until the node lists so many members. The store must be green and pass its check all the while.
	wantWell := func(members int) {
		t.Helper()
		c.operate("the members are listed", func(ctx context.Context, o v1.ClusterServiceClient) error {
			s, err := o.DescribeStore(ctx, &v1.DescribeStoreRequest{})
			if err != nil {
				return err
			}
			if s.GetLevel() != "green" {
				t.Fatalf("the store is %s: %v", s.GetLevel(), s.GetAlerts())
			}
			listed := 0
			for _, set := range s.GetReplicaSets() {
				listed += len(set.GetMembers())
			}
			if listed != members {
				return fmt.Errorf("%d members", listed)
			}
			stream, err := o.CheckStore(ctx, &v1.CheckStoreRequest{})
			for err == nil {
				var r *v1.CheckStoreResponse
				if r, err = stream.Recv(); slices.ContainsFunc(r.GetFindings(), func(f *v1.StoreFinding) bool { return f.GetSeverity() == "error" }) {
					t.Fatalf("the check finds %v", r.GetFindings())
				}
			}
			if err == io.EOF {
				return nil
			}
			return err
		})
	}
	client := c.dial(store.Options{Addresses: []string{c.configs["one"].Cluster.Listen}})
	await.True(t, "the store is green", func() bool {
		info, err := client.Info(testContext(t))
		return err == nil && info.Level == store.Green
	})
	for i, name := range []string{"a", "b"} {
		c.add(name, func(config *server.Config) { config.Cluster.ReplicaSet = "new" })
		wantWell(2 + i)
	}
	c.stops["a"]()
	wantWell(2)
	c.stops["b"]()
	wantWell(1)
	c.operate("no replica set is waited for", func(ctx context.Context, o v1.ClusterServiceClient) error {
		r, err := o.DescribeBuckets(ctx, &v1.DescribeBucketsRequest{})
		if err == nil && len(r.GetSilent()) > 0 {
			err = fmt.Errorf("%v do not answer", r.GetSilent())
		}
		return err
	})
}
