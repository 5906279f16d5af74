package raftengine

import (
	"context"
	"time"

	"github.com/switchyard-dev/switchyard/internal/shard/engine/pebblerows"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// Deleted rows leave the disk after three steps: their tombstones are flushed, compactions drop them, and a new snapshot
// lets go of the old tables. Writes bring all three about. Deleting large rows takes few writes, so on a quiet
// member these have to be asked for.

const (
	// reclaimEvery is how often that is considered.
	reclaimEvery = 30 * time.Second
	// reclaimSooner replaces it on a disk that is filling up, where the next few tasks could be refused meanwhile.
	reclaimSooner = 3 * time.Second
	// worthReclaiming is the least number of bytes for which it is done.
	worthReclaiming = 64 << 20
)

// reclaimer decides when.
type reclaimer struct {
	at      time.Time
	peak    uint64 // of the tables, since it last asked for a snapshot
	flushes int64  // the number of flushes when it last looked
	logged  int64  // Engine.logged when it last asked for one
}

// next takes the size of the tables, that of the last snapshot, and the number of flushes so far. The snapshot can be from before a
// restart, or from a peak between two looks.
func (r *reclaimer) next(size, snapshotSize uint64, flushes int64) (flush, snapshot bool) {
	flush = flushes == r.flushes && size >= worthReclaiming
	r.flushes = flushes
	r.peak = max(r.peak, size, snapshotSize)
	if snapshot = r.peak-size >= max(worthReclaiming, size/4); snapshot {
		r.peak = size
	}
	return flush, snapshot
}

// reclaim takes the steps that are due.
func (e *Engine) reclaim(r *reclaimer) {
	interval := reclaimEvery
	if e.room.low.Load() {
		interval = reclaimSooner
	}
	if time.Since(r.at) < interval {
		return
	}
	r.at = time.Now()
	rows := e.enter()
	if rows == nil {
		return
	}
	defer rows.views.Leave()
	m := rows.db.Metrics()
	flush, snapshot := r.next(uint64(m.Total().TablesSize), e.snaps.tableBytes(), m.Flush.Count)
	if logged := e.logged.Load(); flush && logged != r.logged {
		r.logged = logged
		_, _ = rows.db.AsyncFlush() // A flush that fails is reported as a background error.
	}
	if snapshot {
		e.renewSnapshot()
	}
}

// shrinkRows asks for the compactions until ctx ends.
func (e *Engine) shrinkRows(ctx context.Context) {
	var s pebblerows.Shrinker
	for pace.Sleep(ctx, reclaimEvery/3) {
		if !e.room.mayBeginTable() {
			continue
		}
		applied := e.Status().Applied
		if rows := e.enter(); rows != nil {
			// A snapshot from the master has to wait for this.
			pass, cancel := context.WithTimeout(ctx, reclaimEvery/10)
			// Pebble reports failures, and the next pass goes on.
			if e.room.now() != roomAmple {
				_ = s.ShrinkNow(pass, rows.db, applied, 0)
			} else {
				_ = s.Shrink(pass, rows.db, applied, worthReclaiming)
			}
			cancel()
			rows.views.Leave()
		}
	}
}
