package pebblerows

import (
	"bufio"
	"errors"
	"strings"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"
)

const writeBytes = 256 << 10

// BufferTables makes Pebble write tables in large, aligned pieces, which cost the page cache much less. On its own it takes two
// system calls for each block.
func BufferTables(fs vfs.FS) vfs.FS { return bufferedFS{fs} }

type bufferedFS struct{ vfs.FS }

func (fs bufferedFS) Unwrap() vfs.FS { return fs.FS }

func (fs bufferedFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.Create(name, category)
	if err != nil || !strings.HasSuffix(name, ".sst") {
		return f, err
	}
	return bufferedTable{f, bufio.NewWriterSize(f, writeBytes), sync.OnceValue(f.Close)}, nil
}

// bufferedTable is written from start to end, and read only after it is closed.
type bufferedTable struct {
	vfs.File
	w         *bufio.Writer
	closeOnce func() error
}

func (f bufferedTable) Write(b []byte) (int, error) { return f.w.Write(b) }
func (f bufferedTable) Sync() error                 { return f.syncOrClose(f.File.Sync) }
func (f bufferedTable) SyncData() error             { return f.syncOrClose(f.File.SyncData) }
func (f bufferedTable) Close() error                { return errors.Join(f.w.Flush(), f.closeOnce()) }

// syncOrClose closes a table that cannot be completed. Pebble would delete it without closing it, and so never get its space back.
func (f bufferedTable) syncOrClose(syncFile func() error) error {
	err := f.w.Flush()
	if err == nil {
		err = syncFile()
	}
	if err != nil {
		return errors.Join(err, f.closeOnce())
	}
	return nil
}

// SyncTo never reports a full sync, because it leaves out the buffer.
func (f bufferedTable) SyncTo(length int64) (bool, error) {
	_, err := f.File.SyncTo(length)
	return false, err
}
