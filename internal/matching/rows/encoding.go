package rows

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"unsafe"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/shard/keyspace"
)

// Every value that is more than a number starts with the version of its format. A row is written in the lowest
// version that can express it, so most rows omit the later fields.
const (
	// FormatV1 is the only version of most rows.
	FormatV1 = 1
	// formatV2 extends version 1 of two rows: ids add the pass of a location in the backlog, bodies add priority,
	// fairness key and weight. In the timer index, it marks a task as admitted.
	formatV2 = 2
	// formatV3 is the shortest version of a lease, and adds constraints to version 2 of a body. It puts a Departure in front
	// of another version of an id.
	formatV3 = 3
	// formatV4 adds constraints to a lease.
	formatV4 = 4
	// formatV5 puts the start of a lease whose deadline has moved in front of one of the other versions.
	formatV5 = 5
	// formatV6 puts the heartbeat that a worker has promised in front of any other version of a lease.
	formatV6 = 6

	// These are the last versions of their rows. They have Extensions, and are written only if there are any.
	extendedBody   = 4
	extendedLease  = 7
	extendedRecord = 2
)

// Priorities run from 1, which goes first, to MaxPriority. Arrays that are indexed by priority leave element 0
// unused.
const (
	MaxPriority     = 5
	DefaultPriority = 3
)

// MaxFairKey is the maximum length of a fairness key in bytes. A body stores the length in one byte.
const MaxFairKey = 64

// ErrCorrupt is wrapped by every error about a row or an argument that cannot be decoded.
var ErrCorrupt = errors.New("matching: corrupt row")

// Corrupt returns an error that wraps ErrCorrupt and names the row.
func Corrupt(what string) error { return fmt.Errorf("%w: %s", ErrCorrupt, what) }

func appendString(b []byte, s string) []byte {
	b = binary.AppendUvarint(b, uint64(len(s)))
	return append(b, s...)
}

// Reader decodes a row field by field. The first field that does not fit sets Bad, and from then on every field is
// zero, so a caller checks once, at the end.
type Reader struct {
	Rest []byte // what has not been read
	Bad  bool
}

// Bytes returns the next n bytes, which alias the row.
func (r *Reader) Bytes(n int) []byte {
	// The failure is sticky, so decoders can read all fields and check once at the end.
	if r.Bad || n < 0 || len(r.Rest) < n {
		r.Bad = true
		return nil
	}
	v := r.Rest[:n]
	r.Rest = r.Rest[n:]
	return v
}

// Byte reads one byte.
func (r *Reader) Byte() byte {
	if v := r.Bytes(1); v != nil {
		return v[0]
	}
	return 0
}

// U64 reads a big endian integer, and so do U32 and U16.
func (r *Reader) U64() uint64 {
	if v := r.Bytes(8); v != nil {
		return binary.BigEndian.Uint64(v)
	}
	return 0
}

// U32 is like U64.
func (r *Reader) U32() uint32 {
	if v := r.Bytes(4); v != nil {
		return binary.BigEndian.Uint32(v)
	}
	return 0
}

// U16 is like U64.
func (r *Reader) U16() uint16 {
	if v := r.Bytes(2); v != nil {
		return binary.BigEndian.Uint16(v)
	}
	return 0
}

func (r *Reader) uvarint() uint64 {
	// n is 0 if the row ends within the number, and negative if the number needs more than 64 bits.
	v, n := binary.Uvarint(r.Rest)
	if r.Bad || n <= 0 {
		r.Bad = true
		return 0
	}
	r.Rest = r.Rest[n:]
	return v
}

func (r *Reader) varint() int64 {
	v, n := binary.Varint(r.Rest)
	if r.Bad || n <= 0 {
		r.Bad = true
		return 0
	}
	r.Rest = r.Rest[n:]
	return v
}

func (r *Reader) str() string { return string(r.strBytes()) }

// strBytes is str without the copy.
func (r *Reader) strBytes() []byte {
	n := r.uvarint()
	// This must be checked before the conversion. Where int has 32 bits, a huge length could become one that fits.
	if n > uint64(len(r.Rest)) {
		r.Bad = true
		return nil
	}
	return r.Bytes(int(n))
}

// end returns an error if the row was too short, or if bytes are left over: then it is not what its version promises,
// and the fields may be wrong too.
func (r *Reader) end(what string) error {
	if r.Bad || len(r.Rest) != 0 {
		return Corrupt(what)
	}
	return nil
}

// Extensions are the tagged fields of a body, a lease, a dead task, a message, a meta row or a record. Each is a tag, a length (both varints) and
// a value, in ascending order of the tags. They let a row gain a field without a new version, and cost nothing where they
// are empty. Whoever rewrites a row keeps those that it does not know.
//
// Programs before feature.ExtensibleRows cannot read a row that has any, and a program that does not know a tag would
// ignore its meaning. So a tag is written only from the feature level on that introduced it.
type Extensions string

// Get returns the value of a tag, and whether there is one. The value must not be changed: it is not a copy, because
// every lease of a worker with a version is asked for its timeout.
func (e Extensions) Get(tag Tag) (value []byte, ok bool) {
	for r := (Reader{Rest: unsafe.Slice(unsafe.StringData(string(e)), len(e))}); len(r.Rest) > 0 && !r.Bad; {
		if t, v := r.extension(); t == tag {
			return v[:len(v):len(v)], !r.Bad
		}
	}
	return nil, false
}

// With returns e with the value of a tag replaced, or without the tag if value is nil.
func (e Extensions) With(tag Tag, value []byte) Extensions {
	var before, after []byte
	for r := (Reader{Rest: []byte(e)}); len(r.Rest) > 0 && !r.Bad; {
		if t, v := r.extension(); t < tag {
			before = appendExtension(before, t, v)
		} else if t > tag {
			after = appendExtension(after, t, v)
		}
	}
	if value != nil {
		before = appendExtension(before, tag, value)
	}
	return Extensions(append(before, after...))
}

func appendExtension(b []byte, tag Tag, value []byte) []byte {
	return appendText(binary.AppendUvarint(b, uint64(tag)), value)
}

// extension reads one tagged field. Its value aliases the row.
func (r *Reader) extension() (Tag, []byte) { return Tag(r.uvarint()), r.strBytes() }

// extensions checks that section is a list of tagged fields in their order, and returns a copy.
func (r *Reader) extensions(section []byte) Extensions {
	in := Reader{Rest: section}
	for last := Tag(0); len(in.Rest) > 0 && !r.Bad; {
		tag, _ := in.extension()
		r.Bad, last = in.Bad || tag <= last, tag
	}
	return Extensions(section)
}

// lastExtensions reads extensions that run to the end of the row.
func (r *Reader) lastExtensions() Extensions { return r.extensions(r.Bytes(len(r.Rest))) }

func appendFlag(b []byte, set bool) []byte {
	if set {
		return append(b, 1)
	}
	return append(b, 0)
}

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
