package space

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftengine"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/internal/spaces/storehook"
	"github.com/switchyard-dev/switchyard/store"
)

func TestInvocation_byBucketIsRefusedWhileAnOlderMemberWouldRefuseIt(t *testing.T) {
	type released struct {
		Hash *uint32
		Args int
	}
	schema := NewSchema("levels", 1)
	echo := NewWrite(schema, "echo", 1, func(_ *Tx, n int) (int, error) { return n, nil })
	byKey, err := echo.encode(invoke(storage.Scope{Hash: new(uint32(1<<32 - 1))}, 7))
	require.NoError(t, err)
	old, err := decode[released](byKey, 1)
	require.NoError(t, err)
	require.Equal(t, released{new(uint32(1<<32 - 1)), 7}, old)
	byBucket, err := echo.encode(invoke(storage.Scope{BucketCount: 1}, 7))
	require.NoError(t, err)
	_, err = decode[released](byBucket, 1)
	require.Error(t, err)

	registry := storage.NewRegistry()
	schema.Register(storehook.Functions(registry).(*store.Functions))
	s, err := storage.Open(t.Context(), storage.Options{
		Registry: registry, BucketCount: 1, ReplicaSet: "a",
		OpenEngine: func(ctx context.Context, m engine.Machine) (engine.Engine, error) {
			return raftengine.Open(ctx, raftengine.Options{Memory: true, Machine: m, BucketCount: 1})
		},
	})
	require.NoError(t, err)
	defer func() { require.NoError(t, s.Close(context.Background())) }()
	require.NoError(t, errors.Join(s.Bootstrap(t.Context()), s.RaiseLevel(t.Context(), feature.Fifth)))
	_, err = s.Write(t.Context(), 1, echo.name(), byBucket)
	require.ErrorContains(t, err, feature.FinishCommand)
	require.NoError(t, s.RaiseLevel(t.Context(), feature.Sixth))
	_, err = s.Write(t.Context(), 1, echo.name(), byBucket)
	require.NoError(t, err)
}
