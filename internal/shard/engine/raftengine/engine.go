package raftengine

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftrpc"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/wal"
)

// Names inside the engine's directory.
const (
	logDir      = "log"
	rowsDir     = "rows"
	snapshotDir = "snapshots"
)

// trailing is how many entries Raft leaves in the log behind a snapshot.
const trailing = 64

// readyTimeout bounds how long a replica set of one member may take to apply its log and become
// ready.
const readyTimeout = 30 * time.Second

// Engine is a member of a Raft group. It implements engine.Engine and engine.Group.
type Engine struct {
	opts    Options
	dir     string
	metrics *metrics
	queue   *queue
	clock   stamp

	// meta is replaced as a whole, under metaMu, after its file has been written.
	meta   atomic.Pointer[meta]
	metaMu sync.Mutex

	fs     vfs.FS
	room   *room
	noRoom atomic.Bool
	// deleted is set when a range of rows is deleted, which may be a reason for makeRoom to take a
	// snapshot.
	deleted atomic.Bool
	unlock  func() error
	rows    atomic.Pointer[rows]
	// installing is set from the moment new rows are visible until the machine knows them.
	installing atomic.Bool
	oldMu      sync.Mutex
	old        []*rows // replaced by those of another member; readers may still keep them open
	log        *timedLog
	wal        *wal.Log      // nil in memory
	found      *wal.Recovery // nil in memory
	stable     raft.StableStore
	// note says how far the log was committed, and proven what it said at the start.
	note   *wal.Note // nil in memory and without a transport
	proven raftrpc.Written
	snaps  *snapshotStore
	fsm    *fsm
	raft   *raft.Raft
	// raftUp is raft for callers that may come while Open is still running. raftDown is the future
	// of the first Shutdown; Raft's later ones do not wait.
	raftUp   atomic.Pointer[raft.Raft]
	raftOnce sync.Once
	raftDown raft.Future

	// followed is the latest master that this member has heard of, with its term, and lacking the latest one
	// that lacked committed entries. refused is the latest member that was refused for that, also as a candidate.
	followed, lacking atomic.Pointer[followed]
	refused           atomic.Pointer[refusal]

	// logged counts the bytes applied since the last snapshot, and snapDue wakes the goroutine that
	// takes the next one. snapAnew asks for one however little was logged. snapping is held while a
	// snapshot is taken or installed.
	logged   atomic.Int64
	snapAnew atomic.Bool
	snapDue  chan struct{}
	snapping chan struct{}
	// stop ends the engine's own goroutines, and background waits for them.
	stop       chan struct{}
	background sync.WaitGroup
	lead       leading
	barrier    barrier
	// members is held while the members are changed or mastership is handed over. reconcile wakes
	// the goroutine that reconciles the members.
	members   chan struct{}
	reconcile chan struct{}
	spared    spared
	// ail says how much of its data this member uses, and began when it was opened.
	ail   *ailment
	began time.Time
	// badTable describes a table of the rows that was found to be damaged before anything needed it.
	badTable atomic.Pointer[string]
	// down is closed when the engine fails, and decided once it is settled whether the next start
	// moves the data to quarantine.
	down, decided chan struct{}
	// opened is closed when openOnce returns. From then on, again says whether Open is trying once
	// more without the damaged data.
	opened chan struct{}
	again  bool

	closing atomic.Bool
	failed  atomic.Pointer[shard.Error]
	unsaved chan error // the first error of writing rows while the engine is closing
	closed  sync.Once
	closeE  error
}

var (
	_ engine.Engine = (*Engine)(nil)
	_ engine.Group  = (*Engine)(nil)
	_ raftrpc.Host  = (*Engine)(nil)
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
		opened: make(chan struct{}), unsaved: make(chan error, 1),
	}
	e.clock.now = opts.Now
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
	e.room.watermark = e.opts.MinFreeBytes
	if err := e.room.checkStart(); err != nil {
		return err
	}
	// A write that finds no space gives up the reserve and is then repeated.
	e.fs = vfs.OnDiskFull(e.fs, e.room.full)
	// Before anything is read: if the last run decided to give its data up, this member starts
	// without it.
	if err := e.quarantine(); err != nil {
		return &shard.Error{Code: shard.StoreFailed, Reason: "the damaged data cannot be quarantined", Err: err}
	}
	if e.ail.part == partNothing {
		return e.openNothing(ctx)
	}
	m, err := openMeta(e.fs, dir, &e.opts)
	if err != nil {
		return err
	}
	e.meta.Store(m)
	if m.Damage != "" && !m.Trying && e.ail.part == partAll {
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
	if err := resetMachine(e.opts.Machine, r.db); err != nil {
		return err
	}
	stretches, err := loadStretches(r.db, at)
	if err != nil {
		return &shard.Error{Code: shard.StoreFailed, Err: err}
	}
	e.fsm = newFSM(e, r.db, at, stretches)
	if err := e.begin(dir, at); err != nil {
		return err
	}
	if err := e.startRaft(at); err != nil {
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

// updateMeta changes meta.json. The change is durable when it returns.
func (e *Engine) updateMeta(change func(*meta)) error {
	e.metaMu.Lock()
	defer e.metaMu.Unlock()
	m := *e.meta.Load()
	change(&m)
	if m == *e.meta.Load() {
		return nil
	}
	if e.ail.part == partNothing {
		e.meta.Store(&m)
		return nil // the directory stays as it is
	}
	// The file comes first: no other goroutine may act on a change that a crash could undo.
	if err := m.write(e.fs, e.dir); err != nil {
		return fmt.Errorf("%s: %w", metaName, err)
	}
	e.meta.Store(&m)
	return nil
}

// Propose implements engine.Engine.
func (e *Engine) Propose(cmd engine.Command, done func([]byte, error)) {
	var err error
	switch {
	case len(cmd.Function) == 0 || len(cmd.Function) > engine.MaxFunctionName:
		err = &shard.Error{Code: shard.FunctionNotFound, Bucket: cmd.Bucket, Reason: fmt.Sprintf("a name must be 1 to %d bytes, not %d", engine.MaxFunctionName, len(cmd.Function))}
	case len(cmd.Args) > e.opts.MaxArgs:
		err = &shard.Error{Code: shard.ArgumentsTooLarge, Bucket: cmd.Bucket, Reason: fmt.Sprintf("%d bytes, the limit is %d", len(cmd.Args), e.opts.MaxArgs)}
	default:
		err = e.queue.add(&cmd, &e.clock, false, done)
	}
	if err != nil {
		// Not within Propose, because its caller may hold a lock that done takes.
		go done(nil, err)
	}
}

// View implements engine.Engine.
func (e *Engine) View(ctx context.Context, fn func(engine.Reader) error) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if err := e.failure(); err != nil {
		return err
	}
	rows := e.enter()
	if rows == nil {
		return errClosed()
	}
	defer rows.views.leave()
	snap := rows.db.NewSnapshot()
	// The machine may still judge by the rows of before, and would take a bucket that is not in the new
	// ones for an empty one. Looked at after the snapshot was taken, so that none of new rows slips through.
	if e.installing.Load() {
		return errors.Join(&shard.Error{Code: shard.OutOfSync, Reason: "this member is installing a snapshot"}, snap.Close())
	}
	r := reader{src: snap}
	err := fn(&r)
	// An error of the engine comes first: fn may have ignored a read that failed, and its result
	// would be wrong.
	if endErr := e.endRead(&r, snap); endErr != nil {
		return endErr
	}
	return err
}

// endRead releases a snapshot of the rows. If a read has failed, the engine fails too: this
// member's disk is at fault, and another member can probably serve the same read.
func (e *Engine) endRead(r *reader, snap *pebble.Snapshot) error {
	err := errors.Join(r.note(r.release()), snap.Close())
	if r.failed == nil {
		return err
	}
	e.fail(fmt.Errorf("rows: %w", r.failed))
	return e.failure()
}

// ClusterID returns the cluster id that the directory records. It is empty for a member that does
// not belong to a replica set yet, unless its configuration names the cluster.
func (e *Engine) ClusterID() string { return e.meta.Load().ClusterID }

// BucketCount returns the number of buckets that the directory records, which is the number when it
// was created.
func (e *Engine) BucketCount() uint32 { return e.meta.Load().BucketCount }

// failure returns why the engine failed, or nil.
func (e *Engine) failure() error {
	if f := e.failed.Load(); f != nil {
		return f
	}
	return nil
}

func (e *Engine) failedError(err error) *shard.Error {
	return &shard.Error{Code: shard.StoreFailed, Err: err}
}

// fail ends the engine. Only the first error counts. It may be called from anywhere, also from
// within Raft and Pebble while they hold their locks, so it leaves everything that may block to a
// goroutine.
func (e *Engine) fail(err error) { e.failWith(err, false) }

// failWith is fail when it is known already whether the others can spare this member.
func (e *Engine) failWith(err error, spared bool) {
	failure := e.failedError(err)
	if !e.failed.CompareAndSwap(nil, failure) {
		return
	}
	close(e.down)
	e.opts.Logger.Error("the store has failed and is rejecting all calls", "error", err)
	go e.end(failure, spared)
}

// end answers the callers of a failed engine, decides what happens to its data, and stops Raft.
func (e *Engine) end(failure *shard.Error, spared bool) {
	// Proposals that Raft has not seen can be answered immediately. It is done beside the rest,
	// because a caller's done could take its time.
	aborted := make(chan struct{})
	go func() {
		defer close(aborted)
		e.queue.abort(failure, false)
	}()
	if e.opts.Transport != nil {
		// While Open is running, it is Open that decides about the data. If it starts again without
		// what was damaged, the engine lives on, and the process must not be ended through OnFatal.
		<-e.opened
		if e.again {
			return
		}
	}
	go func() {
		defer close(e.decided)
		e.markHeldBack(failure.Err)
		e.markForQuarantine(failure.Err, spared)
	}()
	e.awaitDecision()
	// Only now, because OnFatal usually ends the process: a decision that was not written down
	// would be lost, and the next start would trip over the same damage.
	go e.opts.OnFatal(failure)
	<-aborted
	if e.raftUp.Load() == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), e.opts.closeGrace)
	defer cancel()
	e.lead.waitWalk(ctx)
	_ = e.shutdownRaft().Error()
	// Raft no longer reads the arguments of what it had, so these callers can have their answer
	// too.
	e.queue.abort(failure, true)
}

// awaitDecision waits until a failed engine has decided about its data. Until then the process must
// live and stay connected to the members that it asks. A stalled disk delays it by markTimeout at
// most.
func (e *Engine) awaitDecision() {
	select {
	case <-e.decided:
	case <-time.After(markTimeout):
	}
}
