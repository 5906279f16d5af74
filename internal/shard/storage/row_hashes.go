package storage

import "hash/maphash"

// maxRowHashes limits the rows that one call of SendBuckets remembers, at 16 bytes each plus the map's overhead.
const maxRowHashes = 1_500_000

// rowHashes remembers the rowHash of copied rows. A round needs it for each row that has changed since. Reading the old
// rows again can take longer than it took to overwrite them, and then the rounds never get shorter.
//
// Keys are kept as hashes of 64 bits. A collision cannot lose a row: it only makes the sums wrong, which at worst
// cancels the move, and the next move has another seed. The zero value is empty.
type rowHashes struct {
	seed  maphash.Seed
	byKey map[uint64]uint64
}

func (h *rowHashes) put(key []byte, hash uint64) {
	if h.byKey == nil {
		h.seed, h.byKey = maphash.MakeSeed(), map[uint64]uint64{}
	}
	h.byKey[maphash.Bytes(h.seed, key)] = hash
}

func (h *rowHashes) get(key string) (hash uint64, ok bool) {
	if h.byKey != nil {
		hash, ok = h.byKey[maphash.String(h.seed, key)]
	}
	return hash, ok
}
