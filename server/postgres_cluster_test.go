package server

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/pgtest"
)

func TestPostgres_takesBucketsFromRaftSplitsThemAndOutlivesItsNodes(t *testing.T) {
	url, schema, buckets := pgtest.New(t).URL(), pgtest.Schema(t), 32
	c := newTestCluster(t).with(func(c *Config) {
		if c.BucketCount = buckets; c.Cluster.ReplicaSet == "pg" {
			c.Postgres.URL, c.Postgres.Schema = url, schema
		}
	})
	at := c.add("raft", "raft", allRoles...)
	c.bootstrap(at)
	ctx := t.Context()
	operators := func() v1.ClusterServiceServer { return at.member.Cluster() }
	bucket := func(key []byte) shard.BucketID {
		return shard.BucketOf(shard.MPCRC32Bytes(key), at.member.Router.BucketCount())
	}
	keys := make([][]byte, 100)
	for i := range keys {
		keys[i] = fmt.Append(nil, i)
		await.NoError(t, "a row is written", func() error {
			_, err := at.member.Router.Call(ctx, bucket(keys[i]), router.CallRW, storage.KVPut, storage.KVPutArgs(shard.MPCRC32Bytes(keys[i]), keys[i], keys[i]))
			return err
		})
	}
	// green waits until the store has no alerts, and its last replica set has these members and all buckets.
	green := func(members int) {
		t.Helper()
		await.NoError(t, "the store is green", func() error {
			store, err := operators().DescribeStore(ctx, &v1.DescribeStoreRequest{})
			for _, set := range store.GetReplicaSets() {
				if store.GetLevel() == "green" && set.GetShared() && len(set.GetMembers()) == members && int(set.GetBuckets()["ACTIVE"]) == buckets {
					return nil
				}
			}
			return fmt.Errorf("%v: %w", store, err)
		})
		for i, key := range keys {
			mode := []router.Mode{router.CallRO, router.CallRE, router.CallBRO, router.CallBRE}[i%4]
			var value []byte
			await.NoError(t, "a row is read", func() (err error) {
				value, err = at.member.Router.Call(ctx, bucket(key), mode, storage.KVGet, storage.KVGetArgs(key))
				return err
			})
			require.Contains(t, string(value), string(key))
		}
	}
	stop := func(name string) {
		require.NoError(t, c.nodes[name].stop())
		delete(c.nodes, name)
	}

	c.add("a", "pg", allRoles...)
	at = c.add("b", "pg", allRoles...)
	await.NoError(t, "the replica set is added", func() error {
		_, err := c.nodes["raft"].member.Cluster().AddReplicaSet(ctx, &v1.AddReplicaSetRequest{Name: "pg", Members: 2})
		return err
	})
	await.NoError(t, "the Raft set is drained", func() error {
		_, err := operators().UpdateReplicaSet(ctx, &v1.UpdateReplicaSetRequest{Name: "raft", Weight: new(0.0)})
		return err
	})
	green(2)
	await.True(t, "the Raft set has deleted its rows", c.nodes["raft"].member.Bucketless)
	stop("raft")
	await.NoError(t, "the Raft set is removed", func() error {
		_, err := operators().RemoveReplicaSet(ctx, &v1.RemoveReplicaSetRequest{Name: "raft"})
		return err
	})

	await.NoError(t, "the split has begun", func() error {
		_, err := operators().StartBucketSplit(ctx, &v1.StartBucketSplitRequest{})
		return err
	})
	await.True(t, "every bucket is split", func() bool {
		split, _ := operators().DescribeBucketSplit(ctx, &v1.DescribeBucketSplitRequest{})
		return split.GetPhase() == "split"
	})
	buckets *= 2
	at = c.add("c", "pg", allRoles...)
	await.NoError(t, "the new node is ready", at.Ready)
	stop("a")
	stop("b")
	await.NoError(t, "the split is finished", func() error {
		_, err := operators().FinishBucketSplit(ctx, &v1.FinishBucketSplitRequest{})
		return err
	})
	green(1)
}
