package raftengine

import (
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/hashicorp/raft"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/pebblerows"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftrpc"
)

// fsm applies the log to the rows. Raft calls it from one goroutine, so only the atomics are
// shared.
type fsm struct {
	e     *Engine
	db    *pebble.DB
	tx    tx
	names engine.Names
	cmd   engine.Command
	index uint64 // of cmd
	gate  tableGate

	// timer runs while a batch is committed. Pebble makes commits wait when the disk cannot keep up
	// with its flushes, so this is where a stalled disk shows.
	timer timer

	// at is the position of the rows once batch has been committed.
	at position
	// applied is the last index whose rows are visible, and appliedTerm its term.
	applied, appliedTerm atomic.Uint64
	// stretches say which masters wrote the log up to at. A list never changes.
	stretches atomic.Pointer[[]raftrpc.Stretch]

	// matched are the proposals of the current entries, results the outcomes that wait for the next
	// commit, and responses what Raft gets back (always nil). All are reused.
	matched   []*proposal
	results   []result
	responses []any
}

// result is the outcome of a command whose caller is answered after the commit.
type result struct {
	p     *proposal
	value []byte
	err   error
}

var _ raft.BatchingFSM = (*fsm)(nil)

func newFSM(e *Engine, db *pebble.DB, at position, stretches []raftrpc.Stretch) *fsm {
	f := &fsm{e: e, db: db, at: at}
	f.tx = tx{Tx: pebblerows.NewTx(db, f.commit), f: f}
	f.applied.Store(at.index)
	f.appliedTerm.Store(at.term)
	f.stretches.Store(&stretches)
	return f
}

// ApplyBatch applies committed entries in their order. Their callers are answered here and not
// through Raft's futures, which would need a goroutine for each command.
func (f *fsm) ApplyBatch(logs []*raft.Log) []any {
	if f.e.ail.part != partAll {
		return f.pass(logs)
	}
	f.matched = f.e.queue.match(logs, f.matched[:0])
	f.e.metrics.applyBatch(len(logs))
	f.noteMembers(logs)
	for i, l := range logs {
		p := f.matched[i]
		f.matched[i] = nil
		// After a failure nothing more is applied. The entry that failed is missing from the rows,
		// and a position beyond it would keep the next start from applying it.
		if err := f.e.failure(); err != nil {
			f.finish(p, nil, err)
			continue
		}
		if err := f.apply(l, p); err != nil {
			f.e.fail(err)
		}
	}
	if f.e.failure() == nil && f.dirty() {
		if err := f.commit(); err != nil {
			f.e.fail(err)
		}
	}
	// Usually the commit has answered everyone. What is left belongs to a batch that was never
	// committed.
	f.answer(f.e.failure())
	// Raft insists on one response for each entry, although nothing reads them.
	if len(f.responses) < len(logs) {
		f.responses = make([]any, max(len(logs), 1024))
	}
	return f.responses[:len(logs)]
}

// noteMembers records the changes of members among some entries, before the rows get them.
func (f *fsm) noteMembers(logs []*raft.Log) {
	var changes []configEntry
	for _, l := range logs {
		if l.Type == raft.LogConfiguration && l.Index > f.at.index {
			changes = append(changes, configEntry{l.Index, raft.DecodeConfiguration(l.Data).Servers})
		}
	}
	if len(changes) == 0 || f.e.failure() != nil {
		return
	}
	if err := f.e.agreed(changes...); err != nil {
		f.e.fail(err)
	}
}

// dirty reports whether the batch has entries that are not committed yet.
func (f *fsm) dirty() bool { return f.at.index != f.applied.Load() }

// apply applies one entry to the batch. An error stops the engine.
func (f *fsm) apply(l *raft.Log, p *proposal) error {
	if l.Index <= f.at.index {
		// The rows have it already. A checkpoint may include later entries than its snapshot says
		// (see Snapshot), and Raft applies those again after it has installed one. No caller can be
		// waiting for such an entry.
		if p != nil {
			f.finish(p, nil, &shard.Error{Code: shard.StoreFailed, Reason: fmt.Sprintf("log entry %d was applied before it was proposed", l.Index)})
			return errors.New("the log assigned the same index twice")
		}
		return nil
	}
	f.e.logged.Add(int64(len(l.Data) + len(l.Extensions)))
	f.e.metrics.written.log.Add(int64(len(l.Data) + len(l.Extensions)))
	f.tx.Mark()
	switch l.Type {
	case raft.LogConfiguration:
		// The members are kept in the rows, in the same batch as the position. So a start or a
		// snapshot always has the members that belong to its entry, even if the log no longer
		// reaches back to it.
		value := encodeConfig(l.Index, l.Data)
		k, v := f.tx.Put(len(configKey), len(value))
		copy(k, configKey)
		copy(v, value)
	case raft.LogCommand:
		// An entry that this version cannot read must not be skipped: other members may have
		// applied it.
		if err := engine.ParseHead(l.Extensions, &f.names, &f.cmd); err != nil {
			f.finish(p, nil, f.e.failedError(err))
			return fmt.Errorf("log entry %d: %w", l.Index, err)
		}
		if f.cmd.Function == readyFunction {
			// Only the master that proposed it is interested. The command itself writes nothing.
			if p != nil {
				f.finish(p, readyValue(l.Term, f.at.time), nil)
			}
			break
		}
		f.cmd.Args, f.index = l.Data, l.Index
		value, err := f.e.opts.Machine.Apply(&f.tx, &f.cmd)
		f.cmd.Args = nil
		// An error of the command is a result like any other: every member gets the same one, and
		// none keeps its writes.
		relErr := f.tx.End(err != nil)
		if f.cmd.Bucket == 0 {
			relErr = errors.Join(relErr, f.e.noteLevel())
		}
		// An error of this member's disk is not a result. The others may have succeeded, so
		// continuing would make the rows differ.
		if err := errors.Join(relErr, f.tx.fault(err)); err != nil {
			f.finish(p, nil, f.e.failedError(err))
			return fmt.Errorf("log entry %d, function %s: %w", l.Index, f.cmd.Function, err)
		}
		// The next master continues from this time; see readyValue.
		if t := f.cmd.Time.UnixNano(); t > f.at.time {
			f.at.time = t
		}
		if p != nil {
			f.results = append(f.results, result{p, value, err})
		}
	}
	if l.Term != f.at.term {
		f.changeMaster(l)
	}
	f.at.index, f.at.term = l.Index, l.Term
	if f.tx.Batch.Len() >= pebblerows.MaxBatchBytes {
		return f.commit()
	}
	return nil
}

// commit makes the rows of the batch visible and answers the callers of its commands.
func (f *fsm) commit() error {
	// After a failure the batch may hold half a command.
	if err := f.e.failure(); err != nil {
		return err
	}
	// The position is part of the same batch. Pebble keeps or loses both together, so after a crash
	// the rows say exactly which entries they include.
	op := f.tx.Batch.SetDeferred(len(appliedKey), positionSize)
	copy(op.Key, appliedKey)
	f.at.encode((*[positionSize]byte)(op.Value))
	size := f.tx.Batch.Len()
	start := time.Now()
	f.timer.begin()
	// Not synced: the log has these entries on disk, and a restart applies them again.
	err := f.tx.Batch.Commit(pebble.NoSync)
	f.timer.end()
	if err != nil {
		return fmt.Errorf("rows: %w", err)
	}
	f.tx.Batch.Reset()
	f.e.metrics.commit(size, time.Since(start))
	f.appliedTerm.Store(f.at.term)
	f.applied.Store(f.at.index)
	// Only now, because a caller may read its own write as soon as it has its answer.
	f.answer(nil)
	f.e.snapshotIfDue()
	return nil
}

// finish records the outcome of one command. p is nil if its caller is not on this member.
func (f *fsm) finish(p *proposal, value []byte, err error) {
	if p != nil {
		f.results = append(f.results, result{p, value, err})
	}
}

// answer answers the callers of all results. A failure replaces every outcome: what was not
// committed may still take effect at the next start.
func (f *fsm) answer(failure error) {
	if len(f.results) == 0 {
		return
	}
	if failure != nil {
		for i := range f.results {
			f.results[i].value, f.results[i].err = nil, failure
		}
	}
	f.e.queue.finish(f.results)
	// The slice is reused, and must not keep the results of this batch alive.
	clear(f.results)
	f.results = f.results[:0]
}

// Apply implements raft.FSM. Raft uses ApplyBatch instead.
func (f *fsm) Apply(l *raft.Log) any {
	f.ApplyBatch([]*raft.Log{l})
	return nil
}

// The fsm does not implement raft.ConfigurationStore, because configurations come through
// ApplyBatch.

// Snapshot returns immediately, since applying waits for it; Persist does the work. The rows may
// therefore include later entries than the index that Raft gives the snapshot. They are skipped
// when they are applied again.
func (f *fsm) Snapshot() (raft.FSMSnapshot, error) {
	if err := f.e.failure(); err != nil {
		return nil, err
	}
	return &checkpoint{f.e}, nil
}

// Restore replaces the rows by those of the snapshot that was just received from another member.
func (f *fsm) Restore(snapshot io.ReadCloser) error {
	defer func() { _ = snapshot.Close() }()
	if err := f.e.failure(); err != nil {
		return err
	}
	// The files of the snapshot are linked, not read as a stream, so all that is needed here is its
	// name.
	source := snapshot
	if w, ok := snapshot.(raft.ReadCloserWrapper); ok {
		source = w.WrappedReadCloser()
	}
	r, ok := source.(*snapshotReader)
	if !ok {
		return fmt.Errorf("cannot install a snapshot of type %T", source)
	}
	return f.e.installSnapshot(r.meta)
}
