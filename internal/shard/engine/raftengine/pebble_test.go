package raftengine

import (
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/await"
)

func TestBlockCache_isNotUsedUpByMemtables(t *testing.T) {
	e := mustOpen(t, Options{Dir: t.TempDir(), Machine: new(loader), CacheBytes: 4 << 20, MemTableBytes: 4 << 20})
	db := e.rows.Load().db
	// Memtables reach their full size only by filling up.
	for range 200 {
		require.NoError(t, db.Set(rowKey("filler"), make([]byte, 64<<10), pebble.NoSync))
	}
	for i := range 100 {
		mustCall(t, e, "add", fmt.Sprintf("%d %04000d", i, 0))
	}
	require.NoError(t, db.Flush())
	await.True(t, "most of the rows are cached", func() bool {
		contents(t, e)
		return db.Metrics().BlockCache.Size > 300<<10
	})
}

// If Pebble ever wraps a file system that it is given, a listener for slow disks becomes worth having.
func TestPebble_isAskedForSlowDisksOnlyIfItTimesThem(t *testing.T) {
	disk := vfs.NewMem()
	o := new(Engine).pebbleOptions(disk, nil)
	listens := o.EventListener.DiskSlow != nil
	defaults := &pebble.Options{FS: o.FS}
	defaults.EnsureDefaults()
	if times := defaults.FS != o.FS; listens != times {
		t.Errorf("there is a listener: %v; Pebble times the disk: %v", listens, times)
	}
}
