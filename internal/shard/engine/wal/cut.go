package wal

import (
	"errors"
	"slices"
)

// A deleted entry stays in its file until that is written again, and a reused file keeps what lies behind its new end.

// Cut is a place in the log. Once all entries before it are deleted, no file has them any more.
type Cut struct {
	// Last is the index of the last entry before it.
	Last    uint64
	segment uint64
}

// Cut makes the next entry begin a file that has had no other, and keeps the present files from being reused. It holds until Close.
func (l *Log) Cut() (Cut, error) {
	l.w.Lock()
	defer l.w.Unlock()
	if err := l.usable(); err != nil {
		return Cut{}, err
	}
	c := Cut{Last: l.end.last, segment: l.nextSeg - 1}
	l.cutting = true
	return c, l.spares.bar(c.segment)
}

// HasFilesBefore reports whether a segment from before a cut is left.
func (l *Log) HasFilesBefore(c Cut) (bool, error) {
	files, err := listFiles(l.fs, l.dir)
	if err != nil {
		return false, err
	}
	return len(files.segs) > 0 && files.segs[0].seq <= c.segment, nil
}

// bar removes the reused files that are ready, and takes no segment up to a number from now on.
func (s *spares) bar(segment uint64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	defer s.signal()
	s.barred = segment
	var errs []error
	s.ready = slices.DeleteFunc(s.ready, func(f spareFile) bool {
		if !f.recycled {
			return false
		}
		err := s.fs.Remove(f.path)
		errs = append(errs, err)
		return err == nil
	})
	return errors.Join(errs...)
}
