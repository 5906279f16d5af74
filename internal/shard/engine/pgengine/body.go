package pgengine

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/klauspost/compress/s2"

	"github.com/switchyard-dev/switchyard/internal/shard/engine"
)

// A body, of an entry, a checkpoint or a summary:
//
//	format     1 byte, bodyFormat
//	checksum   4 bytes, big endian, CRC-32C of the rest
//	fields     compressed with S2; each has its length before it, as a varint
//
// An entry has two fields for each command: its head (see engine.AppendHead) and its arguments.
const (
	bodyFormat = 1
	bodyHeader = 5
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

var errDamaged = errors.New("stored data is damaged")

func appendField(b, field []byte) []byte {
	return append(binary.AppendUvarint(b, uint64(len(field))), field...)
}

// seal makes a body of fields, in the memory of buf if that is large enough.
func seal(buf, fields []byte) []byte {
	size := bodyHeader + s2.MaxEncodedLen(len(fields))
	buf = slices.Grow(buf[:0], size)[:size]
	//lint:ignore SA1019 S2 is the stored format, which nodes of earlier releases must be able to read.
	packed := s2.Encode(buf[bodyHeader:], fields)
	buf[0] = bodyFormat
	binary.BigEndian.PutUint32(buf[1:], crc32.Checksum(packed, castagnoli))
	return buf[:bodyHeader+len(packed)]
}

// pair is two fields in a row.
type pair struct{ first, second []byte }

// unseal returns the fields of a body, which come in pairs. A body that is nil has none.
func unseal(body []byte) (pairs []pair, err error) {
	switch {
	case body == nil:
		return nil, nil
	case len(body) > 0 && body[0] > bodyFormat:
		return nil, engine.Fatal(fmt.Errorf("stored data has format %d, and this version of Switchyard supports %d; use a newer one", body[0], bodyFormat))
	case len(body) < bodyHeader || binary.BigEndian.Uint32(body[1:]) != crc32.Checksum(body[bodyHeader:], castagnoli):
		return nil, fmt.Errorf("%w: wrong checksum", errDamaged)
	}
	rest, err := s2.Decode(nil, body[bodyHeader:])
	next := func() (field []byte) {
		n, width := binary.Uvarint(rest)
		if width <= 0 || n > uint64(len(rest)-width) {
			err = errors.New("a field is cut short")
			return nil
		}
		field, rest = rest[width:][:n:n], rest[width:][n:]
		return field
	}
	for err == nil && len(rest) > 0 {
		pairs = append(pairs, pair{next(), next()})
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errDamaged, err)
	}
	return pairs, nil
}
