package raftengine

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/pebblerows"
)

// Open opens the engine's directory, or creates it. Without a transport it replays the log and
// returns when commands can be proposed; replaying a full log takes well under a second. With a
// transport it returns immediately, and the member looks for its replica set; see Watch and
// Bootstrap. ctx bounds all of it.
//
// If the data of a member of several is damaged and the others can spare it, the data is quarantined,
// and the member starts as a new one that the others rebuild. Until they can, it continues with less of
// its data; see damaged.go.
func Open(ctx context.Context, opts Options) (*Engine, error) {
	if err := opts.setDefaults(); err != nil {
		return nil, err
	}
	var ail ailment
	for {
		e, again, err := openOnce(ctx, opts, &ail)
		if !again {
			return e, err
		}
	}
}

// openOnce does the work of Open, except that it only decides how to continue when the data is damaged, and
// then reports that it should be called again.
func openOnce(ctx context.Context, opts Options, ail *ailment) (_ *Engine, again bool, err error) {
	e := &Engine{
		opts: opts, metrics: newMetrics(), fs: opts.fs, ail: ail, began: time.Now(),
		snapDue: make(chan struct{}, 1), snapping: make(chan struct{}, 1), stop: make(chan struct{}),
		members: make(chan struct{}, 1), reconcile: make(chan struct{}, 1), down: make(chan struct{}), decided: make(chan struct{}),
		opened: make(chan struct{}), unsaved: make(chan error, 1), linked: make(chan struct{}, 1), badSide: make(chan error, 1),
	}
	e.clock.now = opts.CommandTime
	e.lead.init()
	e.queue = newQueue(opts.MaxInFlight, opts.MaxInFlightBytes, func(p *proposal) raft.ApplyFuture {
		return e.raft.ApplyLog(raft.Log{Data: p.args, Extensions: p.head}, 0)
	})
	defer close(e.opened)
	if err := e.open(ctx); err != nil {
		// Without the lock, the directory belongs to another process, which must not find its data
		// marked.
		if again = e.unlock != nil && e.retreat(err); again {
			e.again = true
		} else if isDamage(err) {
			err = fmt.Errorf("%w; %s", err, e.opts.advice(e.meta.Load()))
		} else if full := (*FullDiskError)(nil); e.room != nil && errors.Is(err, syscall.ENOSPC) && !errors.As(err, &full) {
			// The operator does not need to know which file ran out of space.
			e.opts.Logger.Debug("not enough disk space to start", "error", err)
			err = e.room.fullDisk(0)
		}
		// Pebble reports errors while it is being closed; they are not failures of a running
		// engine.
		e.closing.Store(true)
		return nil, again, errors.Join(err, e.release())
	}
	return e, false, nil
}

func (e *Engine) open(ctx context.Context) error {
	dir := e.opts.Dir
	if e.opts.Memory {
		dir = "memory"
		if e.fs == nil {
			e.fs = vfs.NewMem()
		}
	}
	if e.fs == nil {
		e.fs = privateFS{vfs.Default}
	}
	e.dir = dir
	if err := makeDir(e.fs, dir); err != nil {
		return badDirectory(dir, "cannot create it: %v", err)
	}
	var err error
	// Nothing below may run beside another process on the same directory: most steps delete what a
	// crash has left.
	if e.unlock, err = lockDirectory(e.fs, dir); err != nil {
		return err
	}
	if err := checkHeldBack(e.fs, dir); err != nil {
		// The others may have been away when this member stopped.
		if m, metaErr := readMeta(e.fs, e.fs.PathJoin(dir, metaName)); metaErr == nil && e.opts.Transport != nil && m.holdsForgotten(m.MemberID) {
			e.meta.Store(m)
			e.reportForgotten()
		}
		return err
	}
	e.room = newRoom(e.fs, dir, e.stop)
	e.SetMinFreeBytes(e.opts.MinFreeBytes)
	if err := e.room.checkStart(); err != nil {
		return err
	}
	// A write that finds no space gives up the reserve and is then repeated.
	e.fs = vfs.OnDiskFull(e.fs, e.room.full)
	// Before anything is read: a member that gives its data up starts without it.
	if mayQuarantine(e.ail.spared, e.quarantineBegun()) {
		e.ail.spared = false
		if err := e.quarantine(); err != nil {
			return &shard.Error{Code: shard.StoreFailed, Reason: "the damaged data cannot be quarantined", Err: err}
		}
	}
	if e.ail.part == partNothing {
		return e.openNothing(ctx)
	}
	m, err := openMeta(e.fs, dir, &e.opts)
	if err != nil {
		return err
	}
	e.meta.Store(m)
	if err := e.withdrawMark(); err != nil {
		return &shard.Error{Code: shard.StoreFailed, Err: err}
	}
	if m = e.meta.Load(); m.Damage != "" && !m.Trying && e.ail.part == partAll {
		return damage(errors.New(m.Damage))
	}
	if e.snaps, err = openSnapshots(e.fs, e.fs.PathJoin(dir, snapshotDir)); err != nil {
		return &shard.Error{Code: shard.StoreFailed, Err: err}
	}
	e.snaps.clusterID, e.snaps.bucketCount = e.ClusterID, e.BucketCount()
	_, e.snaps.doubles = e.opts.Machine.(engine.Splitter)
	e.snaps.renew, e.snaps.damaged = e.renewSnapshot, e.sendFailed
	if e.ail.part == partLog {
		return e.openLogOnly(ctx)
	}
	e.snaps.withheld = m.Damage != ""
	// Before Pebble opens the rows, because Pebble would create an empty store in the place of a
	// missing one.
	if err := e.rebuildRows(dir); err != nil {
		return &shard.Error{Code: shard.StoreFailed, Reason: "cannot restore the rows from the snapshot", Err: err}
	}
	r, err := e.openRows(e.fs.PathJoin(dir, m.rowsName()))
	if err != nil {
		return err
	}
	e.rows.Store(r)
	// The rows say which entries they include. Everything else is measured against that: snapshots
	// that are ahead of them, a log that ends before them, and a log that begins too late.
	at, err := loadPosition(r.db)
	if err != nil {
		return &shard.Error{Code: shard.StoreFailed, Err: err}
	}
	if err := e.snaps.dropBeyond(at.index); err != nil {
		return &shard.Error{Code: shard.StoreFailed, Err: err}
	}
	if err := e.openLog(e.fs.PathJoin(dir, logDir), at); err != nil {
		return &shard.Error{Code: shard.StoreFailed, Reason: "the log in " + e.fs.PathJoin(dir, logDir) + " cannot be opened", Err: err}
	}
	if err := e.dropStaleLog(at); err != nil {
		return &shard.Error{Code: shard.StoreFailed, Err: err}
	}
	if err := e.openNote(e.fs.PathJoin(dir, logDir)); err != nil {
		return &shard.Error{Code: shard.StoreFailed, Err: err}
	}
	if err := e.checkReach(dir, at); err != nil {
		return &shard.Error{Code: shard.StoreFailed, Err: err}
	}
	// Creating a file is durable only once its directory has been synced. Without this, a power
	// failure could remove the whole log directory together with the entries that were synced into
	// it.
	if err := syncDir(e.fs, dir); err != nil {
		return &shard.Error{Code: shard.StoreFailed, Err: err}
	}
	// The system clock may have been set back since the last run, but the times of commands never
	// decrease.
	e.clock.last = at.time
	if err := pebblerows.ResetMachine(e.opts.Machine, r.db); err != nil {
		return err
	}
	if err := e.noteLevel(); err != nil {
		return &shard.Error{Code: shard.StoreFailed, Err: err}
	}
	stretches, err := loadStretches(r.db, at)
	if err != nil {
		return &shard.Error{Code: shard.StoreFailed, Err: err}
	}
	e.fsm = newFSM(e, r.db, at, stretches)
	if err := e.begin(dir, at); err != nil {
		return err
	}
	if err := e.startRaft(at); errors.Is(err, shard.InvalidConfig) {
		return err
	} else if err != nil {
		return &shard.Error{Code: shard.StoreFailed, Err: err}
	}
	if e.found != nil {
		// What earlier runs have logged counts as well. Otherwise a process that restarts often
		// would never reach the limit, and the log would grow without bound.
		e.logged.Store(e.found.Bytes)
	}
	if e.opts.Transport == nil {
		if err := e.becomeReady(ctx); err != nil {
			return err
		}
	}
	e.snapshotIfDue()
	return nil
}

// begin checks the log against the rows and meta.json. In the new directory of a replica set of one
// member it writes the first entry, which names that member. A crash at any point only means that
// it runs again.
func (e *Engine) begin(dir string, at position) error {
	last, err := e.log.LastIndex()
	if err != nil {
		return &shard.Error{Code: shard.StoreFailed, Err: err}
	}
	m := e.meta.Load()
	lost := func(format string, args ...any) error {
		return &shard.Error{Code: shard.StoreFailed, Err: damage(fmt.Errorf(format, args...))}
	}
	switch {
	case last == 0 && at.index == 0 && !m.Started && e.opts.Transport == nil:
		if err := e.writeFirst(m.MemberID); err != nil {
			return &shard.Error{Code: shard.StoreFailed, Err: err}
		}
		last = 1
	case last == 0 && at.index == 0 && !m.Started:
		return e.forgetBootstrap()
	case last == 0 && at.index == 0 && e.snaps.newest == nil:
		return lost("%w: the log in %s is empty, but it previously held commands", errNothingLeft, e.fs.PathJoin(dir, logDir))
	// Rows from another member (up to Base) need no log. In any other case the missing entries may
	// be ones that this member has confirmed to a master, and its vote may be gone with them.
	case last == 0 && (at.index == 0 || at.index > m.Base):
		return lost("the log in %s is empty, but it previously held commands", e.fs.PathJoin(dir, logDir))
	case last < at.index && at.index > m.Base:
		return lost("the log ends at entry %d, but the rows are at entry %d", last, at.index)
	}
	if e.opts.Transport != nil && e.id() != e.opts.Transport.ID() {
		if err := e.rename(at); err != nil {
			return err
		}
	}
	// After the first entry, so that a crash in between leaves a new directory and not one that has
	// lost its log.
	if m.Started {
		return nil
	}
	if err := e.updateMeta(func(m *meta) { m.Started = true }); err != nil {
		return &shard.Error{Code: shard.StoreFailed, Err: err}
	}
	return nil
}

// forgetBootstrap undoes a Bootstrap that a crash has interrupted. Raft stores term 1 before it
// logs the first entry, and then refuses to bootstrap a member that has a term.
func (e *Engine) forgetBootstrap() error {
	term, err := e.stable.GetUint64(keyTerm)
	if err != nil || term != 1 {
		return nil // a store in memory returns an error for a term that it does not have
	}
	if err := e.stable.SetUint64(keyTerm, 0); err != nil {
		return &shard.Error{Code: shard.StoreFailed, Err: err}
	}
	return nil
}

// writeFirst writes the entry that makes this member a replica set of one.
func (e *Engine) writeFirst(id string) error {
	// The term is stored first, as in Raft's own bootstrap: a log must never be ahead of the stored term.
	if err := e.stable.SetUint64(keyTerm, 1); err != nil {
		return err
	}
	first := raft.Log{Index: 1, Term: 1, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(groupOfOne(id, memberAddress)), AppendedAt: e.opts.Now()}
	if err := e.log.StoreLog(&first); err != nil {
		return err
	}
	// With interval durability, StoreLog does not sync.
	return e.log.Sync()
}
