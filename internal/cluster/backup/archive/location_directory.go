package archive

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"sync"
)

// unfinished ends the name of a file that is being written.
const unfinished = ".tmp"

// makingDir keeps one upload from using a directory before another has given it its owner.
var makingDir sync.Mutex

// directory is the absolute path of a location in the file system.
type directory string

func newDirectory(name string) (Location, error) {
	path, err := filepath.Abs(name)
	return directory(path), err
}

func (d directory) String() string { return string(d) }

func (d directory) path(name string) string {
	return filepath.Join(string(d), filepath.FromSlash(name))
}

func (d directory) Put(_ context.Context, name string, data []byte) error {
	path := d.path(name)
	dir := filepath.Dir(path)
	makingDir.Lock()
	err := makeDir(dir)
	makingDir.Unlock()
	if err != nil {
		return err
	}
	f, err := os.CreateTemp(dir, filepath.Base(path)+".*"+unfinished)
	if err != nil {
		return err
	}
	keepOwner(f.Name())
	if _, err = f.Write(data); err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		_ = os.Remove(f.Name()) // A prune removes what is left.
		return err
	}
	return syncDir(dir)
}

// makeDir is os.MkdirAll, but durable. Only the owner may read, because backups contain payloads.
func makeDir(dir string) error {
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := makeDir(filepath.Dir(dir)); err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o700); err == nil {
		keepOwner(dir)
	} else if !errors.Is(err, fs.ErrExist) {
		return err
	}
	return syncDir(filepath.Dir(dir))
}

func syncDir(dir string) error {
	if runtime.GOOS == "windows" { // It cannot.
		return nil
	}
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

func (d directory) Get(_ context.Context, name string, limit int64) ([]byte, error) {
	f, err := os.Open(d.path(name))
	if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	data := make([]byte, min(info.Size(), limit))
	_, err = io.ReadFull(f, data)
	return data, err
}

func (d directory) List(ctx context.Context, dir string, fn func(Object) error) error {
	if _, err := os.Stat(string(d)); errors.Is(err, fs.ErrNotExist) {
		return errorOf(ErrNotFound, "directory %s does not exist", d)
	}
	// The final separator makes the walk follow a directory that is a symbolic link.
	return filepath.WalkDir(d.path(dir)+string(filepath.Separator), func(path string, e fs.DirEntry, err error) error {
		var info fs.FileInfo
		if err == nil {
			info, err = e.Info()
		}
		switch {
		case errors.Is(err, fs.ErrNotExist):
			return nil
		case err != nil:
			return err
		case info.IsDir():
			return ctx.Err()
		}
		name, err := filepath.Rel(string(d), path)
		if err != nil {
			return err
		}
		return fn(Object{filepath.ToSlash(name), info.Size(), info.ModTime()})
	})
}

func (d directory) Delete(_ context.Context, name string) error {
	if err := os.Remove(d.path(name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	// A manifest that came back after a power failure would lack its blobs.
	if dir := d.path(manifestDir); filepath.Dir(d.path(name)) == dir {
		return syncDir(dir)
	}
	return nil
}
