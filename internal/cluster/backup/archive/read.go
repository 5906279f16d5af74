package archive

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"iter"

	"github.com/switchyard-dev/switchyard/internal/shard/record"
)

// part is an entry of the index: the rows from one key up to that of the next part.
type part struct {
	From []byte `json:"from"`
	// Blobs are a list of records, and then lists of changes to it.
	Blobs []Blob `json:"blobs"`
}

// parts returns the parts of a backup, with an error in place of each page of the index that cannot be read.
func (a *Archive) parts(ctx context.Context, key *Key, m *Manifest) iter.Seq2[part, error] {
	return func(yield func(part, error) bool) {
		for _, b := range m.Index {
			data, err := a.load(ctx, key, b)
			var page []part
			if err == nil && json.Unmarshal(data, &page) != nil {
				err = errorOf(ErrDamaged, "%s is not an index", b.path(key))
			}
			if err != nil {
				if !yield(part{}, err) {
					return
				}
				continue
			}
			for _, p := range page {
				if !yield(p, nil) {
					return
				}
			}
		}
	}
}

// rowsOf returns the records of a part.
func (a *Archive) rowsOf(ctx context.Context, key *Key, p part) (_ []byte, err error) {
	if len(p.Blobs) == 0 {
		return nil, errorOf(ErrDamaged, "its index has an empty part")
	}
	lists := make([][]byte, len(p.Blobs))
	for i, b := range p.Blobs {
		if lists[i], err = a.load(ctx, key, b); err != nil {
			return nil, err
		}
	}
	rows, err := record.Apply(lists[0], lists[1:]...)
	if err != nil {
		return nil, errorOf(ErrDamaged, "%v", err)
	}
	return rows, nil
}

// Read calls fn with the records of a backup, a few MiB at a time. It checks everything, but may have called fn before it
// finds damage.
func (a *Archive) Read(ctx context.Context, m *Manifest, fn func(records []byte) error) error {
	return a.read(ctx, a.Key, m, fn)
}

func (a *Archive) read(ctx context.Context, key *Key, m *Manifest, fn func(records []byte) error) error {
	if err := authenticate(m, key); err != nil {
		return err
	}
	a.Progress.Store(0)
	seen := checked{buckets: m.BucketCount}
	for p, err := range a.parts(ctx, key, m) {
		var rows []byte
		if err == nil {
			rows, err = a.rowsOf(ctx, key, p)
		}
		if err == nil {
			err = seen.add(rows)
		}
		if err != nil {
			return damaged(m.ID, a.unlessRemoved(ctx, m, err))
		}
		if err := cmp.Or(ctx.Err(), fn(rows)); err != nil {
			return err
		}
		a.Progress.Add(int64(len(rows)))
	}
	if seen.count != m.Rows {
		return damaged(m.ID, errorOf(ErrDamaged, "it has %d rows instead of %d", seen.count, m.Rows))
	}
	return nil
}

// checked is the records that have been read so far.
type checked struct {
	buckets uint32
	count   int64
	last    []byte
}

func (c *checked) add(rows []byte) error {
	err := record.Each(rows, func(r record.Record) error {
		if r.Deletes() || bytes.Compare(r.Key, c.last) <= 0 || r.Bucket() == 0 || r.Bucket() > c.buckets {
			return record.ErrInvalid
		}
		c.last = append(c.last[:0], r.Key...)
		c.count++
		return nil
	})
	if err != nil {
		return errorOf(ErrDamaged, "%v", err)
	}
	return nil
}

// unlessRemoved returns err, unless what looks like damage is the work of a prune.
func (a *Archive) unlessRemoved(ctx context.Context, m *Manifest, err error) error {
	if errors.Is(err, ErrDamaged) {
		if _, gone := a.Get(ctx, m.ID); errors.Is(gone, ErrNotFound) {
			return errorOf(ErrNotFound, "backup %s was removed while it was being read; use another one", m.ID)
		}
	}
	return err
}

// Verify reads a whole backup.
func (a *Archive) Verify(ctx context.Context, m *Manifest) error {
	return a.Read(ctx, m, func([]byte) error { return nil })
}
