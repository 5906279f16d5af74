package raftengine

import (
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/switchyard-dev/switchyard/internal/shard/engine/pebblerows"
)

// writtenBytes counts what a member writes to its disk, by the cause.
type writtenBytes struct{ log, flushes, compactions atomic.Int64 }

// writtenFS counts the bytes of new data files. Pebble's own figures lack the rewrites of blob files, and end with their store.
type writtenFS struct {
	vfs.FS
	written *writtenBytes
}

func (w writtenFS) Unwrap() vfs.FS { return w.FS }

func (w writtenFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := w.FS.Create(name, category)
	switch {
	case err != nil || !pebblerows.IsDataFile(name):
		return f, err
	case isCompaction(category):
		return writtenFile{f, &w.written.compactions}, nil
	}
	return writtenFile{f, &w.written.flushes}, nil
}

type writtenFile struct {
	vfs.File
	count *atomic.Int64
}

func (f writtenFile) Write(b []byte) (int, error) {
	n, err := f.File.Write(b)
	f.count.Add(int64(n))
	return n, err
}
