package raftengine

import (
	"strings"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// writtenBytes counts what a member writes to its disk, by the cause.
type writtenBytes struct{ log, flushes, compactions atomic.Int64 }

// writtenFS counts the bytes of new tables. Pebble's own figures lack failed attempts, and end with their store.
type writtenFS struct {
	vfs.FS
	written *writtenBytes
}

func (w writtenFS) Unwrap() vfs.FS { return w.FS }

func (w writtenFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := w.FS.Create(name, category)
	switch {
	case err != nil || !strings.HasSuffix(name, ".sst"):
		return f, err
	case category == compactionCategory:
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
