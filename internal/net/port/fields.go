package port

// From RFC 7541.
const (
	firstDynamicIndex = 62
	maxDynamicEntries = 4096 / 32
)

// The integers of a header field, in their order.
const (
	fieldIndex = iota
	nameLength
	valueLength
)

// fieldSize has the encoded lengths of a header field. Those in the static table are short, and count as 0.
type fieldSize struct{ name, value uint16 }

// fields measures HPACK header fields without decoding them, which would allocate. gRPC cannot be asked, because it also reserves
// memory for fields that it does not show. Invalid input gives arbitrary results, but gRPC closes the connection for it.
type fields struct {
	count, bytes int // of the current block

	next          int  // which integer is read
	first         byte // of the current field
	continued     bool // The integer has more bytes.
	number, shift int
	skip          int // bytes left of a string
	current       fieldSize
	table         [maxDynamicEntries]fieldSize // a ring
	inserted      uint
}

// scan follows the next part of a block.
func (f *fields) scan(p []byte) {
	for len(p) > f.skip {
		b := p[f.skip]
		p, f.skip = p[f.skip+1:], 0
		if f.continued {
			// No valid number is larger, and the limits prevent an overflow.
			f.number = min(f.number+int(b&0x7f)<<f.shift, 1<<16-1)
			f.shift, f.continued = min(f.shift+7, 21), b&0x80 != 0
		} else {
			mask := byte(0x7f)
			if f.next == fieldIndex {
				for f.first = b; mask > 0x0f && b <= mask; {
					mask >>= 1
				}
			}
			f.number, f.shift, f.continued = int(b&mask), 0, b&mask == mask
		}
		if !f.continued {
			f.take(f.number)
		}
	}
	f.skip -= len(p)
}

// take handles a complete integer.
func (f *fields) take(n int) {
	switch {
	case f.next == nameLength:
		f.current.name, f.skip, f.next = uint16(n), n, valueLength
	case f.next == valueLength:
		f.current.value, f.skip, f.next = uint16(n), n, fieldIndex
		f.add(f.current)
		if f.first&0x40 != 0 {
			f.inserted++
			f.table[f.inserted%maxDynamicEntries] = f.current
		}
	case f.first&0x80 != 0:
		f.add(f.at(n))
	case f.first&0xe0 == 0x20: // A new size of the table does not change the indexes.
	case n == 0:
		f.next = nameLength
	default:
		f.current, f.next = f.at(n), valueLength
	}
}

func (f *fields) at(index int) fieldSize {
	if index < firstDynamicIndex {
		return fieldSize{}
	}
	return f.table[(f.inserted-uint(index-firstDynamicIndex))%maxDynamicEntries]
}

func (f *fields) add(s fieldSize) {
	f.count++
	f.bytes += int(s.name) + int(s.value)
}
