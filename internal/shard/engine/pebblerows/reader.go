package pebblerows

import (
	"cmp"
	"errors"
	"io"

	"github.com/cockroachdb/pebble/v2"

	"github.com/switchyard-dev/switchyard/internal/shard/engine"
)

// Reader reads rows from Pebble. It is for one goroutine. src is the database or a snapshot of it.
type Reader struct {
	src     pebble.Reader
	closer  io.Closer // of the value that was returned last
	cursors cursors

	// failed is the first read error since it was last reset, even if the caller ignored it. A row
	// that does not exist is not an error, so every error is a fault of this member.
	failed error
	// inside is set while Pebble is running. If Pebble panics, it stays set.
	inside bool
}

// NewReader returns a reader of src. With brief set, src must not change, and the reader holds on to memory and files
// between reads to make the next one faster.
func NewReader(src pebble.Reader, brief bool) *Reader {
	return &Reader{src: src, cursors: cursors{keep: brief}}
}

// Close releases what the reader holds. It returns the first error of any read, even if the caller has ignored that.
func (r *Reader) Close() error {
	_, _ = r.note(r.Release()), r.note(r.cursors.close())
	return r.failed
}

// note records the first error.
func (r *Reader) note(err error) error {
	if err != nil && r.failed == nil {
		r.failed = err
	}
	return err
}

// begin must be called before each call of Pebble.
func (r *Reader) begin() {
	if r.inside {
		r.note(errPanicked)
	}
	r.inside = true
}

// errPanicked is recorded when the caller has recovered from a panic of Pebble and continues.
var errPanicked = errors.New("panic while reading rows")

func (r *Reader) Get(key []byte) ([]byte, bool, error) {
	r.begin()
	v, ok, err := r.get(key)
	r.inside = false
	return v, ok, r.note(err)
}

func (r *Reader) get(key []byte) ([]byte, bool, error) {
	// Pebble keeps a block in memory for as long as a value in it is in use, so there is never more
	// than one.
	if err := r.Release(); err != nil {
		return nil, false, err
	}
	if r.cursors.takesGet() {
		return r.cursors.get(r.src, key)
	}
	v, closer, err := r.src.Get(key)
	if err != nil {
		if errors.Is(err, pebble.ErrNotFound) {
			return nil, false, nil
		}
		return nil, false, err
	}
	r.closer = closer
	return v, true, nil
}

func (r *Reader) Scan(from, to []byte, reverse bool, fn func(key, value []byte) bool) error {
	r.begin()
	err := r.scan(from, to, reverse, fn)
	r.inside = false
	return r.note(err)
}

func (r *Reader) scan(from, to []byte, reverse bool, fn func(key, value []byte) bool) (err error) {
	if err := r.Release(); err != nil {
		return err
	}
	// The bounds let Pebble skip tables and tombstones outside the range, in both directions.
	it, err := r.cursors.beginScan(r.src, from, to)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.cursors.endScan(it, from, to)) }()
	move, ok := it.Next, false
	if reverse {
		move, ok = it.Prev, it.Last()
	} else {
		ok = it.First()
	}
	for ; ok; ok = move() {
		v, err := it.ValueAndErr()
		if err != nil {
			return err
		}
		// A panic of the caller's function is the function's own and must not count as one of
		// Pebble.
		r.inside = false
		more := fn(it.Key(), v)
		r.inside = true
		if !more {
			break
		}
	}
	return it.Error()
}

// ResetMachine tells the machine about its rows. The last value that it has read must be released, or
// Pebble panics when the rows are closed.
func ResetMachine(m engine.Machine, rows pebble.Reader) error {
	r := &Reader{src: rows}
	return cmp.Or(m.Reset(r), r.Release())
}

// Release returns the last value to Pebble.
func (r *Reader) Release() error {
	if r.closer == nil {
		return nil
	}
	c := r.closer
	r.closer = nil
	return c.Close()
}
