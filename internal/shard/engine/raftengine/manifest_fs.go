package raftengine

import (
	"strings"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// manifestFS counts the writes and syncs of Pebble's manifest that are under way. Closing a snapshot waits for them.
type manifestFS struct {
	vfs.FS
	busy *atomic.Int32
}

func (m manifestFS) Unwrap() vfs.FS { return m.FS }

func (m manifestFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := m.FS.Create(name, category)
	if err != nil || !strings.HasPrefix(m.PathBase(name), "MANIFEST-") {
		return f, err
	}
	return manifestFile{f, m.busy}, nil
}

type manifestFile struct {
	vfs.File
	busy *atomic.Int32
}

func (f manifestFile) Write(b []byte) (int, error) {
	f.busy.Add(1)
	defer f.busy.Add(-1)
	return f.File.Write(b)
}

func (f manifestFile) Sync() error {
	f.busy.Add(1)
	defer f.busy.Add(-1)
	return f.File.Sync()
}
