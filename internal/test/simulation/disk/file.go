package disk

import (
	"io"
	"io/fs"
	"path"
	"slices"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// file is an open file or directory, for Pebble and for the log.
type file struct {
	disk     *Disk
	inode    *inode
	name     string
	writable bool
	offset   int64
}

func (f *file) ReadAt(p []byte, at int64) (int, error) {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	if f.disk.failing == FailReads {
		return 0, pathError("read", f.name, syscall.EIO)
	}
	n := f.inode.read(p, at)
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

func (f *file) Read(p []byte) (int, error) {
	n, err := f.ReadAt(p, f.offset)
	f.offset += int64(n)
	if n > 0 {
		return n, nil
	}
	return n, err
}

func (f *file) WriteAt(p []byte, at int64) (int, error) {
	d := f.disk
	d.mu.Lock()
	defer d.mu.Unlock()
	growth := at + int64(len(p)) - f.inode.size
	switch {
	case !f.writable:
		return 0, pathError("write", f.name, syscall.EBADF)
	case d.failing == FailWrites:
		return 0, pathError("write", f.name, syscall.EIO)
	case growth > 0 && d.taken > 0 && d.taken+d.used()+growth > Capacity:
		return 0, pathError("write", f.name, syscall.ENOSPC)
	}
	f.inode.write(p, at)
	return len(p), nil
}

func (f *file) Write(p []byte) (int, error) {
	n, err := f.WriteAt(p, f.offset)
	f.offset += int64(n)
	return n, err
}

// Sync covers only what was done before it began.
func (f *file) Sync() error {
	d := f.disk
	d.mu.Lock()
	defer d.mu.Unlock()
	writes := f.inode.writes()
	var lastRename *entry
	if f.inode.isDirectory() && len(d.renames) > 0 {
		lastRename = &d.renames[len(d.renames)-1][0]
	}
	d.awaitSync()
	if d.failing == FailSyncs {
		return pathError("sync", f.name, syscall.EIO)
	}
	f.inode.sync(writes)
	if lastRename != nil {
		last := slices.IndexFunc(d.renames, func(change []entry) bool { return &change[0] == lastRename })
		d.renames = d.renames[last+1:]
	}
	return nil
}

func (f *file) Size() (int64, error) {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	return f.inode.size, nil
}

func (f *file) Stat() (vfs.FileInfo, error) {
	size, err := f.Size()
	return info{path.Base(f.name), size, f.inode.isDirectory()}, err
}

func (f *file) SyncData() error                       { return f.Sync() }
func (*file) SyncTo(int64) (fullSync bool, err error) { return false, nil }
func (*file) Preallocate(_, _ int64) error            { return nil }
func (*file) Prefetch(_, _ int64) error               { return nil }
func (*file) Fd() uintptr                             { return vfs.InvalidFd }
func (*file) Close() error                            { return nil }

type info struct {
	name      string
	size      int64
	directory bool
}

func (i info) Name() string         { return i.name }
func (i info) Size() int64          { return i.size }
func (i info) IsDir() bool          { return i.directory }
func (info) ModTime() time.Time     { return time.Time{} }
func (info) Sys() any               { return nil }
func (info) DeviceID() vfs.DeviceID { return vfs.DeviceID{} }

func (i info) Mode() fs.FileMode {
	if i.directory {
		return fs.ModeDir | 0o700
	}
	return 0o600
}
