package rows

import "encoding/binary"

// Extensions are the tagged fields of a body, a lease, a meta row or a record. Each is a tag, a length (both varints) and
// a value, in ascending order of the tags. They let a row gain a field without a new version, and cost nothing where they
// are empty. Whoever rewrites a row keeps those that it does not know.
//
// Programs before feature.ExtensibleRows cannot read a row that has any, and a program that does not know a tag would
// ignore its meaning. So a tag is written only from the feature level on that introduced it.
type Extensions string

// Tag names an extension. Each kind of row numbers its own from 1, and a number is never used again.
type Tag uint64

// Get returns the value of a tag, and whether there is one.
func (e Extensions) Get(tag Tag) (value []byte, ok bool) {
	for r := (Reader{Rest: []byte(e)}); len(r.Rest) > 0 && !r.Bad; {
		if t, v := r.extension(); t == tag {
			return v, !r.Bad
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
