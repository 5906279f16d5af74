package pebblerows

import (
	"fmt"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
)

// Format is Pebble's format of the rows. Pebble raises the format of a store when it opens it, and for good. So this is
// not simply its newest one: an update of the library would then keep a node from going back to an earlier release.
const Format = pebble.FormatValueSeparation

// maxMemTables is how many memtables there are when writes stop.
const maxMemTables = 4

// Options are tuned for rows that are written once, read once in order, and then deleted,
// 100,000 and more of them a second.
func Options(cacheBytes int64, memTableBytes uint64) *pebble.Options {
	po := &pebble.Options{
		FormatMajorVersion: Format,
		DisableWAL:         true, // the engine's log is the write-ahead log
		// Pebble takes the memtables out of the cache. If they left nothing, each read would load whole Bloom filters, and so
		// slow down the very flush that it is waiting for.
		CacheSize: cacheBytes + maxMemTables*int64(memTableBytes),
		// Pebble's memtables double from 256 KiB, and are first flushed when they add up to half of this size. With a power of two, that
		// takes one more of them. For 64 MiB, its list of memtables then has room to spare, and keeps them all from being collected.
		MemTableSize: memTableBytes - memTableBytes/64,
		// While a flush waits for a busy disk, a few more memtables keep applying from stopping
		// immediately.
		MemTableStopWritesThreshold: maxMemTables,
		// Pebble compacts at half as many overlapping flushes. The rows of keys and unique values are all over their
		// ranges, so each compaction rewrites most of them. But every scan pays for each flush that waits.
		L0CompactionThreshold: 8,
		// This limit must not be reached on a disk without space for compactions. It would stop
		// deletions too, which are the only way to make room.
		L0StopWritesThreshold: 1 << 20,
		MaxManifestFileSize:   maxManifestBytes,
		// The next level has room for two such compactions, or it would pass everything on at once.
		LBaseMaxBytes: max(8*int64(memTableBytes), 64<<20),
		CompactionConcurrencyRange: func() (int, int) {
			return 1, 2
		},
	}
	po.TargetFileSizes[0] = 8 << 20
	SetTableLayout(po)
	// Pebble would rely on its own write-ahead log for a table that waits among the memtables.
	po.Experimental.DisableIngestAsFlushable = func() bool { return true }
	// Tables that are mostly tombstones are compacted even if nothing else requires it. Tasks with keys leave a backlog
	// out of order, so with a low threshold each flush would have all of it rewritten.
	po.Experimental.NumDeletionsThreshold = 64
	po.Experimental.DeletionSizeRatioThreshold = 0.3
	po.Experimental.TombstoneDenseCompactionThreshold = 0.5
	return po
}

// SetTableLayout sets the blocks and filters of tables.
func SetTableLayout(po *pebble.Options) {
	for i := range po.Levels {
		po.Levels[i].BlockSize = 8 << 10 // A task that has waited for its key costs the read of a whole block.
		po.Levels[i].FilterPolicy = bloom.FilterPolicy(10)
		po.Levels[i].FilterType = pebble.TableFilter
	}
}

// NoLog discards Pebble's log lines. Its errors are returned as well.
type NoLog struct{}

func (NoLog) Infof(string, ...any)              {}
func (NoLog) Errorf(string, ...any)             {}
func (NoLog) Fatalf(format string, args ...any) { panic(fmt.Sprintf("rows: "+format, args...)) }
