package table

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// Row is the encoded fields of a row, and the hash of its sharding key.
type Row struct {
	Hash   uint32
	Fields [][]byte
}

// Join returns the key that consists of some of the fields.
func (r *Row) Join(parts []int) (key []byte) {
	for _, f := range parts {
		key = append(key, r.Fields[f]...)
	}
	return key
}

func (r *Row) size() (n int) {
	for _, f := range r.Fields {
		n += len(f)
	}
	return n
}

// encode returns the hash, and then each field after its length.
func (r *Row) encode() []byte {
	b := binary.BigEndian.AppendUint32(make([]byte, 0, 4+r.size()+3*len(r.Fields)), r.Hash)
	for _, f := range r.Fields {
		b = append(binary.AppendUvarint(b, uint64(len(f))), f...)
	}
	return b
}

// Table is the rows of one space in one bucket. It lives as long as its Reader.
type Table struct {
	r      Reader
	space  *Space
	prefix string
	builds []build
}

func (t *Table) building(x Index) *build {
	if i := slices.IndexFunc(t.builds, func(b build) bool { return b.Space == t.space.Name && b.Index == x.Name }); i >= 0 {
		return &t.builds[i]
	}
	return nil
}

// key returns the storage's key for a key of an index.
func (t *Table) key(x Index, key []byte) []byte {
	return slices.Concat([]byte(t.prefix), []byte(x.Name), []byte{0}, key)
}

// order returns the fields by which an index sorts.
func (t *Table) order(x Index) []int {
	if x.Unique {
		return x.Parts
	}
	return slices.Concat(x.Parts, t.space.Key)
}

// parts returns the fields of a row's key in an index. No two rows are equal in all of them. As in
// SQL, a row with nil in a unique index collides with no other, so its primary key is added.
func (t *Table) parts(x Index, row *Row) []int {
	x.Unique = x.Unique && !slices.ContainsFunc(x.Parts, func(i int) bool {
		f := t.space.Fields[i]
		return f.nullable() && bytes.Equal(row.Fields[i], f.Zero)
	})
	return t.order(x)
}

// chargedSize leaves out added fields while they are zero, so that no migration makes a row too large.
func (t *Table) chargedSize(row *Row) (n int) {
	for i, f := range t.space.Fields {
		if f.Since <= t.space.Since || !bytes.Equal(row.Fields[i], f.Zero) {
			n += len(row.Fields[i])
		}
	}
	return n
}

// entry returns the storage's key for a row in an index, or nil if there is no row.
func (t *Table) entry(x Index, row *Row) []byte {
	if row == nil {
		return nil
	}
	return t.key(x, row.Join(t.parts(x, row)))
}

// pad adds the fields that are newer than the row.
func (t *Table) pad(row *Row) *Row {
	for _, f := range t.space.Fields[len(row.Fields):] {
		row.Fields = append(row.Fields, f.Zero)
	}
	return row
}

// Get returns the row with a primary key, or nil.
func (t *Table) Get(key []byte) (*Row, error) {
	b, ok, err := t.r.Get(storage.SpaceTables, t.key(Index{}, key))
	if err != nil || !ok {
		return nil, err
	}
	if len(b) < 4 {
		return nil, t.damaged(key)
	}
	row := &Row{Hash: binary.BigEndian.Uint32(b), Fields: make([][]byte, 0, len(t.space.Fields))}
	for b = bytes.Clone(b[4:]); len(b) > 0; {
		size, n := binary.Uvarint(b)
		if n <= 0 || size > uint64(len(b)-n) || len(row.Fields) == len(t.space.Fields) {
			return nil, t.damaged(key)
		}
		row.Fields, b = append(row.Fields, b[n:][:size]), b[n:][size:]
	}
	return t.pad(row), nil
}

func (t *Table) damaged(key []byte) error {
	return fmt.Errorf("row %x of space %s is damaged, or missing although an index has it; run: switchyard shard check", key, t.space.Name)
}

// takenByOther reports whether the entry of a row in a unique index belongs to another row.
func (t *Table) takenByOther(x Index, row *Row) (bool, error) {
	if !x.Unique {
		return false, nil
	}
	owner, ok, err := t.r.Get(storage.SpaceTables, t.entry(x, row))
	return ok && !bytes.Equal(owner, row.Join(t.space.Key)), err
}

// admit reports why a row cannot enter an index.
func (t *Table) admit(x Index, row *Row) error {
	parts := t.parts(x, row)
	if n := len(row.Join(parts)); n > maxKeyBytes {
		return Errorf(ErrInvalid, "space %s: the key %s has %d bytes; the limit is %d", t.space.Name, t.show(row, parts), n, maxKeyBytes)
	}
	taken, err := t.takenByOther(x, row)
	if taken {
		return Errorf(ErrDuplicate, "index %s of space %s already has %s", x.Name, t.space.Name, t.show(row, x.Parts))
	}
	return err
}

// replace replaces a row and its entries. Either row may be nil. All checks come before the first
// write, because a function may handle the error and go on.
func (t *Table) replace(tx *storage.Tx, key []byte, old, row *Row) error {
	if row != nil {
		if n := t.chargedSize(row); n > maxRowBytes {
			return Errorf(ErrInvalid, "a row of space %s has %d bytes; the limit is %d", t.space.Name, n, maxRowBytes)
		}
		if err := t.admit(Index{}, row); err != nil {
			return err
		}
	}
	var deletes, puts [][]byte
	for _, x := range t.space.Indexes {
		was, now := t.entry(x, old), t.entry(x, row)
		if bytes.Equal(was, now) {
			continue // if the entry is still missing, the build will come to it
		}
		if row != nil {
			if err := t.admit(x, row); err != nil {
				return err
			}
			puts = append(puts, now)
		}
		if old != nil {
			// Until a unique index is built, a duplicate of the old row may have the entry.
			if taken, err := t.takenByOther(x, old); err != nil {
				return err
			} else if !taken {
				deletes = append(deletes, was)
			}
		}
	}
	for _, entry := range deletes {
		must(tx.Delete(storage.SpaceTables, entry))
	}
	for _, entry := range puts {
		must(tx.Put(storage.SpaceTables, row.Hash, entry, key))
	}
	if row == nil {
		must(tx.Delete(storage.SpaceTables, t.key(Index{}, key)))
	} else {
		must(tx.Put(storage.SpaceTables, row.Hash, t.key(Index{}, key), row.encode()))
	}
	return nil
}

// must fails the whole command, which the storage does for a panic. A function could ignore an
// error, and so commit a row without its entries.
func must(err error) {
	if err != nil {
		panic(err)
	}
}
