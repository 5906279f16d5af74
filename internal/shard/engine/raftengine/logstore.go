package raftengine

import (
	"bytes"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/switchyard-dev/switchyard/internal/shard/engine/wal"
)

// timedLog is the log as Raft sees it. It times every write and ends the engine after an error.
// Raft itself would panic, or try again, and neither is safe when it is unknown what the disk has
// kept.
type timedLog struct {
	logStore
	e *Engine
	// several is set while the replica set has other members. Only then is the cache filled.
	several atomic.Bool
	cache   entryCache
	marks   marks
	// floor is the entry right before the first one of the log, if the log had to start over. The
	// rows include it and everything before it: they either stood there when the engine started, or
	// came from another member.
	floor atomic.Pointer[position]
	// outdated is the last entry of a log that Raft is about to drop as a whole, because a snapshot has
	// taken its place.
	outdated atomic.Uint64
	// held means that the last truncation has left entries for members that are being rebuilt.
	held atomic.Bool
	// expunged is the last entry that is not kept for members that are away; see Expunge.
	expunged atomic.Uint64
	// timer runs while Raft waits for the disk.
	timer timer
	// syncing is the latest sync that Raft did not wait for, and syncTimer runs during it.
	syncing   atomic.Pointer[parallelSync]
	syncTimer timer
}

func newTimedLog(e *Engine, store logStore) *timedLog {
	t := &timedLog{logStore: store, e: e}
	t.cache.max = int(min(max(lagFactor*e.opts.TrailingBytes, tailBytesMin), tailBytes))
	return t
}

func (t *timedLog) StoreLogs(logs []*raft.Log) error {
	// A failed member confirms nothing more. The entries before these may be lost.
	if err := t.e.failure(); err != nil {
		return err
	}
	for _, l := range logs {
		if l.Type != raft.LogConfiguration || t.e.opts.Transport == nil {
			continue
		}
		// Raft acts on a configuration as soon as it is stored, not only once it is committed. So
		// does this.
		several := len(raft.DecodeConfiguration(l.Data).Servers) > 1
		t.several.Store(several)
		if several {
			// This is recorded before the entry is stored. Once the entry counts, other members may
			// hold a copy of the data, and a start that finds damage has to know that.
			if err := t.e.updateMeta(func(m *meta) { m.Several = true }); err != nil {
				t.e.fail(err)
				return err
			}
		}
	}
	t.timer.begin()
	err := t.store(logs)
	t.timer.end()
	if err != nil {
		t.e.fail(fmt.Errorf("log: %w", err))
		return err
	}
	if t.e.opts.Transport == nil {
		return nil
	}
	// Only members that lag behind need the rest, and a replica set without a transport has none.
	t.marks.add(logs)
	if t.several.Load() {
		t.cache.add(logs)
	}
	if len(logs) > 0 {
		t.e.opts.Transport.Stored(logs[len(logs)-1].Index)
	}
	return nil
}

func (t *timedLog) StoreLog(l *raft.Log) error { return t.StoreLogs([]*raft.Log{l}) }

func (t *timedLog) GetLog(index uint64, l *raft.Log) error {
	if t.several.Load() && t.cache.get(index, l) {
		return nil
	}
	err := t.logStore.GetLog(index, l)
	if err != nil && errors.Is(err, raft.ErrLogNotFound) && t.onFloor(index, l) {
		return nil
	}
	// Raft looks up entries that may be gone, and copes if they are. Any other error can make it
	// panic.
	if err != nil && !errors.Is(err, raft.ErrLogNotFound) {
		t.e.failNow(fmt.Errorf("log: entry %d cannot be read: %w", index, err))
	}
	return err
}

// onFloor returns the term of the entry right before the log. Before it accepts entries, Raft
// compares the term of the previous one with the master's. For an entry that is no longer in the
// log it does not consult its snapshot, and would refuse everything that the master sends.
func (t *timedLog) onFloor(index uint64, l *raft.Log) bool {
	f := t.floor.Load()
	if f == nil || f.index != index {
		return false
	}
	// The floor stands in for an entry only if the log is empty or continues right after it.
	if first, err := t.logStore.FirstIndex(); err != nil || first != 0 && first != index+1 {
		return false
	}
	*l = raft.Log{Index: index, Term: f.term}
	return true
}

// setFloor records that the log begins after at. Entry 1 needs no floor, because Raft can always
// start over with it without comparing anything.
func (t *timedLog) setFloor(at position) {
	if at.index > 1 {
		t.floor.Store(&at)
	}
}

// Floor implements raftrpc.Host. The transport removes from a master's request what is older than
// this entry, since Raft could no longer compare it and would refuse the whole request.
func (e *Engine) Floor(previous uint64) (index, term uint64) {
	first, err := e.log.FirstIndex()
	if err != nil || first != 0 && first <= previous {
		return 0, 0 // Raft meets the same error when it reads, and acts on it
	}
	if f := e.log.floor.Load(); f != nil && (first == 0 || first == f.index+1) {
		return f.index, f.term
	}
	// Only an applied entry is certain to be the master's too. A later one could still be replaced.
	if first == 0 || first > e.fsm.applied.Load() {
		return 0, 0
	}
	var l raft.Log
	if e.log.logStore.GetLog(first, &l) != nil {
		return 0, 0 // truncated in the meantime
	}
	return first, l.Term
}

func (e *Engine) Applied() (index, term uint64) {
	r := e.raftUp.Load()
	if r == nil {
		return 0, 0 // it has not started
	}
	return e.fsm.applied.Load(), r.CurrentTerm()
}

func (t *timedLog) DeleteRange(from, to uint64) error {
	if to = t.spare(from, to); to < from {
		return nil
	}
	// Raft replaces the end of the log when it conflicts with a new master's. Cached copies would
	// bring the old entries back. Those at the front stay valid after a truncation.
	if last, err := t.logStore.LastIndex(); err == nil && to >= last {
		if known := t.e.committed(); !mayReplace(from, known) && t.outdated.Swap(0) < last {
			return t.e.keepCommitted(t.e.knownMaster(), from, known)
		}
		t.cache.drop(from)
	}
	err := t.logStore.DeleteRange(from, to)
	if err != nil {
		t.e.fail(fmt.Errorf("log: entries %d to %d cannot be dropped: %w", from, to, err))
	}
	return err
}

// Bounds of what stays behind a snapshot while there are other members.
const (
	// minTrailing is the least number of entries. A deposed master has stored fewer than that in
	// vain, and a member gets a snapshot only if it lacks more. So its own log always ends before
	// the snapshot, which installSnapshot relies on.
	minTrailing = 4 * window
	// lagFactor is how many times Options.TrailingBytes are kept for members that lag behind, and
	// lagContact how recently they must have answered for that.
	lagFactor  = 4
	lagContact = 10 * time.Second
)

// spare returns the last entry to delete when Raft wants to delete all up to to. It keeps what
// other members may need soon: entries are much cheaper to send than a snapshot.
func (t *timedLog) spare(from, to uint64) uint64 {
	last, err := t.logStore.LastIndex()
	if err != nil || to >= last {
		return to // entries that conflict with the master's, or that a snapshot has replaced: all must go
	}
	if !t.several.Load() {
		// The entry of the snapshot stays for a member that is added later: Raft reads its term to send the next.
		return to - 1
	}
	keep := to + 1 - min(to, minTrailing)
	trailing := t.e.economical(t.e.opts.TrailingBytes)
	if at := max(t.marks.back(to, trailing), t.expunged.Load()+1); at < keep {
		keep = at
	}
	// A member that answers but lags gets more than that. There has to be a limit, or a slow one
	// would make the log grow until the disk is full.
	if need := t.e.neededBy(); need < keep {
		keep = min(keep, max(need, t.marks.back(to, lagFactor*trailing)))
	}
	held := t.e.rebuildsNeed(from)
	t.held.Store(held != noEntry)
	// After a broken stream, Raft goes back to the last answer that it has seen, which the transport may be ahead of.
	held -= min(held, minTrailing)
	keep = min(keep, held)
	if keep <= from {
		return from - 1
	}
	return min(to, keep-1)
}

// neededBy returns the first entry that another member needs, counting only members that answer and follow the log,
// or are being sent a snapshot. That is the last one that it has: Raft reads its term to send the next.
func (e *Engine) neededBy() uint64 {
	need := slices.Min(append(e.snaps.openIndexes(), noEntry))
	if e.lead.master.Load() == nil {
		return need
	}
	for _, member := range e.memberList() {
		if member.Acknowledged > 0 && member.Silent >= 0 && member.Silent < lagContact {
			need = min(need, member.Acknowledged)
		}
	}
	return need
}

// IsMonotonic implements raft.MonotonicLogStore: there are no gaps between entries, so after a
// snapshot was installed Raft has to delete the whole log.
func (t *timedLog) IsMonotonic() bool { return true }

// fatalStable ends the engine when Raft's term or vote cannot be stored. Raft panics then, and a
// vote that is forgotten could be cast twice.
type fatalStable struct {
	raft.StableStore
	e *Engine
}

func (f fatalStable) check(err error) error {
	if err != nil {
		f.e.failNow(fmt.Errorf("log: cannot persist the vote: %w", err))
	}
	return err
}

func (f fatalStable) Set(key, value []byte) error {
	// Raft's main goroutine waits for this write as it does for the log, so a stalled disk can show
	// here too.
	f.e.log.timer.begin()
	defer f.e.log.timer.end()
	return f.check(f.StableStore.Set(key, value))
}

func (f fatalStable) SetUint64(key []byte, v uint64) error {
	f.e.log.timer.begin()
	defer f.e.log.timer.end()
	// In a new term this member may confirm any entry in its log to another master.
	err := f.e.log.finishSync()
	if err == nil {
		err = f.StableStore.SetUint64(key, v)
	}
	if err != nil && bytes.Equal(key, keyTerm) && f.e.raftUp.Load() != nil && v > 1 {
		// Raft must not act in a term that is not stored, and would answer the error with a panic of the whole
		// process. Ending only its goroutine keeps it just as silent. Term 1 is written by a bootstrap, which
		// handles the error.
		f.e.fail(fmt.Errorf("log: cannot persist the term: %w", err))
		runtime.Goexit()
	}
	return f.check(err)
}

// failNow is fail for callers after which Raft panics. It gives OnFatal some time to end the
// process in a better way. A panic at the start becomes an error; see newRaft.
func (e *Engine) failNow(err error) {
	e.fail(err)
	if !e.closing.Load() && e.raftUp.Load() != nil {
		time.Sleep(fatalGrace)
	}
}

// dropStaleLog deletes a log that does not belong to the rows. That is so if the rows were taken
// over from another member, and a crash came before Raft deleted the old log.
func (e *Engine) dropStaleLog(at position) error {
	if at.index == 0 || at.index > e.meta.Load().Base {
		return nil
	}
	first, err := e.log.FirstIndex()
	if err != nil {
		return err
	}
	last, err := e.log.LastIndex()
	if err != nil || last == 0 || first > at.index {
		return err
	}
	// If the log has the entry at which the rows stand, with the same term, then everything before
	// it is the same too (Raft's log matching), and what follows can be applied.
	if last >= at.index {
		var l raft.Log
		if err := e.log.GetLog(at.index, &l); err != nil {
			return err
		}
		if l.Term == at.term {
			return nil
		}
	}
	e.opts.Logger.Info("discarding log entries that predate the installed snapshot", "first", first, "last", last, "rows", at.index)
	return e.log.DeleteRange(first, last)
}

// openLog opens the log and the store for Raft's term and vote.
func (e *Engine) openLog(dir string, at position) error {
	if e.opts.Memory || e.ail.part == partNothing {
		e.log, e.stable = newTimedLog(e, &memLog{}), raft.NewInmemStore()
		return nil
	}
	durability := wal.DurabilityFsync
	if e.opts.Durability == Interval {
		durability = wal.DurabilityInterval
	}
	// A log that ends in an unfinished write looks like one whose end was lost. The rows settle it:
	// an entry that they include was durable in the log.
	mustHave := at.index
	if at.index <= e.meta.Load().Base {
		mustHave = 0 // these rows came from another member, not from the log
	}
	synced, err := syncedUpTo(e.opts.logFS, dir, e.meta.Load().Base)
	if err != nil {
		return err
	}
	log, found, err := wal.Open(dir, wal.Options{
		SegmentBytes: e.opts.segmentBytes,
		Durability:   durability,
		SyncInterval: e.opts.SyncInterval,
		MustHave:     max(mustHave, synced),
		FS:           e.opts.logFS,
		Logger:       e.opts.Logger,
		OnSync:       e.metrics.sync,
		Sideload:     e.sideloads,
		Room:         e.room.segment,
		OnFull:       e.logFull,
	})
	if err != nil {
		return err
	}
	e.log, e.wal, e.found = newTimedLog(e, log), log, found
	e.log.marks.found(found.FirstIndex, found.LastIndex, found.Bytes)
	// A member that has logged anything has also stored a term. If that is gone, its vote is lost,
	// and it might vote twice in one term.
	stable, err := wal.OpenStable(dir, wal.StableOptions{FS: e.opts.logFS, MustExist: found.LastIndex > 0 || at.index > 0, OnFull: e.logFull})
	if err != nil {
		return err
	}
	e.stable = stable
	if found.TornBytes > 0 {
		e.opts.Logger.Warn("truncated an incomplete write at the end of the log; none of it had been acknowledged as durable",
			"bytes", found.TornBytes, "file", found.TornFile, "offset", found.TornOffset)
	}
	e.opts.Logger.Debug("log opened", "first", found.FirstIndex, "last", found.LastIndex, "bytes", found.Bytes, "took", found.Took)
	return nil
}
