package archive

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"iter"

	"github.com/switchyard-dev/switchyard/internal/shard/record"
)

// part is an entry of the index: the rows from one key up to that of the next part.
type part struct {
	From []byte `json:"from"`
	// Blobs are a list of records, and then lists of changes to it.
	Blobs []Blob `json:"blobs"`
}

// parts returns the parts of a backup, and ends after an error.
func (a *Archive) parts(ctx context.Context, key *Key, m *Manifest) iter.Seq2[part, error] {
	return func(yield func(part, error) bool) {
		for _, b := range m.Index {
			data, err := a.load(ctx, key, b)
			var page []part
			if err == nil && json.Unmarshal(data, &page) != nil {
				err = errorOf(ErrDamaged, "%s is not an index", b.path(key))
			}
			if err != nil {
				yield(part{}, err)
				return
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
	var count int64
	var last []byte
	for p, err := range a.parts(ctx, key, m) {
		var rows []byte
		if err == nil {
			rows, err = a.rowsOf(ctx, key, p)
		}
		if err != nil {
			return damaged(m.ID, err)
		}
		err = record.Each(rows, func(r record.Record) error {
			if r.Deletes() || bytes.Compare(r.Key, last) <= 0 || r.Bucket() == 0 || r.Bucket() > m.BucketCount {
				return record.ErrInvalid
			}
			last = append(last[:0], r.Key...)
			count++
			return nil
		})
		if err != nil {
			return damaged(m.ID, errorOf(ErrDamaged, "%v", err))
		}
		if err := cmp.Or(ctx.Err(), fn(rows)); err != nil {
			return err
		}
		a.Progress.Add(int64(len(rows)))
	}
	if count != m.Rows {
		return damaged(m.ID, errorOf(ErrDamaged, "it has %d rows instead of %d", count, m.Rows))
	}
	return nil
}

// Verify reads a whole backup.
func (a *Archive) Verify(ctx context.Context, m *Manifest) error {
	return a.Read(ctx, m, func([]byte) error { return nil })
}
