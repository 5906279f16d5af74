package disk

import (
	"errors"
	"io"
	"io/fs"
	"maps"
	"path"
	"slices"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Files returns the disk as Pebble's file system.
func (d *Disk) Files() vfs.FS { return files{d} }

type files struct{ *Disk }

// opening says how a file is opened.
type opening struct{ write, create, replace bool }

func (d *Disk) open(name string, how opening) (*file, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	e, err := d.lookUp("open", name)
	switch {
	case err != nil:
		return nil, err
	case e.inode == nil && !how.create:
		return nil, pathError("open", name, syscall.ENOENT)
	case e.inode != nil && e.inode.isDirectory() && how.write:
		return nil, pathError("open", name, syscall.EISDIR)
	case e.inode == nil, how.replace:
		e.inode = &inode{}
		d.change(e)
	}
	return &file{disk: d, inode: e.inode, name: name, writable: how.write}, nil
}

func (d files) openFile(name string, how opening) (vfs.File, error) {
	f, err := d.open(name, how)
	if err != nil {
		return nil, err
	}
	return f, nil
}

func (d files) Create(name string, _ vfs.DiskWriteCategory) (vfs.File, error) {
	return d.openFile(name, opening{write: true, create: true, replace: true})
}

func (d files) Open(name string, _ ...vfs.OpenOption) (vfs.File, error) {
	return d.openFile(name, opening{})
}

func (d files) OpenReadWrite(name string, _ vfs.DiskWriteCategory, _ ...vfs.OpenOption) (vfs.File, error) {
	return d.openFile(name, opening{write: true, create: true})
}

func (d files) OpenDir(name string) (vfs.File, error) { return d.Open(name) }

func (d files) ReuseForWrite(from, to string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if err := d.Rename(from, to); err != nil {
		return nil, err
	}
	return d.OpenReadWrite(to, category)
}

func (d files) Link(from, to string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	source, err := d.find("link", from)
	if err != nil {
		return err
	}
	target, err := d.lookUp("link", to)
	if err != nil {
		return err
	}
	if target.inode != nil {
		return pathError("link", to, syscall.EEXIST)
	}
	d.change(target.with(source.inode))
	return nil
}

func (d files) Rename(from, to string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	source, err := d.find("rename", from)
	if err != nil {
		return err
	}
	target, err := d.lookUp("rename", to)
	if err != nil {
		return err
	}
	if target.inode != nil && target.inode.isDirectory() {
		return pathError("rename", to, syscall.EEXIST)
	}
	d.change(source.with(nil), target.with(source.inode))
	return nil
}

func (d files) Remove(name string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	e, err := d.find("remove", name)
	if err != nil {
		return err
	}
	if len(e.inode.children) > 0 {
		return pathError("remove", name, syscall.ENOTEMPTY)
	}
	d.change(e.with(nil))
	return nil
}

// RemoveAll removes one name at a time, so a power cut can leave some.
func (d files) RemoveAll(name string) error {
	children, _ := d.List(name) // A file has none.
	for _, child := range children {
		if err := d.RemoveAll(path.Join(name, child)); err != nil {
			return err
		}
	}
	if err := d.Remove(name); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

func (d files) MkdirAll(dir string, perm fs.FileMode) error {
	if parent := path.Dir(dir); parent != dir {
		if err := d.MkdirAll(parent, perm); err != nil {
			return err
		}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	e, err := d.lookUp("mkdir", dir)
	switch {
	case err != nil:
		return err
	case e.inode == nil:
		d.change(e.with(newDirectory()))
	case !e.inode.isDirectory():
		return pathError("mkdir", dir, syscall.ENOTDIR)
	}
	return nil
}

func (d files) Lock(name string) (io.Closer, error) {
	if _, err := d.open(name, opening{write: true, create: true}); err != nil {
		return nil, err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.locks[name] {
		return nil, syscall.EAGAIN
	}
	d.locks[name] = true
	return lock{d.Disk, name}, nil
}

type lock struct {
	disk *Disk
	name string
}

func (l lock) Close() error {
	l.disk.mu.Lock()
	defer l.disk.mu.Unlock()
	delete(l.disk.locks, l.name)
	return nil
}

func (d files) List(dir string) ([]string, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	e, err := d.find("open", dir)
	if err != nil {
		return nil, err
	}
	if !e.inode.isDirectory() {
		return nil, pathError("open", dir, syscall.ENOTDIR)
	}
	return slices.Sorted(maps.Keys(e.inode.children)), nil
}

func (d files) Stat(name string) (vfs.FileInfo, error) {
	f, err := d.open(name, opening{})
	if err != nil {
		return nil, err
	}
	return f.Stat()
}

func (d files) GetDiskUsage(string) (vfs.DiskUsage, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	used := uint64(min(d.used()+d.taken, Capacity))
	return vfs.DiskUsage{TotalBytes: Capacity, UsedBytes: used, AvailBytes: Capacity - used}, nil
}

func (files) PathBase(p string) string       { return path.Base(p) }
func (files) PathJoin(elem ...string) string { return path.Join(elem...) }
func (files) PathDir(p string) string        { return path.Dir(p) }
func (files) Unwrap() vfs.FS                 { return nil }
