package disk

import (
	"io/fs"
	"maps"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"
)

// Capacity is the size of every disk.
const Capacity = 16 << 30

// Disk is safe for concurrent use.
type Disk struct {
	mu     sync.Mutex // guards all inodes too
	random *rand.Rand
	root   *inode
	// renames are the changes to names that a power cut can undo, oldest first.
	renames [][]entry
	locks   map[string]bool

	syncTime time.Duration
	slower   time.Duration // added to each sync
	changed  chan struct{} // closed when slower changes
	taken    int64         // by others
	failing  Failure
}

// An entry is what a name stood for. The inode is nil if it did not exist.
type entry struct {
	dir   *inode
	name  string
	inode *inode
}

// New returns an empty disk on which a sync takes from syncTime to twice as long.
func New(syncTime time.Duration, seed uint64) *Disk {
	return &Disk{
		random: rand.New(rand.NewPCG(seed, 0)), root: newDirectory(), locks: map[string]bool{},
		syncTime: syncTime, changed: make(chan struct{}),
	}
}

// Slow adds to the time of each sync, also of those in progress. 0 ends that.
func (d *Disk) Slow(by time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.slower = by
	close(d.changed)
	d.changed = make(chan struct{})
}

// awaitSync releases the lock for as long as a sync takes.
func (d *Disk) awaitSync() {
	began := time.Now()
	usual := d.syncTime + time.Duration(d.random.Int64N(int64(d.syncTime)+1))
	for left := usual + d.slower; left > 0; left = usual + d.slower - time.Since(began) {
		changed := d.changed
		slow := d.slower > 0
		d.mu.Unlock()
		if slow {
			select {
			case <-time.After(left):
			case <-changed:
			}
		} else {
			time.Sleep(left)
		}
		d.mu.Lock()
	}
}

// Fill lets somebody else take all space but the given bytes, until Free is called.
func (d *Disk) Fill(leaving int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.taken = Capacity - d.used() - leaving
}

// Free undoes Fill.
func (d *Disk) Free() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.taken = 0
}

// Failure names the operations that return EIO.
type Failure string

// The failures.
const (
	Works      Failure = ""
	FailReads  Failure = "reads"
	FailWrites Failure = "writes"
	FailSyncs  Failure = "syncs"
)

// Fail makes one kind of operation on files fail.
func (d *Disk) Fail(f Failure) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.failing = f
}

func (d *Disk) used() (bytes int64) {
	for _, f := range d.files() {
		bytes += f.size
	}
	return bytes
}

// files returns each file that has a name once.
func (d *Disk) files() (files []*inode) {
	var walk func(dir *inode)
	walk = func(dir *inode) {
		for _, name := range slices.Sorted(maps.Keys(dir.children)) {
			switch child := dir.children[name]; {
			case child.isDirectory():
				walk(child)
			case !slices.Contains(files, child):
				files = append(files, child)
			}
		}
	}
	walk(d.root)
	return files
}

// Release gives up all locks, as the kernel does when their process dies.
func (d *Disk) Release() {
	d.mu.Lock()
	defer d.mu.Unlock()
	clear(d.locks)
}

// PowerCut loses some of what was not synced. Nobody may use the files that were open.
func (d *Disk) PowerCut() {
	d.mu.Lock()
	defer d.mu.Unlock()
	clear(d.locks)
	kept := d.random.IntN(len(d.renames) + 1)
	for _, change := range slices.Backward(d.renames[kept:]) {
		for _, e := range slices.Backward(change) {
			e.set()
		}
	}
	d.renames = nil
	// Often nothing has reached the disk, or everything.
	luck := []float64{0, 0.5, 0.9, 1}[d.random.IntN(4)]
	for _, f := range d.files() {
		f.loseWrites(func() bool { return d.random.Float64() >= luck })
	}
}

func (e entry) set() {
	if e.inode == nil {
		delete(e.dir.children, e.name)
	} else {
		e.dir.children[e.name] = e.inode
	}
}

// change sets some names in one step.
func (d *Disk) change(entries ...entry) {
	var old []entry
	for _, e := range entries {
		old = append(old, entry{e.dir, e.name, e.dir.children[e.name]})
		e.set()
	}
	d.renames = append(d.renames, old)
}

func (e entry) with(i *inode) entry { return entry{e.dir, e.name, i} }

// lookUp returns the entry of a path whose directory exists.
func (d *Disk) lookUp(op, name string) (entry, error) {
	e := entry{inode: d.root}
	for part := range strings.FieldsFuncSeq(path.Clean("/"+name), func(r rune) bool { return r == '/' }) {
		switch {
		case e.inode == nil:
			return e, pathError(op, name, syscall.ENOENT)
		case !e.inode.isDirectory():
			return e, pathError(op, name, syscall.ENOTDIR)
		}
		e = entry{e.inode, part, e.inode.children[part]}
	}
	return e, nil
}

// find returns the entry of a path that exists.
func (d *Disk) find(op, name string) (entry, error) {
	e, err := d.lookUp(op, name)
	if err == nil && e.inode == nil {
		err = pathError(op, name, syscall.ENOENT)
	}
	return e, err
}

func pathError(op, name string, err syscall.Errno) error {
	return &fs.PathError{Op: op, Path: name, Err: err}
}
