package raftengine

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/google/uuid"
	"github.com/hashicorp/raft"

	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftrpc"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/wal"
)

// Recover is for a replica set whose majority has lost its data permanently. It makes the member of
// one data directory the only member of its replica set, with everything that the directory holds.
//
// It applies no entries itself. It ends the log with an entry that names the one member, under a
// new identity, and the next start applies the log like every start of a replica set of one member.
// So from then on everything that this member has ever logged counts, even entries that never had a
// majority.

// setAsideDir is the subdirectory for what Recover does not use.
const setAsideDir = "set-aside"

// RecoverOptions are the options of Recover.
type RecoverOptions struct {
	// Repair continues with what can be read of damaged data. Without it, damage is an error.
	Repair bool
	// Member is the member's name, and ClusterID and BucketCount are those of its cluster. They are
	// used only if neither meta.json nor its copy can be read.
	Member, ClusterID string
	BucketCount       uint32
	// Others are files in the data directory that know other nodes. They are removed: the node is alone
	// now, and its directory may be a copy, whose node must not meet those of the original.
	Others []string
	// Confirm is called with what was found, before anything is changed. Recover ends with its
	// error.
	Confirm func(Recovery) error
}

// Recovery is what Recover found. It can be encoded as JSON.
type Recovery struct {
	Directory string `json:"directory"`
	Member    string `json:"member"`
	// RowsAt is the last log entry that the rows include, and LastEntry the last one that is kept,
	// in the rows or in the log.
	RowsAt    uint64 `json:"rows_at"`
	LastEntry uint64 `json:"last_entry"`
	// Damage says what cannot be read, and is empty if everything can. Entries from LostFrom
	// onwards are then missing, if there were any. LostTo is the last one that is known to have
	// existed, 0 if none is.
	Damage   string `json:"damage,omitempty"`
	LostFrom uint64 `json:"lost_from,omitempty"`
	LostTo   uint64 `json:"lost_to,omitempty"`
	// SetAside is the directory with what was there and is not used, empty if there is none.
	SetAside string `json:"set_aside,omitempty"`
}

// ErrNoData is returned by Recover for a directory without the data of a member.
var ErrNoData = errors.New("no member data found")

// Recover makes the member whose data is in dir the only member of its replica set. dir is the data
// directory of a stopped node, or the quarantined data in it, which is then put back. If Recover is
// interrupted, it can be run again.
func Recover(dir string, o RecoverOptions) (Recovery, error) {
	home, err := filepath.Abs(dir)
	if err != nil {
		return Recovery{}, err
	}
	r := recovery{fs: privateFS{vfs.Default}, opts: o, home: home}
	from := home
	if parent := filepath.Dir(home); filepath.Base(home) == quarantineDir && r.exists(parent, lockName) {
		r.home, r.quarantined = parent, true
	}
	// Before the lock, which would create a file in a directory that may have nothing to do with
	// Switchyard.
	if !r.hasData(from) && !r.hasData(r.home) && !r.exists(r.home, quarantineDir) && !r.exists(r.home, quarantineDir+".part") {
		return Recovery{}, inDirectory(home, "%w", ErrNoData)
	}
	unlock, err := lockDirectory(r.fs, r.home)
	if err != nil {
		return Recovery{}, err
	}
	err = r.run(from)
	return r.Recovery, errors.Join(err, unlock())
}

func inDirectory(dir, format string, args ...any) error {
	return fmt.Errorf("data directory %s: %w", dir, fmt.Errorf(format, args...))
}

// recovery is one run of Recover.
type recovery struct {
	Recovery
	fs   vfs.FS
	opts RecoverOptions
	// home is the data directory of the node. quarantined means that the data to recover is in its
	// quarantine.
	home        string
	quarantined bool
}

func (r *recovery) run(from string) error {
	if err := newRoom(r.fs, r.home, nil).checkStart(); err != nil {
		return err
	}
	if r.exists(r.home, quarantineDir+".part") {
		// A start was interrupted while it moved the data to quarantine. Finish that, so that all
		// of the data is in one place.
		if err := r.engine(r.home, &meta{}).quarantine(); err != nil {
			return err
		}
	}
	if r.exists(r.home, logDir) && !r.exists(r.home, metaName) && r.exists(r.fs.PathJoin(r.home, quarantineDir), metaName) {
		// An earlier run was interrupted while it put the data back. Part of it is here and part is
		// still in quarantine.
		r.quarantined = true
		if err := r.putInPlace(); err != nil {
			return err
		}
		from, r.quarantined = r.home, false
	}
	found, err := r.survey(from)
	if err != nil && !errors.Is(err, ErrNoData) {
		return err
	}
	if other := r.fs.PathJoin(r.home, quarantineDir); !r.quarantined && r.exists(r.home, quarantineDir) {
		// The other members were lost while they were rebuilding this one. What they had sent by
		// then may be less than the damaged data still has, so the operator has to choose.
		q, otherErr := r.survey(other)
		if err != nil && otherErr != nil {
			return otherErr // the quarantined data is all there is
		}
		if otherErr == nil && q.LastEntry > found.LastEntry {
			return inDirectory(r.home, "its log ends at entry %d, but the quarantined data in %s extends to entry %d: recover that directory, or move it away to ignore it", found.LastEntry, other, q.LastEntry)
		}
	}
	if err != nil {
		return err
	}
	found.SetAside = r.SetAside
	r.Recovery = found.Recovery
	if found.Damage != "" && !r.opts.Repair {
		return inDirectory(from, "%s; --repair salvages the readable data", found.Damage)
	}
	if r.opts.Confirm != nil {
		if err := r.opts.Confirm(r.Recovery); err != nil {
			return err
		}
	}
	// Apart from moves that an earlier run had begun, nothing has been changed up to here. Every
	// step from here on can be repeated after an interruption.
	if err := r.putInPlace(); err != nil {
		return fmt.Errorf("cannot restore the quarantined data: %w", err)
	}
	if err := r.repair(found); err != nil {
		return fmt.Errorf("the damaged data cannot be set aside: %w", err)
	}
	// The note may name entries that have just been given up.
	for _, name := range append(slices.Clip(r.opts.Others), r.fs.PathJoin(logDir, noteName)) {
		if err := r.fs.Remove(r.fs.PathJoin(r.home, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return r.makeAlone(found.meta)
}

func (r *recovery) exists(dir, name string) bool { return exists(r.fs, r.fs.PathJoin(dir, name)) }

func (r *recovery) hasData(dir string) bool {
	return r.exists(dir, logDir) || r.exists(dir, metaName)
}

// setAside moves something out of the way. Recover never deletes anything, because it may be the
// last copy.
func (r *recovery) setAside(dir, name string) error {
	if !r.exists(dir, name) {
		return nil
	}
	if r.SetAside == "" {
		r.SetAside = r.fs.PathJoin(r.home, setAsideDir)
		// An earlier recovery may have set data aside too, and that must not be overwritten.
		for n := 2; r.exists(r.SetAside, ""); n++ {
			r.SetAside = r.fs.PathJoin(r.home, fmt.Sprintf("%s-%d", setAsideDir, n))
		}
		if err := r.fs.MkdirAll(r.SetAside, 0o700); err != nil {
			return err
		}
	}
	to := name
	for n := 2; r.exists(r.SetAside, to); n++ {
		to = fmt.Sprintf("%s-%d", name, n)
	}
	// A rename changes two directories, and is durable only when both are synced.
	return errors.Join(r.fs.Rename(r.fs.PathJoin(dir, name), r.fs.PathJoin(r.SetAside, to)), syncDir(r.fs, r.SetAside), syncDir(r.fs, dir))
}

// putInPlace makes the chosen data that of the node, and cancels a quarantine that was decided but
// not carried out.
func (r *recovery) putInPlace() error {
	kept := r.fs.PathJoin(r.home, quarantineDir)
	if !r.quarantined {
		// The next start would delete it, since this member will have a vote.
		if err := r.setAside(r.home, quarantineDir); err != nil {
			return err
		}
	} else {
		names, err := r.fs.List(kept)
		if err != nil {
			return err
		}
		// No start uses a directory without meta.json. So the one here goes first and the new one
		// comes last, and a run that is interrupted in between leaves nothing that looks complete.
		isMeta := func(name string) int {
			if name == metaName {
				return 1
			}
			return 0
		}
		slices.SortFunc(names, func(a, b string) int { return isMeta(a) - isMeta(b) })
		if err := r.setAside(r.home, metaName); err != nil {
			return err
		}
		for _, name := range names {
			if err := r.setAside(r.home, name); err != nil {
				return err
			}
			if err := r.fs.Rename(r.fs.PathJoin(kept, name), r.fs.PathJoin(r.home, name)); err != nil {
				return err
			}
		}
		if err := errors.Join(syncDir(r.fs, r.home), r.fs.Remove(kept)); err != nil {
			return err
		}
		r.Directory = r.home
	}
	if !r.exists(r.home, quarantineMark) {
		return nil
	}
	return errors.Join(r.fs.Remove(r.fs.PathJoin(r.home, quarantineMark)), syncDir(r.fs, r.home))
}

// repair truncates or sets aside what cannot be read, and rows that are older than the newest
// snapshot.
func (r *recovery) repair(s surveyed) error {
	// New members are filled from a snapshot, so a damaged one must not stay in place.
	if s.snapshotDamaged {
		if err := r.setAside(r.home, snapshotDir); err != nil {
			return err
		}
	}
	// Rows that are missing are restored from the newest snapshot; see rebuildRows.
	if s.fromSnapshot {
		if err := r.setAside(r.home, s.meta.rowsName()); err != nil {
			return err
		}
	}
	if s.logDamaged {
		_, err := wal.Repair(r.fs.PathJoin(r.home, logDir), nil)
		// The beginning of the log is missing, so no entry of it can be applied. The rows alone remain.
		if errors.Is(err, wal.ErrNoRepair) {
			return r.setAside(r.home, logDir)
		}
		return err
	}
	return nil
}

// engine returns just enough of an engine to put a directory in order.
func (r *recovery) engine(dir string, m *meta) *Engine {
	e := &Engine{fs: r.fs, dir: dir, ail: new(ailment)}
	e.opts.Logger = slog.New(slog.DiscardHandler)
	e.meta.Store(m)
	return e
}

// makeAlone ends the log with the entry that names the one member.
func (r *recovery) makeAlone(m meta) (err error) {
	e := r.engine(r.home, &m)
	if e.snaps, err = openSnapshots(r.fs, r.fs.PathJoin(r.home, snapshotDir)); err != nil {
		return err
	}
	if err := e.rebuildRows(r.home); err != nil {
		return err
	}
	db, err := r.openRows(r.fs.PathJoin(r.home, m.rowsName()), false)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	at, err := loadPosition(db)
	if err != nil {
		return err
	}
	// The rows and the log can both know the members; readLog adds those of the log.
	members, from, err := loadConfig(db)
	if err != nil {
		return err
	}
	log, _, err := wal.Open(r.fs.PathJoin(r.home, logDir), wal.Options{})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, log.Close()) }()
	seen, err := r.readLog(log, at, members)
	if err != nil {
		return err
	}
	identity, address, err := r.newMember(m.MemberID, seen)
	if err != nil {
		return err
	}
	term, err := r.nextTerm(seen.term)
	if err != nil {
		return err
	}
	entry := raft.Log{
		Index: seen.last + 1, Term: term, Type: raft.LogConfiguration, AppendedAt: time.Now(),
		Data: raft.EncodeConfiguration(groupOfOne(identity, address)),
	}
	if err := errors.Join(log.StoreLog(&entry), log.Sync()); err != nil {
		return err
	}
	first, err := log.FirstIndex()
	if err != nil {
		return err
	}
	if first > e.snaps.newestIndex()+1 {
		// New members are filled from a snapshot and the log that follows it. There must be no gap
		// between the two.
		if err := e.snapshotOf(db, at, members, from); err != nil {
			return err
		}
	}
	// The node asks these members before it serves, in case they are not lost after all. An interrupted
	// run may have appended a configuration of one, which says nothing about them.
	var former string
	for _, c := range seen.members {
		if former == "" || len(c.Servers) > 1 {
			former = othersOf(c.Servers, "")
		}
	}
	// This ends the old replica set. An interrupted run up to here leaves a member of the old one, and
	// can be repeated.
	err = e.updateMeta(func(m *meta) {
		m.MemberID, m.Started, m.Several, m.Recovered = identity, true, false, entry.Index
		m.Damage, m.Trying, m.Others = "", false, ""
		m.Group = engine.RecoveredGroup(m.Group, uuid.NewString()) // keeps out former members that come back with old data
		// A repeated recovery finds only this member in the log, and must not forget the others.
		if m.Former == "" {
			m.Former = former
		}
	})
	if err != nil || !r.exists(r.home, heldBackName) {
		return err
	}
	return errors.Join(r.fs.Remove(r.fs.PathJoin(r.home, heldBackName)), syncDir(r.fs, r.home))
}

// logged is what the log adds to the rows.
type logged struct {
	last, term uint64
	// members are the configurations of the replica set in log order, the latest one last.
	members []raft.Configuration
}

// readLog reads the log from the position of the rows onwards. A log that ends before that, or does
// not match the rows, is deleted: the rows have more.
func (r *recovery) readLog(log *wal.Log, at position, members raft.Configuration) (logged, error) {
	out := logged{last: at.index, term: at.term, members: []raft.Configuration{members}}
	first, err := log.FirstIndex()
	if err != nil {
		return out, err
	}
	last, err := log.LastIndex()
	if err != nil || last == 0 {
		return out, err
	}
	var l raft.Log
	// Two logs that have the same entry at one index, with the same term, are the same up to there.
	// So it is enough to compare the entry at which the rows stand.
	stale := last < at.index
	if !stale && first <= at.index {
		if err := log.GetLog(at.index, &l); err != nil {
			return out, err
		}
		stale = l.Term != at.term
	}
	if stale {
		return out, log.DeleteRange(first, last)
	}
	for i := at.index + 1; i <= last; i++ {
		if err := log.GetLog(i, &l); err != nil {
			return out, err
		}
		if l.Type == raft.LogConfiguration {
			// All of them are kept, since the latest may no longer list this member.
			out.members = append(out.members, raft.DecodeConfiguration(l.Data))
		}
		out.last, out.term = l.Index, l.Term
	}
	return out, nil
}

// newMember returns the identity and the address of the one member.
func (r *recovery) newMember(old string, seen logged) (identity string, address raft.ServerAddress, err error) {
	name := raftrpc.NameOf(old)
	for _, members := range slices.Backward(seen.members) {
		for _, s := range members.Servers {
			switch {
			case raftrpc.NameOf(string(s.ID)) != name:
			case s.Address == memberAddress:
				return string(s.ID), s.Address, nil // a single node, which has no former members
			default:
				// A former member may still count on what this one has confirmed. It must not take
				// the recovered member for that one.
				identity = raftrpc.NewIdentity(name)
				return identity, raftrpc.ServerAddress(raftrpc.AddressOf(s.Address), identity, true), nil
			}
		}
	}
	return "", "", inDirectory(r.home, "its log ends before %s became a member of the group: this copy is incomplete", name)
}

// nextTerm returns a term that is later than any this member knows, and stores it. The vote itself
// may be lost, because no former member counts on it any more.
func (r *recovery) nextTerm(logged uint64) (uint64, error) {
	dir := r.fs.PathJoin(r.home, logDir)
	stable, err := wal.OpenStable(dir, wal.StableOptions{})
	if errors.Is(err, wal.ErrCorrupt) {
		if err := r.setAside(dir, "stable"); err != nil {
			return 0, err
		}
		stable, err = wal.OpenStable(dir, wal.StableOptions{})
	}
	if err != nil {
		return 0, err
	}
	term, err := stable.GetUint64(keyTerm)
	if err != nil {
		return 0, err
	}
	// The stored term is 0 if its file was just set aside, so the log's term is a lower bound too.
	term = max(term, logged) + 1
	return term, stable.SetUint64(keyTerm, term)
}

// snapshotOf takes a snapshot of the rows.
func (e *Engine) snapshotOf(db *pebble.DB, at position, members raft.Configuration, from uint64) error {
	s, err := e.snaps.Create(raft.SnapshotVersionMax, at.index, at.term, members, from, nil)
	if err != nil {
		return err
	}
	if err := db.Checkpoint(e.fs.PathJoin(s.(*sink).tmp, snapshotRows)); err != nil {
		return errors.Join(err, s.Cancel())
	}
	return s.Close()
}
