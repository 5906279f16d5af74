package wal

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/switchyard-dev/switchyard/retry/pace"
)

const (
	// fillChunk is written at once into a new file, and fillSync is how much of it is unsynced at most, so that a sync of
	// the log does not wait behind it for long.
	fillChunk = 256 << 10
	fillSync  = 1 << 20
	// That still takes milliseconds. Until the file is urgent, it is therefore synced in small pieces, with pauses.
	gentleChunk = 64 << 10
	gentlePause = 5 * time.Millisecond
	// wantSpares are kept ready; maxSpares is how many recycled files may wait.
	wantSpares = 1
	maxSpares  = 8
	// retrySpare is how long a failed preparation waits for the next try.
	retrySpare = time.Second
)

var zeroChunk = make([]byte, fillChunk)

// spareFile is a file ready to become a segment: real blocks on disk, its length durable.
type spareFile struct {
	path     string
	size     int64
	recycled bool
}

// spares makes and keeps files for future segments, in the background.
type spares struct {
	fs  FS
	dir string
	max int64       // size of a full-grown segment
	low func(error) // told when space runs low
	// room and full are Options.Room and OnFull; each may be nil.
	room func() int64
	full func(error) bool

	// urgent says that the next file is needed soon.
	urgent atomic.Bool

	mu        sync.Mutex
	changed   sync.Cond
	ready     []spareFile
	size      int64  // of the next file to make
	number    uint64 // of the last file made
	preparing bool   // Files are made one at a time: two could take each other's room on the disk.
	err       error  // of the last preparation
	stopped   bool
	barred    uint64 // the last segment whose file must not be reused

	wake chan struct{}
	stop chan struct{}
	done chan struct{}
}

func newSpares(fs FS, dir string, max, size int64, number uint64, low func(error)) *spares {
	s := &spares{
		fs: fs, dir: dir, max: max, size: size, number: number, low: low,
		wake: make(chan struct{}, 1), stop: make(chan struct{}), done: make(chan struct{}),
	}
	s.changed.L = &s.mu
	return s
}

// run prepares files until close.
func (s *spares) run() {
	defer close(s.done)
	var retry <-chan time.Time
	for {
		select {
		case <-s.stop:
			return
		case <-s.wake:
		case <-retry:
		}
		retry = nil
		if s.fillUp() != nil {
			retry = time.After(retrySpare)
		}
	}
}

// fillUp makes files until enough are ready.
func (s *spares) fillUp() error {
	for {
		s.mu.Lock()
		if s.stopped || s.preparing || len(s.ready) >= wantSpares {
			s.mu.Unlock()
			return nil
		}
		s.preparing = true
		size := s.nextSize()
		s.number++
		n := s.number
		s.mu.Unlock()

		f, err := s.make(n, s.fitting(size))

		s.mu.Lock()
		s.preparing = false
		news := err != nil && s.err == nil
		s.err = err
		if err == nil {
			s.ready = append(s.ready, f)
		}
		s.changed.Broadcast()
		stopped := s.stopped
		s.mu.Unlock()
		if news && !stopped {
			s.low(err)
		}
		if err != nil {
			return err
		}
	}
}

// nextSize is the size of the file to make now: the log's files grow.
func (s *spares) nextSize() int64 {
	size := s.size
	s.size = min(s.size*4, s.max)
	return size
}

// fitting is size, or less when the disk has little room left.
func (s *spares) fitting(size int64) int64 {
	if s.room == nil {
		return size
	}
	for room := s.room(); size > room && size > firstSegmentBytes; {
		size = max(size/4, firstSegmentBytes)
	}
	return size
}

// make writes a file of zeros. Blocks that were written once cost less to sync than new ones.
func (s *spares) make(n uint64, size int64) (spareFile, error) {
	base := filepath.Join(s.dir, fmt.Sprintf("%016x", n))
	err := s.fill(base+extTemp, size)
	if err == nil {
		err = s.fs.Rename(base+extTemp, base+extZero)
	}
	if err != nil {
		// Not to hold what is left of a full disk.
		_ = s.fs.Remove(base + extTemp)
		return spareFile{}, fmt.Errorf("cannot prepare a log segment of %d bytes in %s: %w", size, s.dir, err)
	}
	return spareFile{path: base + extZero, size: size}, nil
}

func (s *spares) fill(path string, size int64) error {
	f, err := s.fs.Create(path)
	if err != nil {
		return err
	}
	for off, synced := int64(0), int64(0); off < size && err == nil; {
		chunk, unsynced := int64(fillChunk), int64(fillSync)
		if !s.urgent.Load() {
			chunk, unsynced = gentleChunk, gentleChunk
			if off > 0 {
				pace.Sleep(context.Background(), gentlePause)
			}
		}
		select {
		case <-s.stop:
			err = ErrClosed
			continue
		default:
		}
		_, err = f.WriteAt(zeroChunk[:min(chunk, size-off)], off)
		off += chunk
		if err == nil && off < size && off-synced >= unsynced {
			synced = off
			err = f.Sync()
		}
	}
	if err == nil {
		err = f.Sync()
	}
	if cerr := f.Close(); err == nil {
		err = cerr
	}
	return err
}

// take hands out a file of at least need bytes. It waits for one that is being prepared, and makes one if there is none.
func (s *spares) take(need int64) (spareFile, error) {
	s.urgent.Store(true)
	defer s.signal()
	defer s.urgent.Store(false)
	fits := func(f spareFile) bool { return f.size >= need }
	for size := int64(0); ; {
		s.mu.Lock()
		for s.preparing && !slices.ContainsFunc(s.ready, fits) {
			s.changed.Wait()
		}
		if i := slices.IndexFunc(s.ready, fits); i >= 0 {
			f := s.ready[i]
			s.ready = slices.Delete(s.ready, i, i+1)
			s.mu.Unlock()
			return f, nil
		}
		s.preparing = true
		if size == 0 {
			size = s.nextSize()
		}
		s.number++
		n := s.number
		s.mu.Unlock()
		f, err := s.make(n, max(s.fitting(size), (need+4095)&^4095))
		s.mu.Lock()
		s.preparing = false
		s.mu.Unlock()
		// Nothing was written yet, so to wait for room is as good as a slow disk. The preparer may be the one that finds it.
		if err == nil || !isFull(err) || s.full == nil || !s.full(err) {
			return f, err
		}
	}
}

// shrink removes files that are larger than what the disk has room for. Smaller ones are made in their place.
func (s *spares) shrink() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	kept := s.ready[:0]
	var errs []error
	for _, f := range s.ready {
		if s.fitting(f.size) == f.size {
			kept = append(kept, f)
		} else {
			errs = append(errs, s.fs.Remove(f.path))
		}
	}
	if len(kept) < len(s.ready) {
		s.ready = kept
		s.signal()
	}
	return errors.Join(errs...)
}

// signal wakes the preparer.
func (s *spares) signal() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// recycle keeps the file of a deleted segment for later, or removes it.
func (s *spares) recycle(seg *segment) error {
	path, size := seg.path, seg.size
	fits := s.fitting(size) == size
	s.mu.Lock()
	keep := !s.stopped && size == s.max && len(s.ready) < maxSpares && fits && seg.seq > s.barred
	var to string
	if keep {
		s.number++
		to = filepath.Join(s.dir, fmt.Sprintf("%016x%s", s.number, extRecycled))
	}
	s.mu.Unlock()
	if !keep {
		return s.fs.Remove(path)
	}
	if err := s.fs.Rename(path, to); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if seg.seq <= s.barred { // A cut has come meanwhile.
		return s.fs.Remove(to)
	}
	s.ready = append(s.ready, spareFile{path: to, size: size, recycled: true})
	s.err = nil
	s.changed.Broadcast()
	return nil
}

// status returns the bytes ready and the error of the last preparation.
func (s *spares) status() (int64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var n int64
	for _, f := range s.ready {
		n += f.size
	}
	return n, s.err
}

// close stops the preparation and waits for it.
func (s *spares) close() {
	s.mu.Lock()
	s.stopped = true
	s.mu.Unlock()
	close(s.stop)
	<-s.done
}
