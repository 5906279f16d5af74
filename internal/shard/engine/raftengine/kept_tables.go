package raftengine

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftrpc"
)

// keptDir is named like an incomplete snapshot, so every start removes it.
const keptDir = snapshotTmp + "kept"

var (
	_ raftrpc.Resumer   = (*Engine)(nil)
	_ raftrpc.Resumable = (*snapshotReader)(nil)
)

// ResumesSnapshots implements raftrpc.Resumer.
func (e *Engine) ResumesSnapshots() bool { return e.meta.Load().level() >= feature.Fifth }

// KeptTables implements raftrpc.Resumer.
func (e *Engine) KeptTables(origin string) []string { return e.snaps.kept.names(origin) }

// keptTables has links to the verified tables of a snapshot that is being received. They outlast an interruption.
// Successive snapshots of a member share tables, so some also help if the next attempt brings a newer one.
type keptTables struct {
	fs  vfs.FS
	dir string

	mu     sync.Mutex
	origin string
	sizes  map[string]int64
}

func (k *keptTables) names(origin string) []string {
	k.mu.Lock()
	defer k.mu.Unlock()
	if origin != k.origin {
		return nil
	}
	return slices.Sorted(maps.Keys(k.sizes))
}

// resume links the tables that a stream omits into dir, and drops all others.
func (k *keptTables) resume(h *streamHeader, dir string) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	used := make(map[string]int64, len(h.Omitted))
	for _, f := range h.Omitted {
		if size, ok := k.sizes[f.Name]; !ok || size != f.Size || h.Origin != k.origin {
			return fmt.Errorf("the snapshot omits table %s, which this member has not kept", f.Name)
		}
		if err := k.fs.Link(k.fs.PathJoin(k.dir, f.Name), k.fs.PathJoin(dir, f.Name)); err != nil {
			return err
		}
		used[f.Name] = f.Size
	}
	var err error
	for name := range k.sizes {
		if _, ok := used[name]; !ok {
			err = errors.Join(err, k.fs.Remove(k.fs.PathJoin(k.dir, name)))
		}
	}
	k.origin = h.Origin
	k.sizes = used
	return errors.Join(err, k.fs.MkdirAll(k.dir, 0o700))
}

// add keeps a file of dir if it is a table. One that cannot be linked is sent again after an interruption.
func (k *keptTables) add(dir string, f streamFile) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if _, table := tableNumber(f.Name); !table || k.origin == "" {
		return
	}
	if k.fs.Link(k.fs.PathJoin(dir, f.Name), k.fs.PathJoin(k.dir, f.Name)) == nil {
		k.sizes[f.Name] = f.Size
	}
}

// drop removes all tables.
func (k *keptTables) drop() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.sizes == nil {
		return nil
	}
	k.origin = ""
	k.sizes = nil
	return k.fs.RemoveAll(k.dir)
}
