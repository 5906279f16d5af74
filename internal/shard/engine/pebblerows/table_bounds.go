package pebblerows

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
)

// Most spaces of a bucket grow only at their end, so their tables need not be merged. But a table that has rows from both sides of a
// space overlaps all of it, and its compaction rewrites it. So in a large bucket, each space has tables of its own.

const (
	// A key begins with its bucket and its space; see package record.
	bucketBytes = 4
	prefixBytes = bucketBytes + 1
	// largeBucket is the size from which a bucket is large. At most maxLargeBuckets are, because each adds a dozen tables to a flush.
	largeBucket     = 4 << 20
	maxLargeBuckets = 8
	// Small tables that overlap nothing are never merged. So no bucket is large while there are more tables than spareTables, and one
	// for each bytesPerTable.
	spareTables   = 256
	bytesPerTable = 2 << 20
)

// prefixOf returns the bucket and the space of a key as one number.
func prefixOf(key []byte) uint64 {
	var b [8]byte
	copy(b[len(b)-prefixBytes:], key)
	return binary.BigEndian.Uint64(b[:])
}

func bucketOf(key []byte) uint64 { return prefixOf(key) >> 8 }

func firstKey(prefix uint64) []byte {
	return binary.BigEndian.AppendUint64(nil, prefix)[8-prefixBytes:]
}

// largeBuckets returns them in ascending order. It counts only the tables that lie within one bucket, and not those of level 0.
// Bounds above such a table would give the tombstones of a drain tables of their own, for which Pebble rewrites the whole level.
func largeBuckets(levels [][]pebble.SSTableInfo) []uint64 {
	var tables, total uint64
	sizes := map[uint64]uint64{}
	for number, level := range levels {
		for _, t := range level {
			tables++
			total += t.Size
			if bucket := bucketOf(t.Smallest.UserKey); number > 0 && bucket == bucketOf(t.Largest.UserKey) {
				sizes[bucket] += t.Size
			}
		}
	}
	if tables > spareTables+total/bytesPerTable {
		return nil
	}
	maps.DeleteFunc(sizes, func(_, size uint64) bool { return size < largeBucket })
	large := slices.SortedFunc(maps.Keys(sizes), func(a, b uint64) int {
		return cmp.Or(cmp.Compare(sizes[b], sizes[a]), cmp.Compare(a, b))
	})
	large = large[:min(len(large), maxLargeBuckets)]
	slices.Sort(large)
	return large
}

// tableEnd returns the key before which a table that begins at start must end, or nil if there is none.
func tableEnd(large []uint64, start []byte) []byte {
	i, within := slices.BinarySearch(large, bucketOf(start))
	switch {
	case within:
		return firstKey(prefixOf(start) + 1)
	case i < len(large):
		return firstKey(large[i] << 8)
	}
	return nil
}

// tableBounds tells Pebble where to end its tables.
type tableBounds struct {
	db atomic.Pointer[pebble.DB] // nil while it opens
	// current is false after a flush or a compaction. The listener cannot look at the tables itself, because it runs under Pebble's lock.
	current atomic.Bool

	mu    sync.Mutex
	large []uint64
}

// attach changes o.
func (b *tableBounds) attach(o *pebble.Options) {
	o.Experimental.SpanPolicyFunc = b.policy
	o.AddEventListener(pebble.EventListener{
		FlushEnd:      func(pebble.FlushInfo) { b.current.Store(false) },
		CompactionEnd: func(pebble.CompactionInfo) { b.current.Store(false) },
	})
}

func (b *tableBounds) policy(start []byte) (_ pebble.SpanPolicy, end []byte, _ error) {
	if bytes.HasPrefix(start, fillerPrefix) {
		return pebble.SpanPolicy{}, append(bytes.Clone(start), 0), nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if db := b.db.Load(); db != nil && !b.current.Swap(true) {
		levels, _ := db.SSTables() // Without them, tables are only merged more often.
		b.large = largeBuckets(levels)
	}
	return pebble.SpanPolicy{}, tableEnd(b.large, start), nil
}
