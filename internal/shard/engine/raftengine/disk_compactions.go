package raftengine

import (
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

// Deleted rows leave the disk only if compactions fit. Two rules see to that:
//
//   - The last snapshot keeps the tables that compactions replace. So it is renewed before these take much of the free
//     space, and a compaction waits for that. If it failed, Pebble would leave its tables alone for 30 s.
//   - Tables of level 0 overlap, so they are compacted together, and before anything else. Tombstones get no further
//     until that succeeds. So new data is refused before level 0 outgrows the free space.

const (
	// replacedShare is the part of the free space that replaced tables may take.
	replacedShare = 4
	// releaseWait is how long a compaction waits for a snapshot to release them.
	releaseWait = 5 * time.Second
)

// compactionEnded counts the tables that a compaction has replaced.
func (r *room) compactionEnded(c pebble.CompactionInfo) {
	if c.Err != nil {
		return
	}
	for _, level := range c.Input {
		for _, table := range level.Tables {
			moved := slices.ContainsFunc(c.Output.Tables, func(t pebble.TableInfo) bool { return t.FileNum == table.FileNum })
			if !moved {
				r.replaced.Add(int64(table.Size))
			}
		}
	}
}

// releaseTables asks for a snapshot if the last one may keep too many replaced tables.
func (e *Engine) releaseTables() {
	r := e.room
	limit := int64(r.left.Load() / replacedShare)
	if r.waiting.Load() > 0 {
		limit = 0
	} else if limit == 0 {
		return // The free space is not known, or makeRoom takes the snapshots.
	}
	if r.replaced.Load() > max(limit, leastShare) && len(e.snapping) == 0 {
		e.renewSnapshot()
	}
}

// awaitCompaction is mayCompact, but waits if a snapshot may free the space.
func (r *room) awaitCompaction() bool {
	if r.mayCompact() {
		return true
	}
	r.waiting.Add(1)
	defer r.waiting.Add(-1)
	for began := time.Now(); r.replaced.Load() > leastShare && time.Since(began) < releaseWait; {
		select {
		case <-time.After(lookCloser):
		case <-r.stop:
			return false
		}
		if r.mayCompact() {
			return true
		}
	}
	return r.mayCompact()
}

// aboveWatermark returns how much space the compaction of level 0 needs in addition to what the watermark leaves it.
func (l roomLimits) aboveWatermark(level0 uint64) uint64 {
	return level0 - min(level0, l.refuse-l.reserve-l.compact)
}

// level0Bytes returns the size of level 0, or 0 while there is too much space for that to matter.
func (e *Engine) level0Bytes() uint64 {
	if e.room.now() == roomAmple {
		return 0
	}
	rows := e.enter()
	if rows == nil {
		return 0
	}
	defer rows.views.Leave()
	return uint64(rows.db.Metrics().Levels[0].TablesSize)
}
