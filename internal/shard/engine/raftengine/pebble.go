package raftengine

import (
	"errors"
	"fmt"
	"syscall"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// rowsFormat is Pebble's format of the rows. Pebble raises the format of a store when it opens it, and for good. So this is
// not simply its newest one: an update of the library would then keep a node from going back to an earlier release.
const rowsFormat = pebble.FormatValueSeparation

// pebbleOptions are tuned for rows that are written once, read once in order, and then deleted,
// 100,000 and more of them a second.
func (e *Engine) pebbleOptions(fsys vfs.FS, r *rows) *pebble.Options {
	o := &e.opts
	po := &pebble.Options{
		FS:                 fsys,
		Logger:             pebbleLog{e},
		FormatMajorVersion: rowsFormat,
		DisableWAL:         true, // the Raft log is the write-ahead log
		// Pebble takes the memtables out of the cache: the current one, and one that it keeps for reuse.
		// Without room for them, a store that has seen many writes would cache nothing.
		CacheSize:    o.CacheBytes + 2*int64(o.MemTableBytes),
		MemTableSize: o.MemTableBytes,
		// While a flush waits for a busy disk, a few more memtables keep applying from stopping
		// immediately.
		MemTableStopWritesThreshold: 4,
		// Compact early. What a drained queue leaves behind is tombstones, and every scan pays for
		// them until they meet their rows in a deeper level.
		L0CompactionThreshold: 4,
		// This limit must not be reached on a disk without space for compactions. It would stop
		// deletions too, which are the only way to make room.
		L0StopWritesThreshold: 1000,
		LBaseMaxBytes:         64 << 20,
		MaxOpenFiles:          o.MaxOpenFiles,
		CompactionConcurrencyRange: func() (int, int) {
			return 1, 2
		},
		EventListener: e.pebbleEvents(r),
	}
	po.TargetFileSizes[0] = 8 << 20
	setTableLayout(po)
	// Pebble would rely on its own write-ahead log for a table that waits among the memtables.
	po.Experimental.DisableIngestAsFlushable = func() bool { return true }
	// Tables with many tombstones are compacted even if nothing else requires it.
	po.Experimental.NumDeletionsThreshold = 64
	po.Experimental.DeletionSizeRatioThreshold = 0.3
	po.Experimental.TombstoneDenseCompactionThreshold = 0.05
	return po
}

func setTableLayout(po *pebble.Options) {
	for i := range po.Levels {
		po.Levels[i].BlockSize = 16 << 10
		po.Levels[i].FilterPolicy = bloom.FilterPolicy(10)
		po.Levels[i].FilterType = pebble.TableFilter
	}
}

// pebbleEvents returns a listener that stops the engine where it must. Pebble calls it while
// holding its own lock, so nothing here may call Pebble. There is no DiskSlow: Pebble times only
// a file system of its own. checkDisk warns instead.
func (e *Engine) pebbleEvents(r *rows) *pebble.EventListener {
	return &pebble.EventListener{
		BackgroundError: func(err error) {
			switch {
			case r.retired.Load() || errors.Is(err, pebble.ErrCancelledCompaction) || errors.Is(err, vfs.ErrUnsupported):
			// flushAtClose waits for the first error, because Pebble would repeat the flush
			// forever.
			case e.closing.Load():
				select {
				case e.unsaved <- err:
				default: // the first one is enough
				}
			case errors.Is(err, syscall.ENOSPC):
				// Pebble has dropped the unfinished table and will write it again. Its rows are
				// still in memory and in the log, or in older tables.
				e.opts.Logger.Debug("cannot write a row table; retrying", "error", err)
			default:
				e.fail(fmt.Errorf("rows: %w", err))
			}
		},
		DataCorruption: func(info pebble.DataCorruptionInfo) {
			e.fail(fmt.Errorf("rows: table %s is corrupt: %w", info.Path, info.Details))
		},
		LowDiskSpace: func(info pebble.LowDiskSpaceInfo) {
			// Pebble begins at 10 %, which can be plenty. watchRoom warns when it matters.
			e.opts.Logger.Debug("the disk is filling up", "available_bytes", info.AvailBytes, "total_bytes", info.TotalBytes)
		},
		FlushBegin: func(pebble.FlushInfo) {
			// The tables must never contain entries that the log on disk lacks: after a power
			// failure the engine resumes from the position in the rows. With Fsync the log is
			// always ahead.
			if e.opts.Durability != Interval || e.log == nil || r.retired.Load() {
				return
			}
			if err := e.log.Sync(); err != nil {
				e.fail(fmt.Errorf("log: %w", err))
			}
		},
		WriteStallBegin: func(info pebble.WriteStallBeginInfo) {
			e.metrics.stalls.Add(1)
			e.opts.Logger.Warn("row writes are stalled", "reason", info.Reason)
		},
	}
}
