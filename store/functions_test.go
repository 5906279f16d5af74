package store

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftengine"
	"github.com/switchyard-dev/switchyard/internal/shard/keyspace"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// openBucket returns a storage with one bucket.
func openBucket(t *testing.T, f Functions, level feature.Level) *storage.Storage {
	s, err := storage.Open(t.Context(), storage.Options{
		Registry: f.registry, BucketCount: 1, ReplicaSet: "a",
		OpenEngine: func(ctx context.Context, m engine.Machine) (engine.Engine, error) {
			return raftengine.Open(ctx, raftengine.Options{Memory: true, Machine: m, BucketCount: 1})
		},
	})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Close(context.Background())) })
	require.NoError(t, errors.Join(s.Bootstrap(t.Context()), s.RaiseLevel(t.Context(), level)))
	return s
}

func TestFunctions_ofEveryKindShareASpaceWithAPartition(t *testing.T) {
	const space = Space(keyspace.Results)
	ctx := t.Context()
	list := func(scan func(Space, []byte, []byte, bool, func(_, _ []byte) bool) error) (all []byte, err error) {
		err = scan(space, nil, nil, false, func(_, value []byte) bool {
			all = append(all, value...)
			return true
		})
		return all, err
	}
	replace := func(tx Tx, _ []byte) ([]byte, error) {
		return nil, errors.Join(tx.DeleteRange(space, nil, nil), tx.Put(space, Key(1), nil, []byte("own")))
	}
	f := Functions{storage.NewRegistry()}
	f.registry.Register("result", func(tx *storage.Tx, key []byte) ([]byte, error) {
		return nil, errors.Join(tx.Put(keyspace.Meta, 0, nil, append([]byte{7}, key...)), tx.Put(keyspace.Results, 0, key, []byte("result")))
	})
	f.Register("replace", replace)
	f.RegisterSet("replace set", func(txs []Tx, _ []byte) ([]byte, error) { return replace(txs[0], nil) })
	f.RegisterRead("list", func(v View, _ []byte) ([]byte, error) { return list(v.Scan) })
	f.RegisterSetRead("list set", func(views []View, _ []byte) ([]byte, error) { return list(views[0].Scan) })
	s := openBucket(t, f, feature.Fifth)
	key := []byte("the uid.")
	var last string
	report := func(_ shard.BucketID, result []byte, err error) error {
		last = string(result)
		return err
	}
	for _, name := range []string{"result", "replace"} {
		_, err := s.Write(ctx, 1, name, key)
		require.NoError(t, err)
	}
	require.NoError(t, s.WriteSet(ctx, &storage.Map{Function: "replace set", Count: 1, Together: true}, report))

	got, err := s.Read(ctx, 1, "list", nil)
	require.NoError(t, err)
	require.Equal(t, "own", string(got))
	require.NoError(t, s.ReadMap(ctx, &storage.Map{Function: "list set", Count: 1, Together: true}, false, report))
	require.Equal(t, "own", last)
	require.NoError(t, s.View(ctx, 1, func(v *storage.View) error {
		_, found, err := v.Get(keyspace.Results, key)
		require.True(t, found)
		return err
	}))
}

func TestPut_takesNewDecimalsOnlyOnceNoMemberCanRefuseThem(t *testing.T) {
	f := Functions{storage.NewRegistry()}
	keys := map[string]func(...any) ShardingKey{"packed": Key, "text": TextKey}
	for name, key := range keys {
		f.Register(name, func(tx Tx, text []byte) ([]byte, error) {
			return nil, tx.Put(FirstUserSpace, key(Decimal(string(text))), nil, nil)
		})
	}
	s := openBucket(t, f, feature.Fourth)
	put := func(name, text string) error {
		_, err := s.Write(t.Context(), 1, name, []byte(text))
		return err
	}
	for name := range keys {
		require.NoError(t, put(name, "1e-7"))
		require.ErrorContains(t, put(name, "1e5"), feature.FinishCommand)
	}
	require.NoError(t, s.RaiseLevel(t.Context(), feature.Fifth))
	for name := range keys {
		require.NoError(t, put(name, "1e5"))
	}
}
