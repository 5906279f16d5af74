package raftengine

import (
	"io"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/switchyard-dev/switchyard/internal/shard/engine/wal"
)

// Disk has the file systems of a data directory. The zero value is the machine's.
type Disk struct {
	// Log is below the log, and Files below everything else. Both must show the same files.
	Files vfs.FS
	Log   wal.FS
}

// FS returns Files, or the machine's file system.
func (d Disk) FS() vfs.FS {
	if d.Files == nil {
		return privateFS{vfs.Default}
	}
	return d.Files
}

// ReadFile returns the contents of a file.
func (d Disk) ReadFile(name string) ([]byte, error) {
	f, err := d.FS().Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(f)
}

// WithDisk returns the options with another disk.
func (o Options) WithDisk(d Disk) Options { return o.WithFS(d.Files).WithLogFS(d.Log) }
