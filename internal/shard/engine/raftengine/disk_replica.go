package raftengine

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/switchyard-dev/switchyard/retry/pace"
)

// A master goes on while a majority has space, so the watermark does not protect a replica. The replica takes what it
// is sent for as long as it could still restart afterwards, and then falls behind.

// admitWait is how long entries wait for space before they are refused. A snapshot may be about to free some.
const admitWait = 2 * time.Second

// warnBehindAgain is the least pause between two messages about refusals.
const warnBehindAgain = 10 * time.Minute

// spare returns how many bytes a replica may still take from its master. free includes the reserve.
func (l roomLimits) spare(free, owed uint64) uint64 {
	return free - min(free, owed+l.start+l.start/4)
}

// admitsEntries reports whether a replica may have so many bytes of entries that are not applied yet.
func (l roomLimits) admitsEntries(free, owed, bytes uint64) bool {
	// Another program has taken the space for a restart. A purge may still fit into the log's current segment.
	if free < l.start/2 {
		return true
	}
	return 2*bytes <= l.spare(free, owed) // They go to the log and to the rows.
}

// measure returns the limits and the free space, including the reserve. A disk of unknown size has no limits.
func (r *room) measure() (limits roomLimits, free uint64) {
	disk, err := r.fs.GetDiskUsage(r.dir)
	if err != nil {
		return roomLimits{}, math.MaxInt64
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return limitsOf(disk.TotalBytes, r.watermark.Load()), disk.AvailBytes + r.held
}

// owedNow returns the space that the rows in memory will take.
func (e *Engine) owedNow() uint64 { return min(uint64(max(e.room.unflushed(), 0)), e.inMemory()) }

// AdmitEntries implements raftrpc.Host.
func (e *Engine) AdmitEntries(ctx context.Context, bytes uint64) error {
	// Elections and the truncation of the log need entries without data.
	if bytes == 0 || e.raftUp.Load() == nil || (e.room.now() == roomAmple && bytes < e.room.left.Load()/leftShare) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, admitWait)
	defer cancel()
	for {
		// Entries that are not committed are left out, because only a later request can commit them.
		unapplied := e.log.marks.between(e.fsm.applied.Load(), e.committed())
		owed := e.owedNow() + uint64(unapplied)
		limits, free := e.room.measure()
		if limits.admitsEntries(free, owed, bytes) {
			return nil
		}
		if !pace.Sleep(ctx, lookCloser) {
			return e.lacksSpace("new log entries")
		}
	}
}

// AdmitSnapshot implements raftrpc.Host. The present rows stay until the snapshot is installed.
func (e *Engine) AdmitSnapshot(bytes uint64) error {
	limits, free := e.room.measure()
	if bytes <= limits.spare(free, e.room.owed.Load()) {
		return nil
	}
	// What has arrived of an earlier snapshot may be in the way.
	return errors.Join(e.lacksSpace(fmt.Sprintf("a snapshot of %d MiB", bytes>>20+1)), e.snaps.kept.drop())
}

// lacksSpace tells the operator of a refusal, and returns the error for the master.
func (e *Engine) lacksSpace(what string) error {
	if at := e.room.warnedBehind.Load(); at == nil || time.Since(*at) > warnBehindAgain {
		e.room.warnedBehind.Store(new(time.Now()))
		e.opts.Logger.Error("this member is falling behind for lack of disk space; enlarge its disk, or purge tasks and rebuild it", "refused", what)
	}
	return fmt.Errorf("member %s has no disk space for %s", e.id(), what)
}
