package raftengine

import (
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/switchyard-dev/switchyard/internal/shard/engine/pebblerows"
)

func (e *Engine) pebbleOptions(fsys vfs.FS, r *rows) *pebble.Options {
	o := pebblerows.Options(e.opts.CacheBytes, e.opts.MemTableBytes)
	fsys = progressFS{manifestFS{fsys, &e.manifestBusy}, &e.tablesWritten}
	o.FS = pebblerows.BufferTables(fsys)
	o.Logger = pebbleLog{e}
	o.MaxOpenFiles = e.opts.MaxOpenFiles
	o.EventListener = e.pebbleEvents(r)
	return o
}

// pebbleEvents returns a listener that stops the engine where it must. Pebble calls it while
// holding its own lock, so nothing here may call Pebble. There is no DiskSlow: Pebble times only
// a file system of its own. checkDisk warns instead.
func (e *Engine) pebbleEvents(r *rows) *pebble.EventListener {
	return &pebble.EventListener{
		BackgroundError: func(err error) {
			switch {
			case errors.Is(err, pebble.ErrCancelledCompaction) || errors.Is(err, vfs.ErrUnsupported):
				return
			case r.retired.Load():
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
			// Pebble repeats failed work at once, until it is closed. The pause holds its lock, but these rows serve nobody any
			// more. On a full disk they do, and the file system pauses instead.
			if !errors.Is(err, syscall.ENOSPC) {
				time.Sleep(tickEvery)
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
