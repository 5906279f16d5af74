package pebblerows

import (
	"fmt"
	"runtime"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/await"
)

func liveHeap() int64 {
	runtime.GC()
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

func TestOptions_letTheFirstSmallMemtablesBeCollected(t *testing.T) {
	const memTable = 64 << 20
	before := liveHeap()
	o := Options(1<<20, memTable)
	o.FS = vfs.NewMem()
	o.Logger = NoLog{}
	db, err := Open("rows", o)
	require.NoError(t, err)
	defer func() { require.NoError(t, db.Close()) }()
	value := make([]byte, 16<<10)
	for space := range byte(2) {
		for n := range (memTable/2 + memTable/16) / len(value) {
			require.NoError(t, db.Set(rowKey(space, n), value, pebble.NoSync))
		}
		await.True(t, "a flush has ended", func() bool { return db.Metrics().Flush.Count > int64(space) })
	}
	await.NoError(t, "only the memtable in use and a spare one are left", func() error {
		if live := liveHeap() - before; live > memTable+memTable*3/4 {
			return fmt.Errorf("the heap has grown by %d MiB", live>>20)
		}
		return nil
	})
}
