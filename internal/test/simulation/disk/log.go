package disk

import (
	"path"

	"github.com/switchyard-dev/switchyard/internal/shard/engine/wal"
)

// Log returns the disk as the log's file system.
func (d *Disk) Log() wal.FS { return log{files{d}} }

type log struct{ files files }

func (l log) open(name string, how opening) (wal.File, error) {
	f, err := l.files.open(name, how)
	if err != nil {
		return nil, err
	}
	return f, nil
}

func (l log) Open(name string, write bool) (wal.File, error) {
	return l.open(name, opening{write: write})
}

func (l log) Create(name string) (wal.File, error) {
	return l.open(name, opening{write: true, create: true, replace: true})
}

func (l log) Rename(from, to string) error { return l.files.Rename(from, to) }
func (l log) Remove(name string) error     { return l.files.Remove(name) }
func (l log) MkdirAll(dir string) error    { return l.files.MkdirAll(dir, 0o700) }

func (l log) SyncDir(dir string) error {
	f, err := l.open(dir, opening{})
	if err != nil {
		return err
	}
	return f.Sync()
}

func (l log) List(dir string) ([]wal.FileInfo, error) {
	names, err := l.files.List(dir)
	var list []wal.FileInfo
	for _, name := range names {
		if info, err := l.files.Stat(path.Join(dir, name)); err == nil && !info.IsDir() {
			list = append(list, wal.FileInfo{Name: name, Size: info.Size()})
		}
	}
	return list, err
}
