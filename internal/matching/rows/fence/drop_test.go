package fence

import (
	"encoding/binary"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/internal/test/localsets"
)

// Without its meta row, nothing would hide a partition's rows from users.
func TestDrop_leavesOnlyAUsersRowsInASharedSpace(t *testing.T) {
	ctx := t.Context()
	id := routing.Root("n", "q")
	store := localsets.Single(t, func(reg *storage.Registry) {
		Register(reg, func([]byte) {})
		reg.Register("put", func(tx *storage.Tx, key []byte) ([]byte, error) {
			return nil, tx.Put(rows.SpaceResults, id.Hash(), key, nil)
		})
	})
	m, err := Take(ctx, store, id)
	require.NoError(t, err)
	for _, prefix := range []uint64{m.UID - 1, m.UID, m.UID + 1} {
		_, err := call(ctx, store, id, "put", binary.BigEndian.AppendUint64(nil, prefix))
		require.NoError(t, err)
	}
	require.NoError(t, Drop(ctx, store, id, m.UID, m.RangeID))
	var left []uint64
	require.NoError(t, store.View(ctx, shard.BucketOf(id.Hash(), store.BucketCount()), router.CallMR, func(v *storage.View) error {
		return v.Scan(rows.SpaceResults, nil, nil, false, func(key, _ []byte) bool {
			left = append(left, binary.BigEndian.Uint64(key))
			return true
		})
	}))
	require.Equal(t, []uint64{m.UID - 1, m.UID + 1}, left)
}
