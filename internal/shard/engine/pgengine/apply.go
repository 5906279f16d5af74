package pgengine

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/pebblerows"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/pgengine/pgdb"
)

// positionKey is in space 0 of bucket 0, which belongs to the engine. Its value is the number of commands that the rows
// include and the time of the last one, in 8 bytes each.
var positionKey = []byte{0, 0, 0, 0, 0, 'p'}

// applier applies commands to the rows. It is their engine.Tx.
type applier struct {
	pebblerows.Tx
	t     *term
	names engine.Names
	cmd   *engine.Command
	// commands and time are the position of the rows once the batch is committed.
	commands, time int64
	// system says that a command on bucket 0 has been applied since the last settle.
	system bool
}

// load opens the checkpoint, and applies the rest of the journal.
func (a *applier) load() (err error) {
	t, e := a.t, a.t.e
	if err := t.openCheckpoint(); err != nil {
		return err
	}
	a.Tx = pebblerows.NewTx(t.rows, a.commit)
	r := pebblerows.NewReader(t.rows, false)
	a.commands, a.time, err = readPosition(r)
	if err = errors.Join(err, r.Close()); err != nil {
		return err
	}
	t.flushed.Store(a.commands)
	// Until all is applied, the machine has older rows than the summary.
	e.applied = -1
	if err := errors.Join(pebblerows.ResetMachine(e.opts.Machine, t.rows), e.checkLevel()); err != nil {
		return err
	}
	if err := a.replayJournal(); err != nil {
		return err
	}
	t.lastTime = a.time
	t.visibleSeq.Store(t.first.Seq)
	t.summaryDue.Store(true)
	return a.settle()
}

// replayPage is how many entries one statement reads, so that none holds its snapshot for long.
const replayPage = 512

// replayJournal applies the entries between the checkpoint and this term.
func (a *applier) replayJournal() error {
	t := a.t
	for from := t.from; from <= t.first.Seq; from += replayPage {
		var entries []pgdb.Entry
		err := t.persist(t.ctx, func(ctx context.Context) (err error) {
			entries, err = t.e.db.Entries(ctx, from, min(from+replayPage-1, t.first.Seq))
			return err
		})
		for i := 0; err == nil && i < len(entries); i++ {
			err = a.replay(entries[i].Commands, entries[i].Body)
		}
		if err != nil {
			return err
		}
	}
	if a.commands != t.first.Commands {
		return fmt.Errorf("%w: the journal has %d of %d commands", pgdb.ErrMissing, a.commands, t.first.Commands)
	}
	return nil
}

func readPosition(r engine.Reader) (commands, time int64, err error) {
	v, ok, err := r.Get(positionKey)
	if !ok {
		return 0, 0, err
	}
	if len(v) != 16 {
		return 0, 0, fmt.Errorf("%w: the position has %d bytes", errDamaged, len(v))
	}
	return int64(binary.BigEndian.Uint64(v)), int64(binary.BigEndian.Uint64(v[8:])), nil
}

// replay applies those commands of an entry that the rows lack. commands counts all up to its last one.
func (a *applier) replay(commands int64, body []byte) error {
	missing := commands - a.commands
	if missing <= 0 {
		return nil
	}
	fields, err := unseal(body)
	if err != nil {
		return fmt.Errorf("the journal's entry with command %d: %w", commands, err)
	}
	if missing > int64(len(fields)) {
		return fmt.Errorf("%w: the journal lacks command %d", pgdb.ErrMissing, a.commands+1)
	}
	for _, f := range fields[len(fields)-int(missing):] {
		p := proposal{cmd: engine.Command{Args: f.second}}
		if err := engine.ParseHead(f.first, &a.names, &p.cmd); err != nil {
			return engine.Fatal(err)
		}
		if err := a.apply(&p); err != nil {
			return err
		}
	}
	return nil
}

// applyEntry applies the commands of an entry, and answers their callers.
func (a *applier) applyEntry(entry committed) {
	t := a.t
	err := t.ctx.Err()
	for i := 0; err == nil && i < len(entry.batch); i++ {
		if p := &entry.batch[i]; !p.barrier() {
			err = a.apply(p)
		}
	}
	if err == nil {
		err = a.settle()
	}
	if err != nil {
		t.fault(err)
		t.queue.finish(entry.batch, t.unknownOutcome())
		return
	}
	t.visibleSeq.Store(entry.seq)
	t.queue.finish(entry.batch, nil)
}

// apply applies a command, and notes its outcome in p. An error is one of the engine.
func (a *applier) apply(p *proposal) error {
	t, e := a.t, a.t.e
	a.Mark()
	a.cmd = &p.cmd
	p.result, p.err = e.opts.Machine.Apply(a, a.cmd)
	a.cmd = nil
	err := errors.Join(a.End(p.err != nil), a.Fault(p.err))
	if err != nil {
		e.applied = -1 // The machine may have been left in the middle of the command.
		return fmt.Errorf("command %d, function %s: %w", a.commands+1, p.cmd.Function, err)
	}
	a.commands, a.time = a.commands+1, max(a.time, p.cmd.Time.UnixNano())
	t.countBytes(int64(len(p.cmd.Args)))
	if p.cmd.Bucket == 0 {
		a.system = true
		err = e.checkLevel()
	}
	if err == nil && a.Batch.Len() >= pebblerows.MaxBatchBytes {
		err = a.commit()
	}
	return err
}

// settle makes all commands visible.
func (a *applier) settle() (err error) {
	if a.commands != a.t.visible.Load() {
		err = a.commit()
	}
	if a.system {
		a.system = false
		a.t.summaryDue.Store(true)
	}
	a.t.e.applied = a.commands
	return err
}

// commit makes the batch visible, together with its position.
func (a *applier) commit() error {
	key, value := a.Put(len(positionKey), 16)
	copy(key, positionKey)
	binary.BigEndian.PutUint64(value, uint64(a.commands))
	binary.BigEndian.PutUint64(value[8:], uint64(a.time))
	if err := a.Batch.Commit(pebble.NoSync); err != nil {
		return err
	}
	a.Batch.Reset()
	a.t.visible.Store(a.commands)
	return nil
}

func (a *applier) Freeze() (engine.Reader, func() error, error) {
	if err := a.Flush(); err != nil {
		return nil, nil, err
	}
	return a.t.snapshot(false)
}

// ExpectTables does nothing, because the rows of a table are written like all others.
func (a *applier) ExpectTables() {}

func (a *applier) Ingest() error {
	return a.Guard(func() error { return a.PutTable(a.cmd.Args) })
}

func (a *applier) close() error {
	if a.Batch == nil {
		return nil
	}
	return errors.Join(a.Batch.Close(), a.t.rows.Close())
}

// checkLevel notes the feature level of the machine's rows, and refuses one that this program does not support.
func (e *Engine) checkLevel() error {
	m, ok := e.opts.Machine.(engine.Leveled)
	if !ok {
		return nil
	}
	level := m.Level()
	if level > feature.Newest {
		return engine.Fatal(fmt.Errorf("it has feature level %d, and this version of Switchyard supports %d; nothing was changed; use a newer one", level, feature.Newest))
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.known.level = max(e.known.level, level)
	return nil
}
