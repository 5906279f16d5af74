package server

import (
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/pgtest"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

func TestRebalancer_spreadsTwelvePartitionsOverThreeSets(t *testing.T) {
	tier.Declare(t, tier.Verify)
	url := pgtest.New(t).URL()
	schema := pgtest.Schema(t)
	c := newTestCluster(t).with(func(c *Config) {
		c.BucketCount = DefaultConfig().BucketCount
		if c.Cluster.ReplicaSet == "s3" {
			c.Postgres.URL = url
			c.Postgres.Schema = schema
		}
	})
	at := c.add("n1", "s1", allRoles...)
	c.bootstrap(at)
	conn := connect(t, at.Server)
	queues := v1.NewQueueServiceClient(conn)
	operators := v1.NewClusterServiceClient(conn)
	_, err := despiteElections(t.Context(), queues.CreateQueue, &v1.CreateQueueRequest{Queue: "orders", Config: &v1.QueueConfig{Partitions: 12}})
	require.NoError(t, err)

	// spreadsTo keeps the queue busy until the sets have so many partitions, and each serves within a quarter of its share.
	spreadsTo := func(want map[string]int) {
		t.Helper()
		require.NoError(t, await.Poll(t.Context(), 2*timeout, time.Second/2, func() error {
			workOff(t, at, at, "orders", 200)
			described, err := queues.DescribeQueue(t.Context(), &v1.DescribeQueueRequest{Queue: "orders"})
			if err != nil {
				return err
			}
			partitions := map[string]int{}
			delivered := map[string]float64{}
			for _, p := range described.GetPartitions() {
				partitions[p.GetReplicaSet()]++
				delivered[p.GetReplicaSet()] += p.GetStats().GetDispatchRate()
			}
			status, err := operators.DescribeRebalancing(t.Context(), &v1.DescribeRebalancingRequest{})
			if err != nil {
				return err
			}
			done := status.GetPhase() == "idle" && status.GetImbalance() == 0
			if !done || !maps.Equal(want, partitions) || !sharedEvenly(delivered, len(want)) || !sharedEvenly(status.GetLoad(), len(want)) {
				return fmt.Errorf("partitions %v, deliveries %v, rebalancer %v", partitions, delivered, status)
			}
			t.Logf("deliveries per second: %v", delivered)
			return nil
		}))
	}
	join := func(node, set string) {
		c.add(node, set, allRoles...)
		await.NoError(t, set+" is added", func() error {
			_, err := operators.AddReplicaSet(t.Context(), &v1.AddReplicaSetRequest{Name: set})
			return err
		})
	}
	join("n2", "s2")
	spreadsTo(map[string]int{"s1": 6, "s2": 6})
	join("n3", "s3")
	spreadsTo(map[string]int{"s1": 4, "s2": 4, "s3": 4})
}

// sharedEvenly reports whether there are n rates, each within a quarter of their mean. Of three, that is 25 to 42 %.
func sharedEvenly(rates map[string]float64, n int) bool {
	mean := 0.0
	for _, rate := range rates {
		mean += rate / float64(n)
	}
	for _, rate := range rates {
		if rate <= 0.75*mean || rate >= 1.25*mean {
			return false
		}
	}
	return len(rates) == n
}
