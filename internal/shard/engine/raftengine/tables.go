package raftengine

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/switchyard-dev/switchyard/internal/shard/engine/pebblerows"
)

func tableName(number uint64) string { return fmt.Sprintf("%06d.sst", number) }

// tableNumber returns the number in the name of a file, and whether the file is a table.
func tableNumber(name string) (uint64, bool) {
	digits, ok := strings.CutSuffix(name, ".sst")
	number, err := strconv.ParseUint(digits, 10, 64)
	return number, ok && err == nil
}

// tablesOf returns the numbers of the tables that a store uses. Its directory may have others, which
// are obsolete or not complete.
func tablesOf(db *pebble.DB) (numbers []uint64, err error) {
	levels, err := db.SSTables()
	for _, t := range slices.Concat(levels...) {
		numbers = append(numbers, uint64(t.BackingSSTNum))
	}
	slices.Sort(numbers)
	return slices.Compact(numbers), err
}

// verifyTable verifies all checksums of a table, bypassing the block cache. Unless pace is nil, it is
// called with the size of each block, and its error ends the work.
func verifyTable(fsys vfs.FS, path string, pace func(bytes int) error) error {
	f, err := fsys.Open(path, vfs.SequentialReadsOption)
	if err != nil {
		return err
	}
	err = pebblerows.VerifyTable(f, pace)
	if isDamage(err) {
		return damage(fmt.Errorf("table %s is corrupt: %w", path, err))
	}
	return err
}

// verifyIfTable is verifyTable for any file of a snapshot. The others are verified when it is opened.
func verifyIfTable(fsys vfs.FS, dir, name string) error {
	if _, ok := tableNumber(name); !ok {
		return nil
	}
	return verifyTable(fsys, fsys.PathJoin(dir, name), nil)
}

// rowsCopy is what was found in the directory of the rows, or in that of a snapshot.
type rowsCopy struct {
	intact bool
	// index is the last log entry that they include, 0 if that cannot be read.
	index uint64
	// damage is empty if they are intact or do not exist.
	damage string
}

// verifyRows verifies the rows in a directory. Its errors are those that can be corrected, such as a
// lack of permission, and are no reason to give the rows up.
func (r *recovery) verifyRows(dir string) (c rowsCopy, err error) {
	c.index, err = r.readTables(dir)
	if c.intact = err == nil; isDamage(err) {
		c.damage, err = shorten(err.Error()), nil
	}
	return c, err
}

func (r *recovery) readTables(dir string) (index uint64, err error) {
	db, err := r.openRows(dir, true)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	// The error of a table is preferred, because it names the file.
	at, atErr := loadPosition(db)
	tables, err := tablesOf(db)
	if err != nil {
		return at.index, rowsDamage(r.fs, dir, err)
	}
	for _, n := range tables {
		// Pebble has just seen every table. One that is gone now was compacted by a running server.
		if err := verifyTable(r.fs, r.fs.PathJoin(dir, tableName(n)), nil); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return at.index, err
		}
	}
	return at.index, atErr
}

// verifyCopies verifies the rows and the newest snapshot of a data directory.
func (r *recovery) verifyCopies(dir string, m *meta) (rows, snapshot rowsCopy, err error) {
	if r.exists(dir, m.rowsName()) {
		rows, err = r.verifyRows(r.fs.PathJoin(dir, m.rowsName()))
	}
	if newest := r.newestSnapshot(dir); newest != "" && err == nil {
		snapshot, err = r.verifyRows(newest)
	}
	return rows, snapshot, err
}

// CheckTables verifies the rows and the newest snapshot beside the directory of a log, and says what
// is damaged in each, "" for nothing. It changes nothing, and the server may be running.
func CheckTables(log string) (rowsDamage, snapshotDamage string, err error) {
	r := recovery{fs: vfs.Default}
	// A running server replaces files while they are opened, so damage counts when it is found twice.
	for range 4 {
		rows, snapshot, err := r.verifyCopies(filepath.Join(log, ".."), metaBeside(log))
		if err != nil || rows.damage == rowsDamage && snapshot.damage == snapshotDamage {
			return rowsDamage, snapshotDamage, err
		}
		rowsDamage, snapshotDamage = rows.damage, snapshot.damage
	}
	return "", "", errors.New("the tables keep changing; stop the server, or run: switchyard shard check --deep")
}

// unlockedFS lets Pebble read a directory without creating or taking its lock.
type unlockedFS struct{ vfs.FS }

func (unlockedFS) Lock(string) (io.Closer, error) { return io.NopCloser(nil), nil }
