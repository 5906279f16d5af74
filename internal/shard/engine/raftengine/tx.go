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
}

// fault returns why the engine must stop after the command that the machine has just applied, or nil. err is what the
// machine returned.
func (t *tx) fault(err error) error {
	if fault := t.Fault(err); fault != nil || t.f.e.failure() == nil {
		return fault
	}
	return err
}

func (t *tx) DeleteRange(from, to []byte) {
	t.f.e.deleted.Store(true)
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
		defer rows.views.Leave()
		return errors.Join(t.f.e.endRead(r, snap), t.f.e.checkDirectory(rows))
	}, nil
}
