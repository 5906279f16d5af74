package raftengine

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// rebuildRows restores the rows from the newest snapshot if their directory is missing. The log
// alone would not be enough, because it may not reach back to the first command.
func (e *Engine) rebuildRows(dir string) error {
	if err := e.removeStrayRows(dir); err != nil {
		return err
	}
	rows := e.fs.PathJoin(dir, e.meta.Load().rowsName())
	if _, err := e.fs.Stat(rows); err == nil || !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if e.snaps.newest == nil {
		return nil // a new directory, or a log that has everything; checkReach finds out
	}
	from := e.fs.PathJoin(e.snaps.dir, e.snaps.newest.ID, snapshotRows)
	e.opts.Logger.Warn("the rows are missing; rebuilding them from the latest snapshot and the log", "snapshot", from)
	return e.linkRows(from, rows)
}

// linkRows creates a directory of rows from that of a snapshot. After a crash it is either complete
// or not there. Tables are linked, because they never change. Everything else is copied, or writing
// to the new rows would change the snapshot.
func (e *Engine) linkRows(from, to string) (err error) {
	tmp := to + ".tmp" // removeStrayRows removes what a crash leaves of it
	defer func() {
		if err != nil {
			// The links would keep tables on a full disk that are no longer needed.
			err = errors.Join(err, e.fs.RemoveAll(tmp))
		}
	}()
	// What an interrupted attempt has left may belong to another snapshot.
	if err := e.fs.RemoveAll(tmp); err != nil {
		return err
	}
	names, err := e.fs.List(from)
	if err != nil {
		return err
	}
	if err := e.fs.MkdirAll(tmp, 0o700); err != nil {
		return err
	}
	for _, name := range names {
		move := vfs.LinkOrCopy
		if !strings.HasSuffix(name, ".sst") && !strings.HasSuffix(name, ".blob") {
			move = func(fsys vfs.FS, from, to string) error { return vfs.Copy(fsys, from, to) }
		}
		if err := move(e.fs, e.fs.PathJoin(from, name), e.fs.PathJoin(tmp, name)); err != nil {
			return err
		}
	}
	// The files first, then the name: a directory with the final name is taken to be complete.
	if err := syncDir(e.fs, tmp); err != nil {
		return err
	}
	if err := e.fs.Rename(tmp, to); err != nil {
		return err
	}
	return syncDir(e.fs, e.dir)
}

// checkReach refuses a log that begins after the next entry that the rows need. The commands in
// between are lost, and skipping them would be silent data loss.
func (e *Engine) checkReach(dir string, at position) error {
	first, err := e.log.FirstIndex()
	if err != nil || first <= at.index+1 {
		return err
	}
	return damage(fmt.Errorf("the rows in %s are at log entry %d but the log begins at entry %d, so commands between them are missing; "+
		"move the directory %s away to have it rebuilt from the newest snapshot",
		e.fs.PathJoin(dir, e.meta.Load().rowsName()), at.index, first, e.meta.Load().rowsName()))
}
