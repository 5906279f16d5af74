package server

//lint:file-ignore SA1019 These tests are about what is deprecated.

import (
	"context"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	rpcs "github.com/switchyard-dev/switchyard/internal/frontend/method"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

func TestDoubling_hasTheRightsAndTheWireFormatOfBucketSplit(t *testing.T) {
	methods := v1.File_switchyard_v1_cluster_proto.Services().ByName("ClusterService").Methods()
	for _, name := range []string{"StartDoubling", "DescribeDoubling", "FinishDoubling"} {
		successor := strings.Replace(name, "Doubling", "BucketSplit", 1)
		const service = "/switchyard.v1.ClusterService/"
		was, is := *rpcs.Named(service + name), *rpcs.Named(service + successor)
		was.Name, was.Short, was.Index = is.Name, is.Short, is.Index
		require.Equal(t, is, was, name)
		former, now := methods.ByName(protoreflect.Name(name)), methods.ByName(protoreflect.Name(successor))
		requireFieldsIn(t, former.Input(), now.Input())
		requireFieldsIn(t, former.Output(), now.Output())
	}
}

// requireFieldsIn fails unless every field of former is also in successor.
func requireFieldsIn(t *testing.T, former, successor protoreflect.MessageDescriptor) {
	for i := range former.Fields().Len() {
		f := former.Fields().Get(i)
		s := successor.Fields().ByNumber(f.Number())
		require.True(t, s != nil && s.Name() == f.Name() && s.Kind() == f.Kind() && s.Cardinality() == f.Cardinality(), f.FullName())
		if f.Message() != nil {
			requireFieldsIn(t, f.Message(), s.Message())
		}
	}
}

func TestDoubling_splitsTheBuckets(t *testing.T) {
	tier.Declare(t, tier.CI)
	c := newTestCluster(t)
	c.add("n1", "s1", allRoles...)
	c.bootstrap(c.nodes["n1"])
	ctx, cancel := context.WithTimeout(t.Context(), 2*timeout)
	defer cancel()
	operators := v1.NewClusterServiceClient(connect(t, c.nodes["n1"].Server))

	var set *v1.ReplicaSetStatus
	await.True(t, "the replica set has a target", func() bool {
		store, err := operators.DescribeStore(ctx, &v1.DescribeStoreRequest{})
		if err != nil || len(store.GetReplicaSets()) == 0 {
			return false
		}
		set = store.GetReplicaSets()[0]
		return set.Target != nil
	})
	count := set.GetTarget()
	require.Equal(t, count, set.GetPerfect())

	var started *v1.StartDoublingResponse
	await.NoError(t, "the split has begun", func() (err error) {
		started, err = operators.StartDoubling(ctx, &v1.StartDoublingRequest{})
		return err
	})
	require.Equal(t, 2*count, started.GetDoubled())
	var described *v1.DescribeDoublingResponse
	await.True(t, "every bucket is split", func() bool {
		described, _ = operators.DescribeDoubling(ctx, &v1.DescribeDoublingRequest{})
		return described.GetPhase() == "split"
	})
	require.Equal(t, count, described.GetDone())
	require.Equal(t, "n1", described.GetMembers()[0].GetNode())

	_, err := operators.FinishDoubling(ctx, &v1.FinishDoublingRequest{})
	require.Equal(t, "SPLIT_IS_IN_PROGRESS", reason.Of(err), "n1 has the old bucket_count")
	finished, err := operators.FinishDoubling(ctx, &v1.FinishDoublingRequest{Force: true})
	require.NoError(t, err)
	require.Equal(t, 2*count, finished.GetBucketCount())
}
