package matchingtest

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftengine"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

const Buckets = 16

// NewStore opens a real store; in memory when dir is empty.
func NewStore(t testing.TB, dir string) *router.Router {
	t.Helper()
	reg := storage.NewRegistry()
	matching.RegisterFunctions(reg)
	return NewStoreOf(t, dir, reg)
}

// NewStoreOf is NewStore with functions of the test's own.
func NewStoreOf(t testing.TB, dir string, reg *storage.Registry) *router.Router {
	t.Helper()
	return OpenStore(t, dir, reg, Buckets)
}

func OpenStore(t testing.TB, dir string, reg *storage.Registry, buckets uint32) *router.Router {
	t.Helper()
	_, r := OpenStorage(t, dir, reg, buckets)
	return r
}

func OpenStorage(t testing.TB, dir string, reg *storage.Registry, buckets uint32) (*storage.Storage, *router.Router) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), await.Limit)
	defer cancel()
	s, err := storage.Open(ctx, storage.Options{
		Registry: reg, BucketCount: buckets, ReplicaSet: "main",
		OpenEngine: func(ctx context.Context, m engine.Machine) (engine.Engine, error) {
			return raftengine.Open(ctx, raftengine.Options{Dir: dir, Memory: dir == "", Machine: m, BucketCount: buckets})
		},
	})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Close(context.Background())) })
	require.NoError(t, s.Bootstrap(ctx))
	r, err := router.New(router.Options{ReplicaSets: []router.ReplicaSet{s}})
	require.NoError(t, err)
	return s, r
}
