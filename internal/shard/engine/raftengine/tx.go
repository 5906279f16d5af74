package raftengine

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/switchyard-dev/switchyard/internal/shard/engine"
)

// batchHeader is the length of the header of a Pebble batch. Its last four bytes are the number of
// records, little endian.
const batchHeader = 12

// maxBatchBytes is the size at which a batch is committed although more commands are waiting.
// Pebble writes much larger batches as tables of their own.
const maxBatchBytes = 4 << 20

// tx is the engine.Tx of the command that is being applied. Commands that Raft delivers together
// share a Pebble batch until one of them reads, because it must see what the earlier ones wrote. A
// command that fails leaves nothing, because the batch is cut back to where the command began.
//
// The effect of a command must follow from the rows and the command alone, or the replicas diverge.
// An error or a panic of the engine itself, such as a table that this member cannot read, is
// something else. The transaction remembers it, and it stops the engine even if the machine ignores
// it.
type tx struct {
	reader
	f *fsm
	// from and count are the length of the batch and its number of records before the command.
	from  int
	count uint32
}

// mark records where the writes of the command begin.
func (t *tx) mark() {
	t.from, t.count = t.f.batch.Len(), t.f.batch.Count()
}

// fault returns why the engine must stop after the command that the machine has just applied, or
// nil. err is what the machine returned.
func (t *tx) fault(err error) error {
	// inside is still set if Pebble panicked and the machine recovered from that.
	failed, inside := t.failed, t.inside
	t.failed, t.inside = nil, false
	switch {
	case failed != nil:
		return failed
	case inside:
		return fmt.Errorf("the rows could not be read: %w", err)
	case err != nil && (engine.IsFatal(err) || t.f.e.failure() != nil):
		return err
	}
	return nil
}

// wrote reports whether the command has written anything yet.
func (t *tx) wrote() bool { return t.f.batch.Count() != t.count }

// Flush commits what earlier commands left in the batch. What this command has written so far
// stays uncommitted.
func (t *tx) Flush() error {
	if t.count == 0 {
		return nil
	}
	t.begin()
	err := t.settle()
	t.inside = false
	return t.note(err)
}

func (t *tx) settle() error {
	if !t.wrote() {
		// The position still is that of the command before this one, so it fits what is committed
		// here.
		if err := t.f.commit(); err != nil {
			return err
		}
		t.mark()
		return nil
	}
	// Rare: the command wrote before it read. Its records must not be committed yet. The position
	// would not include the command, so after a crash it would be applied a second time, on top of
	// its own writes. They move to the next batch.
	repr := t.f.batch.Repr()
	own := append(make([]byte, batchHeader, len(repr)-t.from+batchHeader), repr[t.from:]...)
	binary.LittleEndian.PutUint32(own[8:], t.f.batch.Count()-t.count)
	if err := t.cut(); err != nil {
		return err
	}
	if err := t.f.commit(); err != nil {
		return err
	}
	t.mark()
	return t.f.batch.SetRepr(own)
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
	r := &reader{src: snap}
	return r, func() error {
		defer rows.views.leave()
		return errors.Join(t.f.e.endRead(r, snap), t.f.e.checkDirectory(rows))
	}, nil
}

// rollback removes what the command wrote from the batch.
func (t *tx) rollback() error {
	if !t.wrote() {
		return nil
	}
	return t.cut()
}

func (t *tx) cut() error {
	repr := t.f.batch.Repr()[:t.from]
	binary.LittleEndian.PutUint32(repr[8:], t.count)
	return t.f.batch.SetRepr(repr)
}

func (t *tx) Get(key []byte) ([]byte, bool, error) {
	if err := t.Flush(); err != nil {
		return nil, false, err
	}
	return t.reader.Get(key)
}

func (t *tx) Scan(from, to []byte, reverse bool, fn func(key, value []byte) bool) error {
	if err := t.Flush(); err != nil {
		return err
	}
	return t.reader.Scan(from, to, reverse, fn)
}

func (t *tx) Put(keyLen, valueLen int) (key, value []byte) {
	op := t.f.batch.SetDeferred(keyLen, valueLen)
	return op.Key, op.Value
}

func (t *tx) Delete(keyLen int) []byte {
	return t.f.batch.DeleteDeferred(keyLen).Key
}

func (t *tx) DeleteRange(from, to []byte) {
	t.f.e.deleted.Store(true)
	op := t.f.batch.DeleteRangeDeferred(len(from), len(to))
	copy(op.Key, from)
	copy(op.Value, to)
}

// newBatch returns a batch that keeps its buffer after commits of the usual size.
func newBatch(db *pebble.DB) *pebble.Batch {
	return db.NewBatch(pebble.WithInitialSizeBytes(64<<10), pebble.WithMaxRetainedSizeBytes(2*maxBatchBytes))
}
