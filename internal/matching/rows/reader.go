package rows

import "encoding/binary"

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
