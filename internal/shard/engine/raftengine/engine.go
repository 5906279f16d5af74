package raftengine

import (
	"bytes"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/election"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/pebblerows"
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

// Engine is a member of a Raft group. It implements engine.Engine.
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
	voting     voting
	links      links
	// electionsMu guards elections and the changes of Raft's timeouts.
	electionsMu sync.Mutex
	elections   election.Pace
	// tablesWritten runs since Pebble last wrote to a file.
	tablesWritten timer
	manifestBusy  atomic.Int32
	// barrier confirms that this member is the master, and renewal renews readLease.
	roundsMu         sync.Mutex
	barrier, renewal roundQueue
	readLease        atomic.Pointer[readLease]
	// readsFrom is what must be applied before reads are served, or nil if that is unknown; see caught_up.go.
	readsFrom atomic.Pointer[position]
	// members is held while the members are changed or mastership is handed over. reconcile wakes
	// the goroutine that reconciles the members.
	members   chan struct{}
	reconcile chan struct{}
	spared    spared
	// ail says how much of its data this member uses, and began when it was opened.
	ail   *ailment
	began time.Time
	// passingOn is for how many nanoseconds this member has tried to hand over since the last master with rows; see passOn.
	passingOn atomic.Int64
	// badTable describes a table of the rows or the log that was found to be damaged before anything needed it.
	badTable atomic.Pointer[string]
	// linked tells tendSideFiles that the rows have linked a side file, and badSide that one is damaged.
	linked  chan struct{}
	badSide chan error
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
	_ raftrpc.Host  = (*Engine)(nil)
)

// updateMeta changes meta.json. The change is durable when it returns. change may be called twice.
func (e *Engine) updateMeta(change func(*meta)) error {
	var m meta
	changes := func() bool {
		old := e.meta.Load()
		m = *old
		change(&m)
		return m != *old
	}
	// Each stream of entries begins here, and must not wait for the syncs of other changes.
	if !changes() {
		return nil
	}
	e.metaMu.Lock()
	defer e.metaMu.Unlock()
	if !changes() {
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

func (e *Engine) Propose(cmd engine.Command, done func([]byte, error)) {
	err := cmd.Check(e.opts.MaxArgs)
	if err == nil {
		if e.opts.Transport != nil {
			// The caller may get its answer, and so its arguments, while Raft still reads them; see abandonCommands.
			cmd.Args = bytes.Clone(cmd.Args)
		}
		err = e.queue.add(&cmd, &e.clock, false, done)
	}
	if err != nil {
		// Not within Propose, because its caller may hold a lock that done takes.
		go done(nil, err)
	}
}

func (e *Engine) View(ctx context.Context, fn func(engine.Reader) error) error {
	return e.view(ctx, true, fn)
}

func (e *Engine) LongView(ctx context.Context, fn func(engine.Reader) error) error {
	return e.view(ctx, false, fn)
}

func (e *Engine) view(ctx context.Context, brief bool, fn func(engine.Reader) error) error {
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
	snap := rows.db.NewSnapshot()
	defer e.endUse(rows, snap)
	// The machine may still judge by the rows of before, and would take a bucket that is not in the new
	// ones for an empty one. Looked at after the snapshot was taken, so that none of new rows slips through.
	if e.installing.Load() {
		return &shard.Error{Code: shard.OutOfSync, Reason: "this member is installing a snapshot"}
	}
	r := pebblerows.NewReader(snap, brief)
	err := fn(r)
	// An error of the engine comes first: fn may have ignored a read that failed, and its result
	// would be wrong.
	if endErr := e.endRead(r); endErr != nil {
		return endErr
	}
	return err
}

// endUse ends a use of the rows. It does not wait for the disk, which may have stalled.
func (e *Engine) endUse(rows *rows, snap *pebble.Snapshot) {
	if e.manifestBusy.Load() > 0 {
		go rows.closeSnapshot(snap)
		return
	}
	rows.closeSnapshot(snap)
}

func (r *rows) closeSnapshot(snap *pebble.Snapshot) {
	defer r.views.Leave()
	_ = snap.Close() // It never fails.
}

// endRead releases a reader of the rows. If a read has failed, the engine fails too: this
// member's disk is at fault, and another member can probably serve the same read.
func (e *Engine) endRead(r *pebblerows.Reader) error {
	failed := r.Close()
	if failed == nil {
		return nil
	}
	e.fail(fmt.Errorf("rows: %w", failed))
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
func (e *Engine) fail(err error) {
	failure := e.failedError(err)
	if !e.failed.CompareAndSwap(nil, failure) {
		return
	}
	close(e.down)
	e.opts.Logger.Error("the store has failed and is rejecting all calls", "error", err)
	go e.end(failure)
}

// end answers the callers of a failed engine, decides what happens to its data, and stops Raft.
func (e *Engine) end(failure *shard.Error) {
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
		e.recordDamage(failure.Err)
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
// live and stay connected to the members that it tells. A stalled disk delays it by markTimeout at
// most.
func (e *Engine) awaitDecision() {
	select {
	case <-e.decided:
	case <-time.After(markTimeout):
	}
}
