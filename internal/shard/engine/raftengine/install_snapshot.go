package raftengine

import (
	"errors"
	"fmt"
	"strings"

	"github.com/cockroachdb/pebble/v2"
	"github.com/hashicorp/raft"

	"github.com/switchyard-dev/switchyard/internal/shard/engine/pebblerows"
)

// installSnapshot replaces the rows by those of a snapshot from another member. It runs on the
// goroutine that applies entries, so none is applied meanwhile.
//
// The new rows get a directory of their own. The change takes effect when meta.json names that
// directory. A start before this moment finds the old rows and their log. A start after it finds
// the new rows, and drops the log if it does not fit them.
func (e *Engine) installSnapshot(m raft.SnapshotMeta) error {
	name := fmt.Sprintf("%s-%s", rowsDir, m.ID)
	// The same snapshot may come twice. The rows in use must not be overwritten by their own
	// replacement.
	if name == e.meta.Load().rowsName() {
		name += "-again"
	}
	dir := e.fs.PathJoin(e.dir, name)
	if err := e.fs.RemoveAll(dir); err != nil {
		return err
	}
	if err := e.linkRows(e.fs.PathJoin(e.snaps.dir, m.ID, snapshotRows), dir); err != nil {
		return fmt.Errorf("cannot install the snapshot: %w", err)
	}
	fresh, err := e.openRows(dir)
	if err != nil {
		return errors.Join(err, e.fs.RemoveAll(dir))
	}
	drop := func(err error) error {
		return errors.Join(err, fresh.db.Close(), e.fs.RemoveAll(dir))
	}
	at, err := loadPosition(fresh.db)
	if err != nil {
		return drop(err)
	}
	members, from, err := loadConfig(fresh.db)
	if err != nil {
		return drop(err)
	}
	// Raft will take everything up to m.Index as applied, and the next start reads the members from
	// the rows. Rows that lack either must not be installed.
	if at.index < m.Index || len(members.Servers) == 0 {
		return drop(fmt.Errorf("the snapshot for entry %d contains rows at entry %d, with %d members", m.Index, at.index, len(members.Servers)))
	}
	if at.index <= e.fsm.at.index && e.ail.part != partAll {
		return drop(errors.New("the snapshot is older than this member's log, and the member has no intact rows to fall back on"))
	}
	// The rows here are already further. Going back would make commands disappear that readers have
	// seen.
	if at.index <= e.fsm.at.index {
		return drop(e.keepRows(m))
	}
	// Up to here an error changes nothing, so whatever else may fail comes first.
	last, err := e.log.LastIndex()
	if err != nil {
		return drop(err)
	}
	if err := e.updateMeta(func(meta *meta) { meta.Rows, meta.Base, meta.Damage, meta.Trying = name, at.index, "", false }); err != nil {
		e.fail(err)
		return errors.Join(err, fresh.db.Close()) // the directory stays: meta.json may name it already
	}
	if e.ail.part != partAll {
		e.fail(errors.New("a snapshot has replaced the damaged rows; it will be used on restart"))
		return errors.Join(e.failure(), fresh.db.Close())
	}
	// From here on there is no way back, so every error ends the engine. The next start continues
	// with the new rows.
	e.installing.Store(true)
	e.replaceRows(fresh)
	// This function runs on the goroutine that applies, so the fsm can be changed without a lock.
	if err := e.fsm.restart(fresh.db, at); err != nil {
		e.fail(err)
		return err
	}
	e.installing.Store(false)
	// This member may become the master and send the snapshot on. Its description must then fit its
	// rows.
	if err := e.snaps.settle(m.ID, at, members, from); err != nil {
		e.fail(fmt.Errorf("snapshot: %w", err))
		return err
	}
	e.log.outdated.Store(last)
	// The log begins after the index that Raft knows the snapshot by, even if the rows are further.
	e.log.setFloor(position{index: m.Index, term: m.Term})
	e.logged.Store(0)
	e.log.several.Store(len(members.Servers) > 1)
	if err := e.agreed(configEntry{from, members.Servers}); err != nil {
		e.fail(err)
		return err
	}
	e.opts.Logger.Info("installed a snapshot from another member", "applied", at.index, "term", at.term)
	if last > m.Index {
		// Raft deletes the log but still takes its old end for the last entry, and would refuse the
		// entries that follow the snapshot. Only a new start corrects that. minTrailing makes this
		// all but impossible.
		e.fail(fmt.Errorf("the log has advanced to entry %d, past the installed snapshot at entry %d; it will be replayed on restart", last, m.Index))
	}
	return nil
}

// keepRows handles a snapshot that has no more than the rows here. They stay. But Raft still
// deletes the log, and with it the only durable copy of the latest rows. So these are flushed
// first.
func (e *Engine) keepRows(m raft.SnapshotMeta) error {
	if err := e.rows.Load().db.Flush(); err != nil {
		return err
	}
	if err := e.updateMeta(func(meta *meta) { meta.Base = e.fsm.at.index }); err != nil {
		e.fail(err)
		return err
	}
	last, err := e.log.LastIndex()
	if err != nil {
		return err
	}
	e.log.outdated.Store(last)
	e.log.setFloor(position{index: m.Index, term: m.Term})
	return nil
}

// restart makes the fsm continue with other rows.
func (f *fsm) restart(db *pebble.DB, at position) error {
	stretches, err := loadStretches(db, at)
	if err != nil {
		return err
	}
	if err := f.tx.Batch.Close(); err != nil {
		return err
	}
	f.db, f.at = db, at
	f.tx.Tx, f.gate = pebblerows.NewTx(db, f.commit), tableGate{}
	f.stretches.Store(&stretches)
	f.appliedTerm.Store(at.term)
	f.applied.Store(at.index)
	// The machine may keep things in memory that it has read from the old rows.
	if err := pebblerows.ResetMachine(f.e.opts.Machine, db); err != nil {
		return fmt.Errorf("cannot use the received snapshot: %w", err)
	}
	return f.e.noteLevel()
}

// removeStrayRows removes the directories of rows that a crash has left beside the one in use, and a
// table that was about to be ingested.
func (e *Engine) removeStrayRows(dir string) error {
	names, err := e.fs.List(dir)
	if err != nil {
		return err
	}
	for _, name := range names {
		if name == ingestName || strings.HasPrefix(name, rowsDir) && name != e.meta.Load().rowsName() {
			if err := e.fs.RemoveAll(e.fs.PathJoin(dir, name)); err != nil {
				return err
			}
		}
	}
	return nil
}
