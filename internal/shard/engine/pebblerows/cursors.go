package pebblerows

import (
	"bytes"
	"errors"
	"runtime"

	"github.com/cockroachdb/pebble/v2"
)

// cursors are the iterators that a reader keeps from one read to the next. Most of the cost of a short read goes into
// opening tables and finding a block, and an iterator that is already near the row saves both.
type cursors struct {
	// keep is not set in a reader that lives long, where an iterator would hold on to memtables.
	keep bool
	// applies is set in a transaction, which closes its iterators after each command.
	applies bool
	// There are two, because a scan's function may get rows.
	scans, points *pebble.Iterator
	reads         int
}

// fewReads is the number of reads up to which a view gets rows without an iterator, which only pays off for many.
const fewReads = 8

// yieldEvery is after how many reads a view lets other goroutines run. There can be many views, but only one goroutine applies
// the log. With equal turns it would get a small share of a busy machine, and every write would wait for it.
const yieldEvery = 16

func (c *cursors) countRead() {
	c.reads++
	if c.keep && !c.applies && c.reads%yieldEvery == 0 {
		runtime.Gosched()
	}
}

// takesGet counts a read of one row, and reports whether it should go through get.
func (c *cursors) takesGet() bool {
	c.countRead()
	return c.keep && c.reads > fewReads
}

func (c *cursors) get(src pebble.Reader, key []byte) (value []byte, ok bool, err error) {
	if c.points == nil {
		if c.points, err = src.NewIter(nil); err != nil {
			return nil, false, err
		}
	}
	// The prefix is the whole key. So this uses the bloom filters above the last level, and never walks over the
	// tombstones of other rows.
	if !c.points.SeekPrefixGE(key) {
		return nil, false, c.points.Error()
	}
	value, err = c.points.ValueAndErr()
	return value, err == nil, err
}

// beginScan returns an iterator with these bounds, which must be passed to endScan.
func (c *cursors) beginScan(src pebble.Reader, from, to []byte) (*pebble.Iterator, error) {
	c.countRead()
	it := c.scans
	if it == nil || !isRange(from, to) {
		return src.NewIter(&pebble.IterOptions{LowerBound: from, UpperBound: to})
	}
	c.scans = nil
	it.SetBounds(from, to)
	return it, nil
}

func (c *cursors) endScan(it *pebble.Iterator, from, to []byte) error {
	if !c.keep || c.scans != nil || !isRange(from, to) {
		return it.Close()
	}
	c.scans = it
	return nil
}

// isRange reports whether bounds are in order. Pebble compares new bounds with the old ones to tell in which direction
// to look, and others would mislead it.
func isRange(from, to []byte) bool { return bytes.Compare(from, to) < 0 }

func (c *cursors) close() (err error) {
	for _, it := range [...]*pebble.Iterator{c.scans, c.points} {
		if it != nil {
			err = errors.Join(err, it.Close())
		}
	}
	*c = cursors{keep: c.applies, applies: c.applies}
	return err
}
