package raftengine

import (
	"bytes"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/switchyard-dev/switchyard/internal/shard/engine/wal"
)

// A log that has lost its end looks like an intact, shorter one. Its member would vote for a master that lacks
// entries which this member has confirmed. The note of what is committed is in another file, so it can prove the loss.

// syncedMark begins a note whose entry had been synced when the note was written.
var syncedMark = []byte("S")

// syncedUpTo returns an entry that the log in dir must reach, or 0 if nothing proves one. Rows up to the entry
// base came from another member and need no log.
func syncedUpTo(fsys wal.FS, dir string, base uint64) (uint64, error) {
	text, err := wal.ReadNote(fsys, dir, noteName)
	if text, synced := bytes.CutPrefix(text, syncedMark); synced && decodeWritten(text).Applied > base {
		return decodeWritten(text).Applied, nil
	}
	return 0, err
}

// CheckLog is wal.Check for the log of a member. It also reports a log that has lost its end.
func CheckLog(dir string) (*wal.Report, error) {
	report, err := wal.Check(dir, nil)
	if err != nil {
		return nil, err
	}
	synced, err := syncedUpTo(nil, dir, metaBeside(dir).Base)
	if synced > report.LastIndex {
		// Damage that the log itself shows is the more useful report, because it names a file and an offset.
		if report.OK {
			report.Damage = fmt.Sprintf("the log ends at entry %d, but entries up to %d had been synced", report.LastIndex, synced)
		}
		report.OK, report.LostTo = false, max(report.LostTo, synced)
	}
	return report, err
}

// ErrReplicated is returned by MayTruncateLog.
var ErrReplicated = errors.New("this log belongs to a member of a replica set, which would keep its vote but forget entries that it has confirmed")

// MayTruncateLog returns an error unless the log in dir is that of a standalone node.
func MayTruncateLog(dir string) error {
	// Only nodes of a cluster have the note.
	if metaBeside(dir).Several || exists(vfs.Default, filepath.Join(dir, noteName)) {
		return ErrReplicated
	}
	return nil
}

// metaBeside returns the meta.json that belongs to a log, or an empty one if it cannot be read.
func metaBeside(log string) *meta {
	for _, name := range []string{metaName, metaCopyName} {
		if m, err := readMeta(vfs.Default, filepath.Join(log, "..", name)); err == nil {
			return m
		}
	}
	return new(meta)
}
