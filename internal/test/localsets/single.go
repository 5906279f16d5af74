package localsets

import (
	"context"
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftengine"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// Single returns the store of a single node, in memory, for a test that only needs one that works. register adds its
// functions. It has no sockets, so it can run in virtual time.
func Single(t testing.TB, register func(*storage.Registry)) *router.Router {
	t.Helper()
	const buckets = 16
	logger := slog.New(slog.DiscardHandler)
	registry := storage.NewRegistry()
	register(registry)
	s, err := storage.Open(t.Context(), storage.Options{
		Registry: registry, BucketCount: buckets, ReplicaSet: "main", Logger: logger,
		OpenEngine: func(ctx context.Context, m engine.Machine) (engine.Engine, error) {
			return raftengine.Open(ctx, raftengine.Options{Memory: true, Machine: m, BucketCount: buckets, Logger: logger})
		},
	})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Close(context.Background())) })
	require.NoError(t, s.Bootstrap(t.Context()))
	r, err := router.New(router.Options{ReplicaSets: []router.ReplicaSet{s}})
	require.NoError(t, err)
	t.Cleanup(r.Close)
	return r
}
