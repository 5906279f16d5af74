package rows

import "encoding/binary"

// Head is what a search compares of a body. Its slices alias the body, so reading it allocates nothing.
type Head struct {
	ExpiresAt          int64 // as in Body
	Kind, Key, FairKey []byte
	headers            []byte // names and values in turn, each with its length
	extensions         []byte
	size               int // of the body without its payload
}

// read replaces h by the head of a stored body. It skips the fields in the order of Body.Append.
func (h *Head) read(b []byte) error {
	if _, err := BodyID(b); err != nil {
		return err
	}
	*h = Head{ExpiresAt: BodyExpiresAt(b)}
	version, flags := b[0], b[1]
	r := Reader{Rest: b}
	r.Bytes(shareAt(b))
	if version >= formatV2 {
		r.Bytes(1 + 4) // priority and weight
		h.FairKey = r.Bytes(int(r.Byte()))
	}
	var tied bool
	if h.extensions, tied = r.beforeTies(version); tied {
		h.Key = skipTies(&r)
	}
	if flags&BodyMaxAttempts != 0 {
		r.uvarint()
	}
	if flags&BodyLeaseTime != 0 {
		r.uvarint()
	}
	if flags&BodyRetry != 0 {
		r.uvarint()
		r.uvarint()
		r.Bytes(2 * 8)
	}
	h.Kind = r.strBytes()
	if flags&bodyHeaders != 0 {
		n := r.uvarint()
		all := r.Rest
		// A damaged count ends the loop as soon as the row is used up.
		for ; n > 0 && !r.Bad; n-- {
			r.strBytes()
			r.strBytes()
		}
		h.headers = all[:len(all)-len(r.Rest)]
	}
	if r.Bad {
		return Corrupt("task body")
	}
	h.size = len(b) - len(r.Rest)
	return nil
}

// Header returns the value of a header, and whether the task has it.
func (h *Head) Header(name string) (value []byte, ok bool) {
	for r := (Reader{Rest: h.headers}); len(r.Rest) > 0 && !r.Bad; {
		if key, value := r.strBytes(), r.strBytes(); string(key) == name {
			return value, true
		}
	}
	return nil, false
}

func appendText(b, text []byte) []byte {
	return append(binary.AppendUvarint(b, uint64(len(text))), text...)
}
