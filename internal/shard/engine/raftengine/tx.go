package raftengine

import (
	"errors"

	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/pebblerows"
)

// tx is the engine.Tx of the command that is being applied.
type tx struct {
	pebblerows.Tx
	f *fsm
	// written is the size of the rows that the room has not been told of, and deleted says whether some were deletions.
	written int
	deleted bool
}

// fault returns why the engine must stop after the command that the machine has just applied, or nil. err is what the
// machine returned.
func (t *tx) fault(err error) error {
	t.countWrites()
	if fault := t.Fault(err); fault != nil || t.f.e.failure() == nil {
		return fault
	}
	return err
}

// countWrites passes on what a command has written. The log does not show that, since a short command can copy large rows.
func (t *tx) countWrites() {
	t.f.e.room.wrote(int64(t.written))
	if t.deleted && !t.f.e.deleted.Load() {
		t.f.e.deleted.Store(true)
	}
	t.written = 0
	t.deleted = false
}

func (t *tx) Put(keyLen, valueLen int) (key, value []byte) {
	t.written += keyLen + valueLen
	return t.Tx.Put(keyLen, valueLen)
}

func (t *tx) Delete(keyLen int) []byte {
	t.written += keyLen
	t.deleted = true
	return t.Tx.Delete(keyLen)
}

func (t *tx) DeleteRange(from, to []byte) {
	t.deleted = true
	t.Tx.DeleteRange(from, to)
}

func (t *tx) Freeze() (engine.Reader, func() error, error) {
	if err := t.Flush(); err != nil {
		return nil, nil, err
	}
	// The reader lives on after the command. Being counted as a view keeps these rows open for it,
	// even if those of another member replace them meanwhile.
	rows := t.f.e.enter()
	if rows == nil {
		return nil, nil, errClosed()
	}
	snap := rows.db.NewSnapshot()
	r := pebblerows.NewReader(snap, false)
	return r, func() error {
		defer t.f.e.endUse(rows, snap)
		return errors.Join(t.f.e.endRead(r), t.f.e.checkDirectory(rows))
	}, nil
}
