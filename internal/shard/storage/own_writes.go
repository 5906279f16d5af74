package storage

import (
	"bytes"
	"slices"

	"github.com/google/btree"

	"github.com/switchyard-dev/switchyard/internal/shard/engine"
)

// SeeOwnWrites makes Get and Scan include what the function writes from now on, at the cost of a
// copy of each row. A Scan does not see what is written while it runs.
func (t *Tx) SeeOwnWrites() {
	if _, ok := t.r.(*ownWrites); !ok {
		t.r = &ownWrites{before: t.r, rows: btree.NewG(16, func(a, b ownRow) bool { return bytes.Compare(a.key, b.key) < 0 })}
	}
}

// ownWrites lays the writes of one command over the rows from before it. Keys and values are
// those of the engine, in the caller's bucket.
type ownWrites struct {
	before engine.Reader
	rows   *btree.BTreeG[ownRow]
	// cleared hides rows of before only. What is in rows is newer.
	cleared deletedRanges
}

// ownRow is a written row. Its value is nil if it was deleted.
type ownRow struct{ key, value []byte }

// deletedRanges are pairs of a first key and an excluded last one.
type deletedRanges [][2][]byte

func (d deletedRanges) contain(key []byte) bool {
	// While a bucket is split, a scan also finds keys of the other half, so buckets are not compared.
	key = key[prefixLen-1:]
	return slices.ContainsFunc(d, func(r [2][]byte) bool {
		from, to := within(r[0], r[1])
		return bytes.Compare(from, key) <= 0 && (to == nil || bytes.Compare(key, to) < 0)
	})
}

// noteOwn remembers a written row, or a deleted one if value is nil.
func (t *Tx) noteOwn(space Space, key, value []byte) {
	if o, ok := t.r.(*ownWrites); ok {
		o.rows.ReplaceOrInsert(ownRow{appendKey(nil, t.bucket, space, key), bytes.Clone(value)})
	}
}

// noteOwnRange remembers a deleted range.
func (t *Tx) noteOwnRange(from, to []byte) {
	o, ok := t.r.(*ownWrites)
	if !ok {
		return
	}
	// The bounds are scratch buffers of the transaction, which its next call overwrites.
	o.cleared = append(o.cleared, [2][]byte{bytes.Clone(from), bytes.Clone(to)})
	// A tree must not change while it is walked, so the walk is over a clone.
	o.rows.Clone().AscendRange(ownRow{key: from}, ownRow{key: to}, func(r ownRow) bool {
		o.rows.Delete(r)
		return true
	})
}

func (o *ownWrites) Get(key []byte) ([]byte, bool, error) {
	// Written rows come first, because a key may have been written again after its range was deleted.
	if r, ok := o.rows.Get(ownRow{key: key}); ok {
		return r.value, r.value != nil, nil
	}
	if o.cleared.contain(key) {
		return nil, false, nil
	}
	return o.before.Get(key)
}

func (o *ownWrites) Scan(from, to []byte, reverse bool, fn func(key, value []byte) bool) error {
	// fn may write, and a scan that met those rows might never end. The clone is cheap, because it shares its nodes
	// until one of the trees changes.
	rows, cleared := o.rows.Clone(), o.cleared
	walk, start, direction := rows.AscendGreaterOrEqual, from, 1
	if reverse {
		walk, start, direction = rows.DescendLessOrEqual, to, -1
	}
	var own ownRow // the next written row of the range; it has no key if there is none
	// The tree has no cursor that could pause between two stored rows, so each step searches from the last key.
	seek := func(key []byte, skip bool) {
		own = ownRow{}
		walk(ownRow{key: key}, func(r ownRow) bool {
			if skip && bytes.Equal(r.key, key) {
				return true
			}
			if bytes.Compare(from, r.key) <= 0 && bytes.Compare(r.key, to) < 0 {
				own = r
			}
			return false
		})
	}
	// A reverse scan starts at the upper bound, which is not part of the range.
	seek(start, reverse)
	more := true
	passOwn := func() {
		more = own.value == nil || fn(own.key, own.value)
		seek(own.key, true)
	}
	err := o.before.Scan(from, to, reverse, func(key, value []byte) bool {
		for own.key != nil {
			// The bucket is left out of the comparison, because during a split the key may be in the other half.
			order := direction * bytes.Compare(own.key[prefixLen-1:], key[prefixLen-1:])
			if order > 0 {
				break
			}
			// With equal keys, the write or deletion hides the stored row.
			if passOwn(); order == 0 || !more {
				return more
			}
		}
		more = cleared.contain(key) || fn(key, value)
		return more
	})
	for err == nil && more && own.key != nil {
		passOwn()
	}
	return err
}
