package routing

import (
	"encoding/binary"
	"math/bits"
)

// TaskID is a task's UUID.
type TaskID [16]byte

// AppendUUID appends the text form of an id.
func AppendUUID(b []byte, id TaskID) []byte {
	const hex = "0123456789abcdef"
	for i, c := range id {
		if i == 4 || i == 6 || i == 8 || i == 10 {
			b = append(b, '-')
		}
		b = append(b, hex[c>>4], hex[c&15])
	}
	return b
}

func (id TaskID) String() string { return string(AppendUUID(make([]byte, 0, 36), id)) }

// TaskBits are the 64 random bits that choose the partition of a task, made from its id:
// so a repeated add meets the partition that may have the task already, and a task is
// found by its id. Wherever the id's random part is, it is spread over all bits.
func TaskBits(id TaskID) uint64 {
	high, low := binary.BigEndian.Uint64(id[:8]), binary.BigEndian.Uint64(id[8:])
	x := high ^ bits.RotateLeft64(low, 32)
	x *= 0x9e3779b97f4a7c15
	x ^= x >> 32
	x *= 0x9e3779b97f4a7c15
	return x
}
