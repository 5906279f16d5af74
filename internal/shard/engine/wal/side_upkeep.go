package wal

import (
	"math/rand/v2"
	"path/filepath"
)

// Sideloaded returns the indexes of the entries that have side files, in ascending order.
func (l *Log) Sideloaded() []uint64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	indexes := make([]uint64, len(l.sides))
	for i, s := range l.sides {
		indexes[i] = s.index
	}
	return indexes
}

// VerifySide verifies the side file of the entry at index, if there is one, and returns how many bytes it has read. A file
// that is missing or has changed is a CorruptionError.
func (l *Log) VerifySide(index uint64) (int, error) {
	s, ok := l.side(index)
	if !ok {
		return 0, nil
	}
	data, err := s.read(l.fs, l.dir)
	if l.deleted(s) {
		err = nil
	}
	return len(data), err
}

// Unshare replaces the side file of the entry at index by a verified copy if it has other hard links, so that damage to
// those no longer reaches the log. An error leaves the log as it was.
func (l *Log) Unshare(index uint64) error {
	s, ok := l.side(index)
	path := filepath.Join(l.dir, s.name())
	if !ok || !l.mayBeShared(path) {
		return nil
	}
	// No entry refers to this name, so Open removes it after a crash. The directory needs no sync, because either file will do.
	temp := sideFile{id: rand.Uint64()}
	tempPath := filepath.Join(l.dir, temp.name())
	data, err := s.read(l.fs, l.dir)
	if err == nil {
		err = l.writeSide(tempPath, data)
	}
	if err == nil {
		err = l.fs.Rename(tempPath, path)
	}
	if err != nil {
		l.removeSides(sideFiles{temp})
	}
	if l.deleted(s) {
		// The rename may have brought the file back.
		l.removeSides(sideFiles{s})
		return nil
	}
	return err
}

// mayBeShared reports false only if a file is known to have no other hard link.
func (l *Log) mayBeShared(path string) bool {
	f, err := l.fs.Open(path, false)
	if err != nil {
		return true
	}
	defer func() { _ = f.Close() }()
	counted, ok := f.(interface{ hasOneLink() bool })
	return !ok || !counted.hasOneLink()
}

// deleted reports whether the entry of s has left the log.
func (l *Log) deleted(s sideFile) bool {
	now, _ := l.side(s.index)
	return now != s
}
