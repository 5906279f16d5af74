package taskid

import (
	"encoding/binary"
	"encoding/hex"
	"math/bits"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"time"
)

// Length is the length of a UUID as text.
const Length = 36

// lastIDTime is the time part of the newest id of this process: milliseconds
// since 1970 times 4096, plus a fraction of the millisecond.
var lastIDTime atomic.Uint64

// New returns the next id.
func New() string {
	var text [Length]byte
	Put(&text, time.Now().UnixNano())
	return string(text[:])
}

// Put writes the next id at now, in nanoseconds since 1970. It lets many ids share one allocation.
func Put(dst *[Length]byte, now int64) { putID(dst, nextIDTime(&lastIDTime, now), rand.Uint64()) }

// nextIDTime returns the time part of the next id at now, in nanoseconds since
// 1970: later than the last one, by force if need be.
func nextIDTime(last *atomic.Uint64, now int64) uint64 {
	ms, rest := uint64(now)/1e6, uint64(now)%1e6
	t := ms<<12 | rest<<12/1e6
	for {
		newest := last.Load()
		if t <= newest {
			t = newest + 1
		}
		if last.CompareAndSwap(newest, t) {
			return t
		}
	}
}

const hexDigits = "0123456789abcdef"

// putID writes the UUID with the time part t and 62 bits of random.
func putID(dst *[Length]byte, t, random uint64) {
	ms, fraction := t>>12, t&0xfff
	putHex(dst[0:8], ms>>16)
	dst[8] = '-'
	putHex(dst[9:13], ms)
	dst[13] = '-'
	putHex(dst[14:18], 0x7000|fraction)
	dst[18] = '-'
	putHex(dst[19:23], 0x8000|random>>48&0x3fff)
	dst[23] = '-'
	putHex(dst[24:36], random)
}

// putHex fills dst with the lowest digits of v.
func putHex(dst []byte, v uint64) {
	for i := len(dst) - 1; i >= 0; i-- {
		dst[i] = hexDigits[v&0xf]
		v >>= 4
	}
}

// Partition returns the partition, of n, to which servers send a task without a key. A wrong answer only costs a hop.
func Partition(id string, n int) int {
	raw, _ := hex.DecodeString(strings.ReplaceAll(id, "-", ""))
	if len(raw) != 16 {
		return 0
	}
	const golden = 0x9e3779b97f4a7c15
	x := (binary.BigEndian.Uint64(raw) ^ bits.RotateLeft64(binary.BigEndian.Uint64(raw[8:]), 32)) * golden
	partition, _ := bits.Mul64((x^x>>32)*golden, uint64(n))
	return int(partition)
}
