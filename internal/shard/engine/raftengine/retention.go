package raftengine

import (
	"math"
	"time"

	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftrpc"
)

// After a snapshot, its receiver needs everything that was logged since. No fixed number of bytes is enough for that,
// because the time for a copy grows with the rows. So the limits are the disk, and the member's progress.

const (
	// rebuildStall is how long the log is kept for a rebuild that does not advance. It allows for a restart.
	rebuildStall = time.Minute
	// releaseEvery is how often to check whether such a log is still needed.
	releaseEvery = 5 * time.Second
	// noEntry is later than any entry.
	noEntry uint64 = math.MaxUint64
)

// retention is what decides how much of the log is kept for rebuilds.
type retention struct {
	first   uint64 // the first entry of the log
	hasRoom bool
	// sending are the indexes of the snapshots that are being sent or installed. The transport ends one that stalls.
	sending  []uint64
	rebuilds []raftrpc.Rebuild
}

// keepFrom returns the first entry to keep, or noEntry.
func (r retention) keepFrom(now time.Time) uint64 {
	keep := noEntry
	need := func(index uint64) {
		// A log that has already lost the next entry is of no use to the member.
		if r.hasRoom && index+1 >= r.first {
			keep = min(keep, index)
		}
	}
	for _, index := range r.sending {
		need(index)
	}
	for _, rebuild := range r.rebuilds {
		if now.Sub(rebuild.Advanced) < rebuildStall {
			need(rebuild.Index)
		}
	}
	return keep
}

// rebuildsNeed returns the first entry to keep for rebuilds, of a log that begins at first. A former master keeps it
// too, because it may be elected again.
func (e *Engine) rebuildsNeed(first uint64) uint64 {
	if e.opts.Transport == nil || e.raftUp.Load() == nil {
		return noEntry
	}
	hasRoom := !e.opts.Memory && e.room.now() == roomAmple
	e.snaps.expirePin(time.Now(), hasRoom)
	// Snapshots are read first: by the time one is closed, the transport has noted its outcome.
	r := retention{first: first, hasRoom: hasRoom, sending: e.snaps.openIndexes()}
	for _, s := range e.servers() {
		if rebuild, ok := e.opts.Transport.Rebuild(string(s.ID)); ok {
			r.rebuilds = append(r.rebuilds, rebuild)
		}
	}
	return r.keepFrom(time.Now())
}

// releaseLog asks for a snapshot once the log is no longer kept for a rebuild. Only a snapshot truncates it, and on a
// quiet member the next one may be far off.
func (e *Engine) releaseLog() {
	first, err := e.log.FirstIndex()
	if err == nil && e.rebuildsNeed(first) == noEntry {
		e.log.held.Store(false)
		e.renewSnapshot()
	}
}
