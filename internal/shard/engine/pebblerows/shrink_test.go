package pebblerows

import (
	"crypto/rand"
	"encoding/binary"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
)

func TestShrink_dropsADrainedBacklogAndLeavesALiveOne(t *testing.T) {
	const rows, rowBytes = 400, 16 << 10
	for _, c := range []struct {
		deleted int
		asRange bool
	}{{rows / 20, false}, {rows, false}, {rows / 20, true}, {rows, true}} {
		o := Options(1<<20, 16<<20)
		o.FS = vfs.NewMem()
		o.Logger = NoLog{}
		o.DisableAutomaticCompactions = true
		db, err := pebble.Open("", o)
		require.NoError(t, err)
		key := func(i int) []byte { return binary.BigEndian.AppendUint32(nil, uint32(i)) }
		value := make([]byte, rowBytes)
		for i := range rows {
			_, _ = rand.Read(value)
			require.NoError(t, db.Set(key(i), value, pebble.NoSync))
		}
		require.NoError(t, db.Flush())
		if c.asRange {
			require.NoError(t, db.DeleteRange(key(0), key(c.deleted), pebble.NoSync))
		} else {
			for i := range c.deleted {
				require.NoError(t, db.Delete(key(i), pebble.NoSync))
			}
		}
		var s Shrinker
		for range 2 {
			require.NoError(t, s.Shrink(t.Context(), db, 1, 1))
		}
		m := db.Metrics()
		if c.deleted == rows {
			require.Less(t, m.Total().TablesSize, int64(rowBytes))
		} else {
			require.Zero(t, m.Compact.Count)
		}
		require.NoError(t, db.Close())
	}
}
