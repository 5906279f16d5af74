package rows

import (
	"cmp"
	"encoding/binary"
	"fmt"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/shard/keyspace"
)

// Record is a value whose stored form is a list of its fields. One list serves both directions, which suits rows that
// are not on the path of plain tasks.
type Record interface {
	// Fields returns pointers to the fields, in their order on disk. The list of a stored record never changes, except
	// that it may gain an *Extensions at its end, which has all later fields.
	Fields() []any
}

// Encode returns the stored form of a record.
func Encode(r Record) []byte { return appendRecord(nil, r) }

func appendRecord(b []byte, r Record) []byte {
	fields, extensions := split(r)
	if extensions == nil || *extensions == "" {
		return appendFields(append(b, FormatV1), fields)
	}
	return append(appendFields(append(b, extendedRecord), fields), *extensions...)
}

// split returns the untagged fields of a record, and its extensions if it can have any.
func split(r Record) ([]any, *Extensions) {
	fields := r.Fields()
	if extensions, ok := fields[len(fields)-1].(*Extensions); ok {
		return fields[:len(fields)-1], extensions
	}
	return fields, nil
}

func appendFields(b []byte, fields []any) []byte {
	for _, f := range fields {
		switch f := f.(type) {
		case *bool:
			b = appendFlag(b, *f)
		case *uint8:
			b = append(b, *f)
		case *int32:
			b = binary.AppendVarint(b, int64(*f))
		case *int64:
			b = binary.AppendVarint(b, *f)
		case *uint64:
			b = binary.AppendUvarint(b, *f)
		case *string:
			b = appendString(b, *f)
		case *routing.TaskID:
			b = append(b, f[:]...)
		default:
			// A nested record shares the version of the outer one. Any other type is a bug in Fields, which no data can
			// cause.
			b = appendFields(b, f.(Record).Fields())
		}
	}
	return b
}

// Decode reads the stored form of a record.
func Decode(b []byte, into Record) error {
	r := Reader{Rest: b}
	version := r.Byte()
	fields, extensions := split(into)
	r.fields(fields)
	extended := version == extendedRecord && extensions != nil
	if extended {
		*extensions = r.lastExtensions()
	} else if extensions != nil {
		*extensions = ""
	}
	// These fields have no tags, so leftover bytes are the only sign that the row was written with another list.
	if r.Bad || len(r.Rest) > 0 || version != FormatV1 && !extended {
		return Corrupt(fmt.Sprintf("%T", into))
	}
	return nil
}

func (r *Reader) fields(into []any) {
	for _, f := range into {
		switch f := f.(type) {
		case *bool:
			*f = r.Byte() != 0
		case *uint8:
			*f = r.Byte()
		case *int32:
			*f = int32(r.varint())
		case *int64:
			*f = r.varint()
		case *uint64:
			*f = r.uvarint()
		case *string:
			*f = r.str()
		case *routing.TaskID:
			copy(f[:], r.Bytes(len(f)))
		default:
			r.fields(f.(Record).Fields())
		}
	}
}

// Row is a record whose key follows from its fields.
type Row interface {
	Record
	Key(uid uint64) (keyspace.Space, []byte)
}

// Put returns the change that writes a row.
func Put(uid uint64, r Row) Change {
	space, key := r.Key(uid)
	return Change{space, key, Encode(r)}
}

// Delete returns the change that deletes a row.
func Delete(uid uint64, r Row) Change {
	space, key := r.Key(uid)
	return Change{space, key, nil}
}

// Get completes a row of which the fields of its key are set, and reports whether it exists.
func Get(v View, uid uint64, r Row) (bool, error) {
	value, ok, err := v.Get(r.Key(uid))
	if err != nil || !ok {
		return false, err
	}
	return true, Decode(value, r)
}

// Each calls fn for the rows with keys in [from, to), until it returns false.
func Each[T any, P interface {
	*T
	Row
}](v View, uid uint64, from, to P, fn func(P) bool) error {
	space, begin := from.Key(uid)
	_, end := to.Key(uid)
	var bad error
	err := v.Scan(space, begin, end, false, func(_, value []byte) bool {
		// The value repeats the fields of the key, so keys need no parser. Each row gets its own record, which fn may
		// keep.
		r := P(new(T))
		bad = Decode(value, r)
		return bad == nil && fn(r)
	})
	return cmp.Or(err, bad)
}
