package storage

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/shard"
)

func TestTx_acceptsOnlyRowsThatCanMove(t *testing.T) {
	big, tx := make([]byte, maxValue+1), Tx{}
	for _, space := range []Space{SpaceKV, FirstUserSpace} {
		require.ErrorIs(t, tx.Put(space, 0, nil, big), shard.ArgumentsTooLarge)
		require.ErrorIs(t, tx.Put(space, 0, big[:maxKey+1], nil), shard.ArgumentsTooLarge)
		require.ErrorIs(t, tx.Delete(space, big), shard.ArgumentsTooLarge)
		require.ErrorIs(t, tx.DeleteRange(space, nil, big), shard.ArgumentsTooLarge)
		require.NoError(t, tx.checkSize(space, maxKey, maxValue))
	}
}

func TestWrite_withTooLargeAResultHasNoEffect(t *testing.T) {
	ctx, reg, result := testContext(t), NewRegistry(), make([]byte, MaxResult+1)
	large := func(tx *Tx, _ []byte) ([]byte, error) { return result, tx.Put(FirstUserSpace, 0, nil, nil) }
	reg.Register("one", large)
	reg.RegisterSet("all", func(txs []*Tx, _ []byte) ([]byte, error) { return large(txs[0], nil) })
	s := bootstrapped(t, reg)
	_, err := s.Write(ctx, 1, "one", nil)
	require.ErrorIs(t, err, shard.FunctionFailed)
	err = s.WriteSet(ctx, &Map{Function: "all", Count: s.BucketCount()}, func(_ shard.BucketID, _ []byte, err error) error { return err })
	require.ErrorIs(t, err, shard.FunctionFailed)
	require.NoError(t, s.View(ctx, 1, func(v *View) error {
		_, found, err := v.Get(FirstUserSpace, nil)
		require.False(t, found)
		return err
	}))
}
