package raftengine

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2"

	"github.com/switchyard-dev/switchyard/internal/shard/engine/pebblerows"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftrpc"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/wal"
)

// surveyed is what a data directory holds.
type surveyed struct {
	Recovery
	meta meta
	// fromSnapshot means that the rows have to be restored from the newest snapshot, and logDamaged
	// that the log has to be truncated.
	fromSnapshot, logDamaged bool
	// snapshotDamaged means that the snapshot must not be used.
	snapshotDamaged bool
}

// beyondRepair ends the errors about data that Recover cannot use.
const beyondRepair = "--repair cannot help; use the copy of another member, or restore a backup"

func (s *surveyed) addDamage(text string) {
	if s.Damage != "" && text != "" {
		s.Damage += "; "
	}
	s.Damage += text
}

// survey examines a data directory without changing it.
func (r *recovery) survey(dir string) (s surveyed, err error) {
	if !r.hasData(dir) {
		return s, inDirectory(dir, "%w", ErrNoData)
	}
	if s.meta, err = r.readMeta(dir); err != nil {
		return s, err
	}
	s.Directory, s.Member = dir, raftrpc.NameOf(s.meta.MemberID)
	rows, snapshot, err := r.verifyCopies(dir, &s.meta)
	if err != nil {
		return s, err
	}
	s.Damage = rows.damage
	if s.Damage == "" && s.meta.Damage != "" {
		s.Damage = "the rows can be opened, but not all of them could be read: " + s.meta.Damage
	}
	s.addDamage(snapshot.damage)
	s.fromSnapshot, s.snapshotDamaged = !rows.intact, snapshot.damage != ""
	reach := snapshot.index // the log should extend at least to here
	if rows.index > 0 || rows.intact {
		reach = rows.index
	}
	switch {
	// A snapshot that is ahead of the rows came from another member, and this one was stopped before it
	// could install it.
	case snapshot.intact && (!rows.intact || snapshot.index > rows.index):
		s.fromSnapshot, s.RowsAt = true, snapshot.index
	case rows.intact:
		s.RowsAt = rows.index
	}
	report, err := CheckLog(r.fs.PathJoin(dir, logDir))
	if errors.Is(err, fs.ErrNotExist) {
		report, err = &wal.Report{OK: true}, nil
	}
	if err != nil {
		return s, err
	}
	s.LastEntry = max(s.RowsAt, report.LastIndex)
	s.addDamage(report.Damage)
	gap := report.FirstIndex > s.RowsAt+1
	switch {
	case !rows.intact && s.Damage != "" && (gap || s.LastEntry == 0):
		return s, inDirectory(dir, "%s. The rows cannot be rebuilt: no intact snapshot connects to the log, and the log does not reach back to the first entry. %s", s.Damage, beyondRepair)
	case s.LastEntry == 0 && !report.OK:
		return s, inDirectory(dir, "%s. No rows had been written to disk yet, and every later entry builds on the first one. %s", s.Damage, beyondRepair)
	case s.LastEntry == 0:
		return s, inDirectory(dir, "%w: neither rows nor a log", ErrNoData)
	// Repair does not help against a gap in the middle, because later commands build on the missing
	// ones.
	case gap:
		return s, inDirectory(dir, "the rows are at log entry %d but the log begins at entry %d, so commands between them are missing; "+
			"move the directory %s away to have it rebuilt from the newest snapshot, if there is one", s.RowsAt, report.FirstIndex, s.meta.rowsName())
	case !report.OK:
		s.logDamaged = true
		s.LostFrom = s.LastEntry + 1
		if report.LostTo > s.LastEntry {
			s.LostTo = report.LostTo
		}
	// The log is readable, but shorter than the rows prove. Its end was lost, and acknowledged
	// entries may have been lost with it.
	case report.LastIndex < reach && reach > s.meta.Base:
		s.addDamage(fmt.Sprintf("the log ends at entry %d, but the rows are at entry %d", report.LastIndex, reach))
		s.LostFrom = s.LastEntry + 1
	}
	if reach > s.LastEntry {
		// Only the damaged rows had these entries.
		s.LostFrom, s.LostTo = s.LastEntry+1, max(s.LostTo, reach)
	}
	return s, nil
}

// readMeta reads meta.json, or else its copy, or else takes the options.
func (r *recovery) readMeta(dir string) (meta, error) {
	m, err := readMeta(r.fs, r.fs.PathJoin(dir, metaName))
	if err != nil {
		// The copy may be one change older and name rows that no longer exist. So the rows are
		// searched for.
		if m, err = readMeta(r.fs, r.fs.PathJoin(dir, metaCopyName)); err != nil {
			if r.opts.Member == "" || r.opts.BucketCount == 0 {
				return meta{}, inDirectory(dir, "neither %s nor %s can be read (%w); pass the node's configuration with --config", metaName, metaCopyName, err)
			}
			m = &meta{Format: firstFormat, ClusterID: r.opts.ClusterID, BucketCount: r.opts.BucketCount, MemberID: r.opts.Member}
		}
		if m.Rows, err = r.latestRows(dir); err != nil {
			return meta{}, err
		}
	}
	if err := m.checkFormat(); err != nil {
		return meta{}, inDirectory(dir, "%w", err)
	}
	return *m, nil
}

// latestRows returns the name of the directory whose rows are the latest. A crash may have left
// two.
func (r *recovery) latestRows(dir string) (name string, err error) {
	names, err := r.fs.List(dir)
	if err != nil {
		return "", err
	}
	var latest uint64
	for _, n := range names {
		if !strings.HasPrefix(n, rowsDir) || strings.HasSuffix(n, ".tmp") {
			continue
		}
		// An unreadable directory is not an error here, because the other one may be intact.
		if at, err := r.rowsAt(r.fs.PathJoin(dir, n)); err == nil && (name == "" || at.index > latest) {
			name, latest = n, at.index
		}
	}
	return name, nil
}

// newestSnapshot returns the directory with the rows of the newest snapshot, or "" if there is
// none.
func (r *recovery) newestSnapshot(dir string) string {
	snapshots := r.fs.PathJoin(dir, snapshotDir)
	names, _ := r.fs.List(snapshots) // without the directory there are none
	names = slices.DeleteFunc(names, func(n string) bool { return strings.HasPrefix(n, snapshotTmp) })
	if len(names) == 0 {
		return ""
	}
	return r.fs.PathJoin(snapshots, slices.Max(names), snapshotRows)
}

func (r *recovery) openRows(dir string, readOnly bool) (*pebble.DB, error) {
	fsys := r.fs
	if readOnly {
		fsys = unlockedFS{fsys}
	}
	db, err := pebble.Open(dir, &pebble.Options{
		FS: fsys, Logger: pebblerows.NoLog{}, FormatMajorVersion: pebblerows.Format, DisableWAL: true, ReadOnly: readOnly, ErrorIfNotExists: readOnly,
		// Reads return the corruption too. Without a listener, Pebble makes it fatal for the process.
		EventListener: &pebble.EventListener{DataCorruption: func(pebble.DataCorruptionInfo) {}},
	})
	if err != nil {
		return nil, fmt.Errorf("the rows in %s cannot be opened: %w", dir, rowsDamage(r.fs, dir, err))
	}
	return db, nil
}

// rowsAt returns the position of the rows in a directory.
func (r *recovery) rowsAt(dir string) (position, error) {
	db, err := r.openRows(dir, true)
	if err != nil {
		return position{}, err
	}
	at, err := loadPosition(db)
	return at, errors.Join(err, db.Close())
}
