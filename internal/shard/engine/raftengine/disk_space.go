package raftengine

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/switchyard-dev/switchyard/internal/shard"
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
	l.refuse = max(watermark, l.reserve+max(l.reserve, l.compact), min(leastToFit, total/5))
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

// lacks returns how much more must be free for a level to become roomAmple.
func (l roomLimits) lacks(level roomLevel, left uint64) uint64 {
	if level == roomAmple {
		return 0
	}
	enough := l.scarce + l.scarce/4
	return max(enough-min(left, enough), 1)
}

// room watches the free space and holds the reserve.
type room struct {
	fs   vfs.FS // below the one that calls full, or a failure here would call it again
	dir  string
	stop <-chan struct{}
	// watermark is Options.MinFreeBytes.
	watermark atomic.Uint64

	level atomic.Int32
	left  atomic.Uint64 // at the last look
	// low says that the disk is scarce or nearly so. Members with the same rows differ by that much, because each
	// compacts in its own time.
	low atomic.Bool
	// lacks is the last result of roomLimits.lacks, and shortage that of shortageWatch.
	lacks, shortage atomic.Uint64
	// lack runs since something was last refused for lack of space.
	lack timer
	// written counts the bytes of all rows, and flushed those that the last snapshot had.
	written, flushed atomic.Int64
	// lookNow gets a value when written reaches lookAt, because fast writes can fill a disk between two regular looks.
	lookAt  atomic.Int64
	lookNow chan struct{}
	// owed is the space that rows in memory needed at the last look.
	owed atomic.Uint64
	// compacted is what compactions have written since they last looked at the free space.
	compacted atomic.Int64
	// replaced counts the bytes of tables that compactions have replaced since the last snapshot.
	replaced atomic.Int64
	// waiting counts the compactions that wait for the next one.
	waiting atomic.Int32
	// level0 is the latest result of Engine.level0Bytes.
	level0 atomic.Uint64
	// abandoned is when a compaction last ran out of space, or nil.
	abandoned atomic.Pointer[time.Time]
	// warnedBehind is when a refusal of what the master sent was last logged, or nil.
	warnedBehind atomic.Pointer[time.Time]
	// freeing says that rows were deleted lately on a full disk, so that compactions can free space.
	freeing atomic.Bool

	mu   sync.Mutex
	held uint64 // by the reserve
	// unable means that the file system cannot reserve space.
	unable bool
	given  time.Time // when the reserve was last given up

	// The following fields belong to watchRoom.

	margin     int64 // see diskSample
	shortages  shortageWatch
	told       roomLevel // the level that was last logged
	toldAt     time.Time
	snapshot   time.Time // the last request for a snapshot
	size       uint64    // the size of the tables at that time
	applied    uint64    // the position in the log at that time
	acceptedAt time.Time // when new data was last accepted
	deletedAt  time.Time // when deletions were last noticed on a full disk
	pushedOut  int64     // written at the last pushOut
}

func newRoom(fsys vfs.FS, dir string, stop <-chan struct{}) *room {
	r := &room{fs: fsys, dir: dir, stop: stop, lookNow: make(chan struct{}, 1)}
	if info, err := fsys.Stat(fsys.PathJoin(dir, reserveName)); err == nil {
		r.held = uint64(info.Size())
	}
	return r
}

// SetMinFreeBytes changes Options.MinFreeBytes.
func (e *Engine) SetMinFreeBytes(n uint64) { e.room.watermark.Store(n) }

func (r *room) now() roomLevel { return roomLevel(r.level.Load()) }

// wrote counts the bytes of new rows.
func (r *room) wrote(n int64) {
	if r.written.Add(n) < r.lookAt.Load() {
		return
	}
	r.lookAt.Store(math.MaxInt64)
	select {
	case r.lookNow <- struct{}{}:
	default:
	}
}

// unflushed returns how many bytes of rows may be in memory only.
func (r *room) unflushed() int64 { return r.written.Load() - r.flushed.Load() }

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
	need := limitsOf(disk.TotalBytes, r.watermark.Load()).start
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
	limits := limitsOf(disk.TotalBytes, r.watermark.Load())
	r.mu.Lock()
	left := disk.AvailBytes + r.held
	r.mu.Unlock()
	var needed uint64
	if left < 2*limits.scarce+atMost {
		needed = min(left, atMost, owed())
	}
	left -= needed
	r.owed.Store(needed)
	r.left.Store(left)
	r.lookAt.Store(r.written.Load() + shareOf(left))
	usable := left - min(left, limits.aboveWatermark(r.level0.Load()+needed))
	now := limits.level(r.now(), usable)
	r.lacks.Store(limits.lacks(now, usable))
	r.margin = int64(limits.scarce - limits.refuse)
	r.low.Store(left < limits.scarce+min(1<<30, disk.TotalBytes/5))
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
	if !f.room.mayBeginTable() {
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
	room *room
}

func (f *compactionFile) Write(b []byte) (int, error) {
	// Space can run out while a large compaction is under way. Giving it up frees what it has
	// written so far.
	if f.room.compacted.Add(int64(len(b))) > compactionStep {
		f.room.compacted.Store(0)
		if !f.room.mayContinueTable() {
			f.room.pause() // as in Create
			return 0, errNoCompaction
		}
	}
	return f.File.Write(b)
}

// mayCompact reports whether there is more space than is kept for the log and for tables of new
// rows. After deletions, compactions are what frees space, so they get the reserve too.
func (r *room) mayCompact() bool {
	disk, err := r.fs.GetDiskUsage(r.dir)
	if err != nil {
		return true
	}
	limits := limitsOf(disk.TotalBytes, r.watermark.Load())
	// The last snapshot keeps the old tables of a compaction, and the next one needs a flush.
	free := disk.AvailBytes - min(disk.AvailBytes, r.owed.Load())
	// A restart in the middle of a compaction must find enough space too.
	least := limits.start + 2*compactionStep
	if !r.freeing.Load() {
		return free > max(limits.compact, least)
	}
	return free > max(limits.compact/2, least) || r.giveUp()
}

// mayContinueTable reports whether a compaction may write another compactionStep. Pebble repeats one that
// does not fit, which must not occupy the free space all the time.
func (r *room) mayContinueTable() bool {
	if at := r.abandoned.Load(); at != nil && time.Since(*at) < compactAgain && r.now() == roomNone {
		return false
	}
	if r.awaitCompaction() {
		return true
	}
	r.abandoned.Store(new(time.Now()))
	return false
}

// mayBeginTable reports whether a compaction may create a table. One whose rows were deleted needs hardly any space.
func (r *room) mayBeginTable() bool { return r.freeing.Load() || r.awaitCompaction() }

// fitTables keeps tables and levels so small that a compaction fits into the space below the watermark.
// Pebble repeats one that does not, and never gets to those that would free space.
func (r *room) fitTables(o *pebble.Options) {
	disk, err := r.fs.GetDiskUsage(r.dir)
	if err != nil {
		return
	}
	space := int64(max(limitsOf(disk.TotalBytes, 0).refuse, leastToFit))
	o.MemTableSize = min(o.MemTableSize, uint64(space/4))
	o.LBaseMaxBytes = min(o.LBaseMaxBytes, space/8)
	usual := o.TargetFileSizes[0]
	for level := range o.TargetFileSizes {
		o.TargetFileSizes[level] = min(usual<<level, space/16)
	}
}

// segment returns the largest size for a new log segment.
func (r *room) segment() int64 {
	disk, err := r.fs.GetDiskUsage(r.dir)
	if err != nil {
		return math.MaxInt64
	}
	return int64(disk.AvailBytes / 8)
}
