package pebblerows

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

// MaxBatchBytes is the size at which a batch is committed although more commands are waiting.
// Pebble writes much larger batches as tables of their own.
const MaxBatchBytes = 4 << 20

// Tx is most of the engine.Tx of the command that is being applied. Commands that were logged together
// share a Pebble batch until one of them reads from Pebble, because it must see what the earlier ones wrote. A
// command that fails leaves nothing, because the batch is cut back to where the command began.
//
// The effect of a command must follow from the rows and the command alone, or the replicas diverge.
// An error or a panic of the engine itself, such as a table that this member cannot read, is
// something else. The transaction remembers it, and it stops the engine even if the machine ignores
// it.
type Tx struct {
	Reader
	// Batch has what was written and not committed.
	Batch  *pebble.Batch
	commit func() error
	// from and count are the length of the batch and its number of records before the command.
	from      int
	count     uint32
	rewritten rewritten
}

// NewTx returns the transaction of all commands on db. commit must add the position of the last complete command to
// Batch, commit it and reset it.
func NewTx(db *pebble.DB, commit func() error) Tx {
	// The batch keeps its buffer after commits of the usual size.
	batch := db.NewBatch(pebble.WithInitialSizeBytes(64<<10), pebble.WithMaxRetainedSizeBytes(2*MaxBatchBytes))
	return Tx{Reader: Reader{src: db, cursors: cursors{keep: true, applies: true}}, Batch: batch, commit: commit}
}

// SetSource replaces the source of the transaction's reads, so that tests can make them fail.
func (t *Tx) SetSource(src pebble.Reader) {
	t.src = src
	t.rewritten.forget()
}

// Guard calls fn, which uses Pebble. Its error or panic is a fault of this member.
func (t *Tx) Guard(fn func() error) error {
	t.rewritten.forget() // It may change rows without the batch.
	t.begin()
	err := fn()
	t.inside = false
	return t.note(err)
}

// Mark records where the writes of the command begin.
func (t *Tx) Mark() {
	t.from, t.count = t.Batch.Len(), t.Batch.Count()
}

// Fault returns why the engine must stop after the command that the machine has just applied, or
// nil. err is what the machine returned.
func (t *Tx) Fault(err error) error {
	// inside is still set if Pebble panicked and the machine recovered from that.
	failed, inside := t.failed, t.inside
	t.failed, t.inside = nil, false
	switch {
	case failed != nil:
		return failed
	case inside:
		return fmt.Errorf("the rows could not be read: %w", err)
	case err != nil && engine.IsFatal(err):
		return err
	}
	return nil
}

// wrote reports whether the command has written anything yet.
func (t *Tx) wrote() bool { return t.Batch.Count() != t.count }

// Flush commits what earlier commands left in the batch. What this command has written so far
// stays uncommitted.
func (t *Tx) Flush() error {
	if t.count == 0 {
		return nil
	}
	t.begin()
	err := t.settle()
	t.inside = false
	return t.note(err)
}

func (t *Tx) settle() error {
	if !t.wrote() {
		// The position still is that of the command before this one, so it fits what is committed
		// here.
		if err := t.commit(); err != nil {
			return err
		}
		t.Mark()
		return nil
	}
	// Rare: the command wrote before it read. Its records must not be committed yet. The position
	// would not include the command, so after a crash it would be applied a second time, on top of
	// its own writes. They move to the next batch.
	repr := t.Batch.Repr()
	own := append(make([]byte, batchHeader, len(repr)-t.from+batchHeader), repr[t.from:]...)
	binary.LittleEndian.PutUint32(own[8:], t.Batch.Count()-t.count)
	if err := t.cut(); err != nil {
		return err
	}
	if err := t.commit(); err != nil {
		return err
	}
	t.Mark()
	return t.Batch.SetRepr(own)
}

// End must follow each command. If that has failed, its writes are removed from the batch.
func (t *Tx) End(failed bool) error {
	// The next command has to see what this one has written.
	err := errors.Join(t.Release(), t.cursors.close())
	switch {
	case !t.wrote():
	case failed:
		return errors.Join(err, t.cut())
	default:
		t.rewritten.follow(t.Batch.Repr()[max(t.from, batchHeader):])
	}
	return err
}

func (t *Tx) cut() error {
	repr := t.Batch.Repr()[:t.from]
	binary.LittleEndian.PutUint32(repr[8:], t.count)
	return t.Batch.SetRepr(repr)
}

func (t *Tx) Get(key []byte) ([]byte, bool, error) {
	if value, ok := t.rewritten.get(key); ok {
		return value, true, nil
	}
	if err := t.Flush(); err != nil {
		return nil, false, err
	}
	return t.Reader.Get(key)
}

func (t *Tx) Scan(from, to []byte, reverse bool, fn func(key, value []byte) bool) error {
	if err := t.Flush(); err != nil {
		return err
	}
	return t.Reader.Scan(from, to, reverse, fn)
}

func (t *Tx) Put(keyLen, valueLen int) (key, value []byte) {
	op := t.Batch.SetDeferred(keyLen, valueLen)
	return op.Key, op.Value
}

func (t *Tx) Delete(keyLen int) []byte {
	return t.Batch.DeleteDeferred(keyLen).Key
}

func (t *Tx) DeleteRange(from, to []byte) {
	op := t.Batch.DeleteRangeDeferred(len(from), len(to))
	copy(op.Key, from)
	copy(op.Value, to)
}
