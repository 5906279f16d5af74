package keyspace

import (
	"hash/crc32"
	"unsafe"
)

// castagnoli selects the CRC instruction of the processor where there is one.
var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Hash is CRC-32C without the final inversion.
func Hash(b []byte) uint32 { return ^crc32.Checksum(b, castagnoli) }

// HashShort is Hash for a few bytes on the caller's stack, which package crc32 would move to the heap.
func HashShort(b []byte) uint32 {
	crc := ^uint32(0)
	for _, c := range b {
		crc = castagnoli[byte(crc)^c] ^ crc>>8
	}
	return crc
}

// HashString is Hash of a string. It does not allocate.
func HashString(s string) uint32 { return Hash(unsafe.Slice(unsafe.StringData(s), len(s))) }
