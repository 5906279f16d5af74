package raftengine

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/internal/base/cadence"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/election"
)

// A store that has filled its disk can only be emptied while it runs, and that takes space: a
// deletion is logged, and a compaction writes new tables before it removes old ones. So whatever
// would fill the disk is refused while there is still space for the rest (NoRoom). The engine also
// takes less for itself: smaller log segments, more frequent snapshots, a shorter log. And a
// reserve file holds some space that is given up only when a write or a start would fail otherwise.
//
// A write that fails for lack of space does not end the engine. The log waits for space as it does
// for a slow disk, and Pebble writes its tables again. The exception is a write into a preallocated
// segment, which can fail on a copy-on-write file system.

const (
	// reserveName is the file that holds the reserve.
	reserveName = "reserve"

	// lookAtRoom is how often the engine checks the free space, and lookCloser how often while
	// there is little.
	lookAtRoom = 250 * time.Millisecond
	lookCloser = 50 * time.Millisecond
	// fullPause is the pause between two attempts to write to a full disk.
	fullPause = 500 * time.Millisecond
	// On a disk that fills up, snapshots are taken more often. Deletions reduce the tables only
	// after a flush, and the last snapshot keeps old tables until the next one. scarceShare is by
	// how much less is logged between two snapshots. While tasks are refused, there is one every
	// idleSnapshots, or after fullSnapshots if it may free something.
	scarceShare   = 8
	fullSnapshots = 3 * time.Second
	idleSnapshots = time.Minute
	// leftShare is the part of the free space that may be written between two looks at it, and on a disk
	// that fills up between two snapshots. It is leastShare bytes at least.
	leftShare  = 16
	leastShare = 512 << 10
	// freeingTime is for how long after a deletion compactions count as freeing space.
	freeingTime = 10 * time.Minute
	// freeingAfter is for how long writes must have been refused before that. Truncating the log may be enough.
	freeingAfter = 10 * time.Second
	// reserveAgain is how long to wait before the reserve is created again: whatever needed it is
	// still being written.
	reserveAgain = 5 * time.Second
	// compactionStep is how much a compaction writes between two checks of the free space.
	compactionStep = 1 << 20
	// compactAgain is the pause before a large compaction after one has run out of space.
	compactAgain = 10 * time.Second
	// leastToFit is the least space that the sizes of tables are adapted to.
	leastToFit = 20 << 20
	// tellAgain is the least pause between two messages about a disk that alternates between full
	// and not full.
	tellAgain = 10 * time.Second
	// pushOutAbove is the size of the log from which it is worth emptying, unless less space is left.
	pushOutAbove = 8 << 20
)

func (e *Engine) DiskFull() bool { return e.room.now() == roomNone }

// NoRoom reports whether only commands that free space should be accepted. That is so on a master
// whose own disk is nearly full, or if the members with space are no majority. It costs one atomic
// load.
func (e *Engine) NoRoom() bool { return e.noRoom.Load() }

// otherDisk is what the master knows about the disk of another voter.
type otherDisk struct {
	election.Condition
	answers bool
}

// refusesData decides whether a master refuses what fills the disks: if its own disk is full, or if the members with space are no
// majority.
func refusesData(full bool, others []otherDisk) bool {
	fit, anyFull := 1, false
	for _, o := range others {
		anyFull = anyFull || o.Full
		if o.answers && !o.Full {
			fit++
		}
	}
	// Members that do not answer are not a lack of space, so they count only if some disk is full.
	return full || (anyFull && fit <= (len(others)+1)/2)
}

// decideRoom decides whether commands that fill the disks are refused, and how much should be deleted.
func (e *Engine) decideRoom() {
	r := e.room
	m := e.lead.master.Load()
	if m == nil {
		e.noRoom.Store(e.DiskFull())
		r.shortages = shortageWatch{}
		r.shortage.Store(0)
		return
	}
	others := e.otherDisks(m)
	refuse := refusesData(e.DiskFull(), others)
	// Equal disks fill together. Going on without the first would take its last space, to gain only moments.
	if (r.low.Load() || r.now() == roomScarce) && slices.ContainsFunc(others, func(o otherDisk) bool { return o.Full && o.answers }) {
		refuse = true
	}
	e.noRoom.Store(refuse)
	sample := diskSample{lacks: r.lacks.Load(), others: others, refuses: refuse, written: r.written.Load(), margin: r.margin}
	r.shortage.Store(r.shortages.observe(sample, time.Now()))
}

// otherDisks returns those of the voters. A commit does not wait for the disk of another member.
func (e *Engine) otherDisks(m *mastership) (others []otherDisk) {
	if e.opts.Transport == nil {
		return nil
	}
	for _, s := range e.otherVoters() {
		_, contact := e.opts.Transport.Progress(string(s.ID), m.term)
		others = append(others, otherDisk{e.opts.Transport.Condition(string(s.ID)), time.Since(contact) < lagContact})
	}
	return others
}

// pushOut logs commands that do nothing. The latest entries always stay in the log, and if they are
// large they can take up most of a small disk. With enough small entries after them they can be
// truncated.
func (e *Engine) pushOut() {
	if e.wal == nil || e.lead.master.Load() == nil || e.wal.Status().Bytes < min(pushOutAbove, int64(e.room.left.Load()/4)) {
		return
	}
	written := e.room.written.Load()
	if e.room.pushedOut > 0 && written-e.room.pushedOut < leastShare {
		return
	}
	e.room.pushedOut = max(written, 1)
	n := trailing
	if e.log.several.Load() {
		n = minTrailing
	}
	for range n + 1 {
		if e.queue.add(&engine.Command{Function: readyFunction}, &e.clock, false, func([]byte, error) {}) != nil {
			return
		}
	}
}

// limitLog keeps the latest entries from taking the space that a snapshot needs to truncate them.
func (e *Engine) limitLog() {
	left := int64(e.room.left.Load())
	if left > 0 && e.wal != nil && e.room.written.Load()-e.room.pushedOut > left/4 && e.wal.Status().Bytes > left/4 {
		e.pushOut()
	}
}

// watchRoom watches the free space until the engine stops.
func (e *Engine) watchRoom() {
	defer e.background.Done()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	e.background.Go(func() { e.shrinkRows(ctx) })
	e.room.acceptedAt = time.Now()
	reclaimer := reclaimer{at: time.Now()}
	next := time.NewTimer(0)
	defer next.Stop()
	for {
		select {
		case <-next.C:
		case <-e.room.lookNow:
		case <-e.stop:
			return
		}
		e.room.level0.Store(e.level0Bytes())
		// What is still in memory will need space too. Without counting it, a member would accept tasks whose
		// rows no longer fit when they are flushed.
		now := e.room.look(uint64(max(e.logged.Load(), e.room.unflushed(), 0)), e.inMemory)
		e.tellRoom(now)
		e.releaseTables()
		e.decideRoom()
		e.setWriteRate()
		// The log prepares segments in advance, which is a luxury on a disk like this.
		if now != roomAmple && e.wal != nil {
			if err := e.wal.Shrink(); err != nil && e.failure() == nil {
				e.opts.Logger.Warn("cannot remove unused log files", "error", err)
			}
		}
		// The logs of full replicas depend on the master's pushOut too.
		if now == roomNone || e.NoRoom() {
			e.makeRoom()
		} else {
			e.room.freeing.Store(false)
			e.room.acceptedAt = time.Now()
			e.reclaim(&reclaimer)
			e.limitLog()
		}
		// A busy member can fill the last space within seconds.
		if now == roomAmple {
			next.Reset(cadence.Until(lookAtRoom))
		} else {
			next.Reset(lookCloser)
		}
	}
}

// makeRoom takes a snapshot if that may free space.
func (e *Engine) makeRoom() {
	r := e.room
	since := time.Since(r.snapshot)
	if since < fullSnapshots {
		return
	}
	size := e.tableBytes()
	applied := e.fsm.applied.Load()
	deleted := e.deleted.Swap(false)
	if deleted {
		r.deletedAt = time.Now()
	}
	r.freeing.Store(time.Since(r.deletedAt) < freeingTime && time.Since(r.acceptedAt) > freeingAfter)
	// A snapshot frees space if rows were deleted since the last one, if compactions have replaced
	// tables that the last one keeps, or if the log has grown. These can be missed, so there is one now
	// and then in any case.
	logGrew := applied > r.applied+trailing || r.unflushed() > leastShare
	if since < idleSnapshots && !deleted && size == r.size && !logGrew {
		return
	}
	r.snapshot = time.Now()
	r.size = size
	r.applied = applied
	// First, because the snapshot lets the log be truncated only up to where it stands.
	e.pushOut()
	e.renewSnapshot()
}

func (e *Engine) tableBytes() uint64 {
	rows := e.enter()
	if rows == nil {
		return 0
	}
	defer rows.views.Leave()
	m := rows.db.Metrics()
	return uint64(m.Total().TablesSize)
}

// inMemory returns the bytes of rows that have yet to be written to tables.
func (e *Engine) inMemory() uint64 {
	rows := e.enter()
	if rows == nil {
		return 0
	}
	defer rows.views.Leave()
	return rows.db.Metrics().MemTable.Size
}

// tellRoom logs a change of the level. If the last message is too recent, it is logged later,
// provided that it is still true.
func (e *Engine) tellRoom(now roomLevel) {
	r := e.room
	was := r.told
	if now == was || time.Since(r.toldAt) < tellAgain {
		return
	}
	r.told, r.toldAt = now, time.Now()
	switch {
	case now == roomNone:
		e.opts.Logger.Error("the disk is nearly full; rejecting new tasks, but still accepting operations that free space", "left_bytes", r.left.Load())
	case was == roomNone:
		e.opts.Logger.Info("disk space has recovered; accepting new tasks again", "left_bytes", r.left.Load())
	case now == roomScarce:
		e.opts.Logger.Warn("the disk is filling up; this member will soon reject new tasks", "left_bytes", r.left.Load())
	}
}

// roomWarning is the warning for the operator about the space on the disk, or "".
func (e *Engine) roomWarning() string {
	left := e.room.left.Load() >> 20
	switch e.room.now() {
	case roomNone:
		return engine.WarningLowSpace + fmt.Sprintf("the disk of %s is nearly full, with %d MiB left: this member is rejecting new tasks; complete or purge tasks, or free disk space%s", e.dir, left, e.spareable())
	case roomScarce:
		return engine.WarningLowSpace + fmt.Sprintf("the disk of %s is filling up, with %d MiB left: this member will soon reject new tasks%s", e.dir, left, e.spareable())
	}
	return ""
}

// spareable says which data on a full disk may be deleted, and when, or returns "".
func (e *Engine) spareable() string {
	if kept := e.quarantined(); kept != "" {
		return "; " + mayDelete(kept)
	}
	return ""
}

// mayDelete says when quarantined data may be deleted. A master has sound rows and a majority, so the
// copy is not the last one then.
func mayDelete(kept string) string {
	return fmt.Sprintf("you may delete %s if \"switchyard shard info\" shows a master for this replica set", kept)
}

// economical returns n, or a fraction of it while there is little space.
func (e *Engine) economical(n int64) int64 {
	if e.room.now() != roomAmple {
		return max(n/scarceShare, 1)
	}
	if left := e.room.left.Load(); left > 0 { // Otherwise it is not known.
		return min(n, int64(left/scarceShare))
	}
	return n
}

// snapshotBytes returns how much is logged between two snapshots.
func (e *Engine) snapshotBytes() int64 {
	if e.room.now() == roomAmple {
		return e.economical(e.opts.SnapshotBytes)
	}
	return min(e.economical(e.opts.SnapshotBytes), shareOf(e.room.left.Load()))
}

// shareOf returns the leftShare of some free space.
func shareOf(left uint64) int64 { return int64(max(left/leftShare, leastShare)) }

// logFull is called when there is no space for what the log must write. It reports whether to try
// again.
func (e *Engine) logFull(error) bool {
	switch {
	case e.closing.Load() || e.failure() != nil:
		return false
	case e.raftUp.Load() == nil:
		// Open is still running. It fails for lack of space, like checkStart, because a start that
		// waited could not tell anyone why.
		return e.room.giveUp()
	}
	e.room.full()
	return true
}
