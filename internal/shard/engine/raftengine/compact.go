package raftengine

import (
	"errors"
	"time"

	"github.com/hashicorp/raft"
)

// snapshotIfDue asks for a snapshot if enough has been logged since the last one.
func (e *Engine) snapshotIfDue() {
	if e.logged.Load() >= e.snapshotBytes() {
		e.wakeSnapshots()
	}
}

// renewSnapshot asks for a snapshot however little was logged, to replace one that may be damaged
// or to free space.
func (e *Engine) renewSnapshot() {
	e.snapAnew.Store(true)
	e.wakeSnapshots()
}

func (e *Engine) wakeSnapshots() {
	if e.ail.part != partAll {
		return // a snapshot is made of rows
	}
	select {
	case e.snapDue <- struct{}{}:
	default:
	}
}

// takeSnapshots takes a snapshot whenever one is due. Raft then truncates the log.
func (e *Engine) takeSnapshots() {
	defer e.background.Done()
	for {
		var release <-chan time.Time
		if e.log.held.Load() {
			release = time.After(releaseEvery)
		}
		select {
		case <-release:
			e.releaseLog()
			continue
		case <-e.stop:
			return
		case <-e.snapDue:
		}
		if anew := e.snapAnew.Swap(false); !anew && e.logged.Load() < e.snapshotBytes() {
			continue // this request came while the last snapshot was being taken
		}
		// A failed snapshot loses nothing, because the log is truncated only after a successful one.
		if err := e.snapshot(); err != nil && e.failure() == nil && !e.closing.Load() {
			e.metrics.snapshotFail.Add(1)
			e.opts.Logger.Error("snapshot failed; the log was not truncated; will retry after the next snapshot interval", "error", err)
		}
	}
}

// snapshot takes one now.
func (e *Engine) snapshot() error {
	// Raft would otherwise record whichever snapshot finishes last as its newest, even if that is
	// the older one.
	select {
	case e.snapping <- struct{}{}:
		defer func() { <-e.snapping }()
	case <-e.stop:
		return errClosed()
	}
	// What is applied from now on may or may not be part of the snapshot. It counts towards the
	// next one.
	before := e.logged.Load()
	written := e.room.written.Load()
	replaced := e.room.replaced.Load()
	err := e.raft.Snapshot().Error()
	if err == nil {
		e.room.flushed.Store(written)
	}
	// Subtracted even after an error. Otherwise the next command would request another snapshot
	// from a disk that has just failed to store one.
	e.logged.Add(-before)
	e.room.replaced.Add(-replaced)
	if err != nil && !errors.Is(err, raft.ErrNothingNewToSnapshot) {
		return err
	}
	return nil
}
