package pebblerows

import (
	"context"
	"errors"
	"iter"
	"slices"
	"sync"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/sstable/block"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// tableFormat is part of the format of logs, so it must not follow Pebble's newest.
const tableFormat = sstable.TableFormatPebblev7

// tableOptions are for reading and writing tables outside of a store.
var tableOptions = sync.OnceValue(func() *pebble.Options {
	o := &pebble.Options{Logger: NoLog{}}
	SetTableLayout(o)
	o.EnsureDefaults()
	return o
})

// tableBuffer collects a table in memory.
type tableBuffer struct{ data []byte }

var tableBuffers = sync.Pool{New: func() any { return new(tableBuffer) }}

func (b *tableBuffer) Write(p []byte) error {
	b.data = append(b.data, p...)
	return nil
}
func (*tableBuffer) Finish() error { return nil }
func (*tableBuffer) Abort()        {}

// MakeTable implements engine.Engine.MakeTable.
func MakeTable(rows iter.Seq2[[]byte, []byte]) ([]byte, error) {
	buf := tableBuffers.Get().(*tableBuffer)
	defer tableBuffers.Put(buf)
	buf.data = buf.data[:0]
	w := sstable.NewWriter(buf, tableOptions().MakeWriterOptions(0, tableFormat))
	for key, value := range rows {
		if err := w.Set(key, value); err != nil {
			return nil, errors.Join(err, w.Close())
		}
	}
	if err := w.Close(); err != nil {
		return nil, err
	}
	// The log keeps the table long after the buffer has gone back to the pool.
	return append([]byte(nil), buf.data...), nil
}

// PutTable writes the rows of a table like those of any other command.
func (t *Tx) PutTable(table []byte) (err error) {
	r, err := sstable.NewMemReader(table, tableOptions().MakeReaderOptions())
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.Close()) }()
	it, err := r.NewIter(sstable.NoTransforms, nil, nil, sstable.AssertNoBlobHandles)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, it.Close()) }()
	for row := it.First(); row != nil; row = it.Next() {
		value, _, err := row.Value(nil)
		if err != nil {
			return err
		}
		k, v := t.Put(len(row.K.UserKey), len(value))
		copy(k, row.K.UserKey)
		copy(v, value)
	}
	// The iterator also returns nil when it fails, which must not pass for the end of the table.
	return it.Error()
}

// VerifyTable verifies all checksums of a table, bypassing the block cache, and closes f. Unless pace is nil, it is
// called with the size of each block, and its error ends the work. Pebble's own ValidateBlockChecksums skips
// value blocks, and decompresses all others.
func VerifyTable(f vfs.File, pace func(bytes int) error) error {
	readable, err := sstable.NewSimpleReadable(f)
	if err != nil {
		return errors.Join(err, f.Close())
	}
	// NewReader and Layout verify what they read: the footer, the properties and the indexes.
	r, err := sstable.NewReader(context.Background(), readable, tableOptions().MakeReaderOptions())
	if err != nil {
		return errors.Join(err, f.Close())
	}
	defer func() { _ = r.Close() }()
	l, err := r.Layout()
	if err != nil {
		return err
	}
	var blocks []block.Handle
	for _, b := range l.Data {
		blocks = append(blocks, b.Handle)
	}
	for _, b := range l.Filter {
		blocks = append(blocks, b.Handle)
	}
	var buf []byte
	for _, b := range slices.Concat(blocks, l.ValueBlock, []block.Handle{l.RangeDel, l.RangeKey, l.BlobReferenceIndex}) {
		if b.Length == 0 {
			continue
		}
		size := int(b.Length) + block.TrailerLen
		buf = slices.Grow(buf[:0], size)[:size]
		if _, err := f.ReadAt(buf, int64(b.Offset)); err != nil {
			return err
		}
		if err := block.ValidateChecksum(r.BlockReader().ChecksumType(), buf, b); err != nil {
			return err
		}
		if pace != nil {
			if err := pace(size); err != nil {
				return err
			}
		}
	}
	return nil
}
