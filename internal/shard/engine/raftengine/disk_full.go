package raftengine

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftrpc"
)

// A store that has filled its disk can only be emptied while it runs, and that takes space: a
// deletion is logged, and a compaction writes new tables before it removes old ones. So whatever
// would fill the disk is refused while there is still space for the rest (NoRoom). The engine also
// takes less for itself: smaller log segments, more frequent snapshots, a shorter log. And a
// reserve file holds some space that is given up only when a write or a start would fail otherwise.
//
// A write that fails for lack of space does not end the engine. The log waits for space as it does
// for a slow disk, and Pebble writes its tables again.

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
	// reserveAgain is how long to wait before the reserve is created again: whatever needed it is
	// still being written.
	reserveAgain = time.Minute
	// compactionStep is how much a compaction writes between two checks of the free space.
	compactionStep = 1 << 20
	// tellAgain is the least pause between two messages about a disk that alternates between full
	// and not full.
	tellAgain = 10 * time.Second
	// pushOutAbove is the size of the log from which it is worth emptying.
	pushOutAbove = 8 << 20
	// handOverAgain is the pause between two attempts to hand mastership over.
	handOverAgain = 10 * time.Second
)

// roomLimits are limits in bytes. Except for start, the reserve counts as free.
type roomLimits struct {
	reserve uint64 // what the reserve holds
	start   uint64 // a start would fail half-way with less than this
	compact uint64 // compactions leave this much for the log and for tables of new rows
	refuse  uint64 // below this, whatever fills the disk is refused
	scarce  uint64 // below this, the operator is warned
}

// limitsOf returns the limits for a disk of a size. watermark is Options.MinFreeBytes.
func limitsOf(total, watermark uint64) roomLimits {
	// Each limit is a fraction, so that small disks stay usable, and has a cap, so that large ones waste little.
	l := roomLimits{
		reserve: min(64<<20, total/20),
		start:   min(8<<20, total/50),
		compact: min(128<<20, total/40),
	}
	if watermark == 0 {
		watermark = min(1<<30, total/20)
	}
	// With a lower watermark, there would be no space left for the completions and purges that free some.
	l.refuse = max(watermark, l.reserve+max(l.reserve, l.compact))
	// The warning must come before the first add is rejected.
	l.scarce = l.refuse + max(l.refuse/2, min(1<<30, total/10))
	return l
}

// roomLevel is how much space there is.
type roomLevel int32

const (
	roomAmple roomLevel = iota
	roomScarce
	roomNone
)

// level returns the level for a number of free bytes. A level ends only with a quarter more than
// the limit at which it began, so that it does not flap.
func (l roomLimits) level(was roomLevel, left uint64) roomLevel {
	limit := func(n uint64, reached bool) uint64 {
		if reached {
			return n + n/4
		}
		return n
	}
	switch {
	case left < limit(l.refuse, was == roomNone):
		return roomNone
	case left < limit(l.scarce, was != roomAmple):
		return roomScarce
	}
	return roomAmple
}

// room watches the free space and holds the reserve.
type room struct {
	fs   vfs.FS // below the one that calls full, or a failure here would call it again
	dir  string
	stop <-chan struct{}
	// watermark is Options.MinFreeBytes.
	watermark uint64

	level atomic.Int32
	left  atomic.Uint64 // at the last look
	// lack runs since something was last refused for lack of space.
	lack timer

	mu   sync.Mutex
	held uint64 // by the reserve
	// unable means that the file system cannot reserve space.
	unable bool
	given  time.Time // when the reserve was last given up

	// The following fields belong to watchRoom.

	handedOver time.Time // the last attempt to hand mastership over
	told       roomLevel // the level that was last logged
	toldAt     time.Time
	snapshot   time.Time // the last request for a snapshot
	size       uint64    // the size of the tables at that time
}

func newRoom(fsys vfs.FS, dir string, stop <-chan struct{}) *room {
	r := &room{fs: fsys, dir: dir, stop: stop}
	if info, err := fsys.Stat(fsys.PathJoin(dir, reserveName)); err == nil {
		r.held = uint64(info.Size())
	}
	return r
}

func (r *room) now() roomLevel { return roomLevel(r.level.Load()) }

// FullDiskError says that data cannot be opened because its disk is full. It is a syscall.ENOSPC.
type FullDiskError struct {
	Dir string // the data directory
	// Missing is how many bytes have to be freed at least, 0 if that is not known.
	Missing uint64
	// Kept is the directory of quarantined data, "" if there is none.
	Kept string
}

// Error returns a sentence for the operator.
func (e *FullDiskError) Error() string {
	amount := "some space"
	if e.Missing > 0 {
		// Rounded up, so that freeing the stated amount is enough.
		amount = fmt.Sprintf("at least %d MiB", (e.Missing+1<<20-1)>>20)
	}
	text := fmt.Sprintf("the disk of %s is full; free %s there, then try again", e.Dir, amount)
	if e.Kept != "" {
		text += "; " + mayDelete(e.Kept)
	}
	return text
}

// Is implements errors.Is.
func (e *FullDiskError) Is(target error) bool { return target == syscall.ENOSPC }

// fullDisk returns the error for data that cannot be opened for lack of space.
func (r *room) fullDisk(missing uint64) error {
	full := &FullDiskError{Dir: r.dir, Missing: missing}
	// The directory disappears as soon as the others have filled this member again.
	if kept := r.fs.PathJoin(r.dir, quarantineDir); exists(r.fs, kept) {
		full.Kept = kept
	}
	return &shard.Error{Code: shard.StoreFailed, Err: full}
}

// checkStart refuses to start on a full disk. It gives up the reserve first, if that helps. An
// engine that started anyway would fail at its next file. While its process is restarted again and
// again, it might become the master every time.
func (r *room) checkStart() error {
	disk, err := r.fs.GetDiskUsage(r.dir)
	if err != nil {
		return nil // not every file system knows; the next write will show
	}
	need := limitsOf(disk.TotalBytes, r.watermark).start
	if disk.AvailBytes < need && r.giveUp() {
		if disk, err = r.fs.GetDiskUsage(r.dir); err != nil {
			return nil
		}
	}
	if disk.AvailBytes >= need {
		return nil
	}
	return r.fullDisk(need - disk.AvailBytes)
}

// look checks the free space and returns the level. atMost and owed are the space that rows in
// memory will take once they are flushed. owed is exact, but not free, so it is called only if the
// result may depend on it.
func (r *room) look(atMost uint64, owed func() uint64) roomLevel {
	disk, err := r.fs.GetDiskUsage(r.dir)
	if err != nil {
		return r.now()
	}
	limits := limitsOf(disk.TotalBytes, r.watermark)
	r.mu.Lock()
	left := disk.AvailBytes + r.held
	r.mu.Unlock()
	if left < 2*limits.scarce+atMost {
		left -= min(left, atMost, owed())
	}
	r.left.Store(left)
	now := limits.level(r.now(), left)
	r.level.Store(int32(now))
	// Only with space to spare: creating the reserve must not be what fills the disk.
	if now != roomNone && disk.AvailBytes > limits.refuse {
		r.reserve(limits.reserve)
	}
	return now
}

// reserve creates the reserve, unless it exists.
func (r *room) reserve(size uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.held > 0 || r.unable || time.Since(r.given) < reserveAgain {
		return
	}
	name := r.fs.PathJoin(r.dir, reserveName)
	f, err := r.fs.Create(name, vfs.WriteCategoryUnspecified)
	if err == nil {
		if err = f.Preallocate(0, int64(size)); err == nil {
			_, err = f.WriteAt([]byte{0}, int64(size)-1) // gives the file its length
		}
		err = errors.Join(err, f.Close())
	}
	if err != nil {
		// A partial file would take space that nothing ever gives back.
		r.unable = true
		_ = r.fs.Remove(name)
		return
	}
	r.held = size
}

// giveUp removes the reserve and reports whether there was one.
func (r *room) giveUp() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.held == 0 {
		return false
	}
	r.given = time.Now()
	if err := r.fs.Remove(r.fs.PathJoin(r.dir, reserveName)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false
	}
	r.held = 0
	return true
}

// full is called when a write has failed for lack of space, before it is repeated.
func (r *room) full() {
	r.lack.begin()
	if !r.giveUp() {
		r.pause()
	}
}

// pause delays the caller. Pebble would otherwise repeat a failed write without any pause.
func (r *room) pause() {
	select {
	case <-time.After(fullPause):
	case <-r.stop:
	}
}

// compactionFS keeps compactions from taking the last space. They write new tables before they
// remove old ones and can need as much as all rows together. On a full disk they would fail and
// start over again and again, and leave nothing for the log and the deletions that could free
// space.
type compactionFS struct {
	vfs.FS
	room *room
}

// compactionCategory is how Pebble labels files that compactions write.
const compactionCategory = "pebble-compaction"

func (f compactionFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	// Flushes are never held back: the log can be truncated only after them.
	if category != compactionCategory {
		return f.FS.Create(name, category)
	}
	if !f.room.mayCompact() {
		f.room.lack.begin() // rows may have to wait for it
		// Pebble retries a failed compaction immediately, and would spin without this pause.
		f.room.pause()
		return nil, errNoCompaction
	}
	file, err := f.FS.Create(name, category)
	if err != nil {
		return nil, err
	}
	return &compactionFile{File: file, room: f.room}, nil
}

var errNoCompaction = fmt.Errorf("compaction postponed: %w", syscall.ENOSPC)

type compactionFile struct {
	vfs.File
	room    *room
	written int // since the last look at the room
}

func (f *compactionFile) Write(b []byte) (int, error) {
	// Space can run out while a large compaction is under way. Giving it up frees what it has
	// written so far.
	if f.written += len(b); f.written > compactionStep {
		if f.written = 0; !f.room.mayCompact() {
			return 0, errNoCompaction
		}
	}
	return f.File.Write(b)
}

// mayCompact reports whether there is more space than is kept for the log and for tables of new
// rows.
func (r *room) mayCompact() bool {
	disk, err := r.fs.GetDiskUsage(r.dir)
	return err != nil || disk.AvailBytes > limitsOf(disk.TotalBytes, r.watermark).compact
}

// segment returns the largest size for a new log segment.
func (r *room) segment() int64 {
	disk, err := r.fs.GetDiskUsage(r.dir)
	if err != nil {
		return math.MaxInt64
	}
	return int64(disk.AvailBytes / 8)
}

// DiskFull implements raftrpc.Host.
func (e *Engine) DiskFull() bool { return e.room.now() == roomNone }

// NoRoom reports whether only commands that free space should be accepted. That is so on a master
// whose own disk is nearly full, or if the members with space are no majority. It costs one atomic
// load.
func (e *Engine) NoRoom() bool { return e.noRoom.Load() }

// otherDisk is what the master knows about the disk of another voter.
type otherDisk struct {
	name    string
	full    bool
	answers bool
	match   uint64 // the last log entry that it has
}

// judgeDisks decides whether a master refuses what fills the disks: if its own disk is full, or if
// the members with space are no majority. successor is the member that should become the master
// instead, if this one's disk is full and the others are a majority with space.
func judgeDisks(full bool, others []otherDisk) (refuse bool, successor string) {
	fit, anyFull, most := 0, full, uint64(0)
	for _, o := range others {
		anyFull = anyFull || o.full
		if o.full || !o.answers {
			continue
		}
		fit++
		if successor == "" || o.match > most {
			successor, most = o.name, o.match
		}
	}
	half := (len(others) + 1) / 2
	if full {
		// With too few members left, a new master would have to refuse as well.
		if fit <= half {
			successor = ""
		}
		return true, successor
	}
	// Members that do not answer are not a lack of space, so they count only if some disk is full.
	return anyFull && fit+1 <= half, ""
}

// decideRoom decides whether commands that fill the disks are refused, and whether another member
// should be the master.
func (e *Engine) decideRoom() {
	m := e.lead.master.Load()
	if m == nil || e.opts.Transport == nil {
		e.noRoom.Store(e.DiskFull())
		return
	}
	// Voters only: a commit does not wait for the disk of another member.
	var others []otherDisk
	for _, s := range e.servers() {
		if id := string(s.ID); s.Suffrage == raft.Voter && id != e.Identity() {
			match, contact := e.opts.Transport.Progress(id, m.term)
			others = append(others, otherDisk{raftrpc.NameOf(id), e.opts.Transport.DiskFull(id), time.Since(contact) < lagContact, match})
		}
	}
	refuse, successor := judgeDisks(e.DiskFull(), others)
	// Stored before the hand-over, which may take seconds.
	e.noRoom.Store(refuse)
	// An attempt that failed holds up proposals for a while, so it is not repeated with every look
	// at the disk.
	if successor == "" || time.Since(e.room.handedOver) < handOverAgain {
		return
	}
	e.room.handedOver = time.Now()
	ctx, cancel := context.WithTimeout(context.Background(), handOverAtClose)
	defer cancel()
	e.opts.Logger.Warn("this member's disk is nearly full; handing over mastership", "member", successor)
	if err := e.HandOver(ctx, successor); err != nil {
		e.opts.Logger.Warn("mastership could not be handed over", "error", err)
	}
}

// pushOut logs commands that do nothing. The latest entries always stay in the log, and if they are
// large they can take up most of a small disk. With enough small entries after them they can be
// truncated.
func (e *Engine) pushOut() {
	if e.wal == nil || e.lead.master.Load() == nil || e.wal.Status().Bytes < pushOutAbove {
		return
	}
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

// watchRoom watches the free space until the engine stops.
func (e *Engine) watchRoom() {
	defer e.background.Done()
	next := time.NewTimer(0)
	defer next.Stop()
	for {
		select {
		case <-next.C:
		case <-e.stop:
			return
		}
		// What is still in memory will need space too. Without counting it, a member would accept tasks whose
		// rows no longer fit when they are flushed.
		now := e.room.look(uint64(max(e.logged.Load(), 0)), e.inMemory)
		e.tellRoom(now)
		e.decideRoom()
		// The log prepares segments in advance, which is a luxury on a disk like this.
		if now != roomAmple && e.wal != nil {
			if err := e.wal.Shrink(); err != nil && e.failure() == nil {
				e.opts.Logger.Warn("cannot remove unused log files", "error", err)
			}
		}
		if now == roomNone {
			e.makeRoom()
		}
		// A busy member can fill the last space within seconds.
		if now == roomAmple {
			next.Reset(lookAtRoom)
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
	// A snapshot frees space only if rows were deleted since the last one, or if compactions have
	// replaced tables that the last one keeps. Both can be missed, so there is one now and then in
	// any case.
	if since < idleSnapshots && !e.deleted.Load() && size >= r.size {
		return
	}
	r.snapshot, r.size = time.Now(), size
	e.deleted.Store(false)
	// First, because the snapshot lets the log be truncated only up to where it stands.
	e.pushOut()
	e.renewSnapshot()
}

func (e *Engine) tableBytes() uint64 {
	rows := e.enter()
	if rows == nil {
		return 0
	}
	defer rows.views.leave()
	m := rows.db.Metrics()
	return uint64(m.Total().TablesSize)
}

// inMemory returns the bytes of rows that have yet to be written to tables.
func (e *Engine) inMemory() uint64 {
	rows := e.enter()
	if rows == nil {
		return 0
	}
	defer rows.views.leave()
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
	return n
}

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
