package server

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestFitMemory_shrinksDefaultsOnlyBelowTheirSize(t *testing.T) {
	for limit, want := range map[int64]int64{0: 1 << 30, 64 << 30: 1 << 30, 4 << 30: 1 << 30, 1 << 30: 256 << 20, 256 << 20: 64 << 20, 1: 32 << 20} {
		c := DefaultConfig()
		c.fitMemory(limit)
		require.Equal(t, want, c.Connections.MemoryBytes, "limit %d", limit)
		require.NoError(t, c.Validate(), "limit %d", limit)
	}
}

func TestLoadConfig_explicitSizesWinOverTheCgroup(t *testing.T) {
	defer func(real func() int64) { memoryLimit = real }(memoryLimit)
	memoryLimit = func() int64 { return 1 << 30 }
	c, err := LoadConfig("", []string{"SWITCHYARD_STORAGE_MEMTABLE_BYTES=64MiB"})
	require.NoError(t, err)
	require.EqualValues(t, 64<<20, c.Storage.MemtableBytes)
	require.EqualValues(t, 16<<20, c.Storage.BlockCacheBytes)
}
