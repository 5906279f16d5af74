package raftengine

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/atomicfs"
	"github.com/hashicorp/raft"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/pebblerows"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftrpc"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/wal"
)

// Describe reads meta.json, or else its copy. ok is false if the directory is new, or if both are damaged, which Open deals
// with. The error is that of a directory of a later level.
func Describe(disk Disk, dir string) (d Description, ok bool, err error) {
	for _, name := range []string{metaName, metaCopyName} {
		m, err := readMeta(disk.FS(), filepath.Join(dir, name))
		if err != nil {
			continue
		}
		if err := m.checkFormat(); err != nil {
			return m.describe(), true, badDirectory(dir, "%w", err)
		}
		return m.describe(), true, nil
	}
	return d, false, nil
}

// CheckMeta says why a directory with data cannot be opened for lack of a usable meta.json, or returns "".
func CheckMeta(dir string) (damage string) {
	_, err := readMeta(vfs.Default, filepath.Join(dir, metaName))
	switch twin, _ := readMeta(vfs.Default, filepath.Join(dir, metaCopyName)); {
	case err == nil, restores(twin, err):
		return ""
	case errors.Is(err, fs.ErrNotExist):
		return metaName + " is missing"
	}
	return fmt.Sprintf("%s: %v", metaName, err)
}

// Inspect checks that this program knows the formats of all files in a directory, and shows the rows and the rest of the
// log to in. It returns the members of the replica set. It changes nothing, and takes no lock.
//
// Damage is no error here, since Open may be able to repair it.
func Inspect(disk Disk, dir string, d Description, in engine.Inspector) (members []engine.Member, err error) {
	i := inspection{disk: disk, in: in}
	m := meta{Rows: d.Rows}
	if err := i.files(dir, filepath.Join(dir, m.rowsName())); err != nil {
		by := ""
		if d.WrittenBy != "" {
			by = fmt.Sprintf(" (last used by Switchyard %.80s)", d.WrittenBy)
		}
		return nil, &shard.Error{Code: shard.StoreFailed, Err: fmt.Errorf("data directory %s%s: %w; nothing was changed", dir, by, err)}
	}
	for _, s := range i.members.Servers {
		members = append(members, engine.Member{ID: raftrpc.NameOf(string(s.ID)), Address: raftrpc.AddressOf(s.Address), Voter: s.Suffrage == raft.Voter})
	}
	return members, nil
}

// useNewer ends the errors about files of a later version.
const useNewer = "use the version that wrote it, or a newer one"

type inspection struct {
	disk    Disk
	in      engine.Inspector
	at      position // of the rows
	members raft.Configuration
	names   engine.Names
}

func (i *inspection) files(dir, rows string) error {
	snapshots := snapshotStore{fs: i.disk.FS(), dir: filepath.Join(dir, snapshotDir)}
	names, _ := snapshots.fs.List(snapshots.dir) // without the directory there are none
	for _, name := range names {
		if _, err := snapshots.read(name); errors.Is(err, errNewerSnapshot) && !strings.HasPrefix(name, snapshotTmp) {
			return fmt.Errorf("snapshot %s: %w; %s", name, err, useNewer)
		}
	}
	r := recovery{fs: i.disk.FS()}
	if !exists(r.fs, rows) {
		rows = r.newestSnapshot(dir) // from which Open rebuilds them
	}
	if err := i.rows(&r, rows); err != nil {
		return err
	}
	log := filepath.Join(dir, logDir)
	refused, err := wal.Inspect(i.disk.Log, log, i.at.index, i.entry)
	if !wal.IsNewer(err) {
		err = wal.CheckStable(log, i.disk.Log, false)
	}
	if wal.IsNewer(err) {
		return fmt.Errorf("%w; %s", err, useNewer)
	}
	return refused
}

func (i *inspection) rows(r *recovery, dir string) error {
	if dir == "" {
		return nil
	}
	if v, newer := newerRows(r.fs, dir); newer {
		return fmt.Errorf("the rows have Pebble's format %d, but this version of Switchyard supports %d; %s", v, pebblerows.Format, useNewer)
	}
	db, err := r.openRows(dir, true)
	if err != nil {
		return nil
	}
	defer func() { _ = db.Close() }()
	i.at, _ = loadPosition(db)
	i.members, _, _ = loadConfig(db)
	rows := pebblerows.NewReader(db, false)
	err = i.in.InspectRows(rows)
	if rows.Close() != nil {
		return nil
	}
	return err
}

func (i *inspection) entry(l *raft.Log) (err error) {
	switch l.Type {
	case raft.LogConfiguration:
		i.members = raft.DecodeConfiguration(l.Data)
	case raft.LogCommand:
		cmd := engine.Command{Args: l.Data}
		if err = engine.ParseHead(l.Extensions, &i.names, &cmd); err != nil {
			err = fmt.Errorf("%w; %s", err, useNewer)
		} else if cmd.Function != readyFunction {
			err = i.in.InspectCommand(&cmd)
		}
	}
	if err != nil {
		return fmt.Errorf("log entry %d: %w", l.Index, err)
	}
	return nil
}

// newerRows returns Pebble's format of the rows in dir if it is later than this program's.
func newerRows(fsys vfs.FS, dir string) (format uint64, newer bool) {
	marker, _ := atomicfs.ReadMarker(fsys, dir, "format-version") // "" if it cannot be read
	format, _ = strconv.ParseUint(marker, 10, 64)
	return format, format > uint64(pebblerows.Format)
}
