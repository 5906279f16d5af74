package unique

import (
	"math/bits"

	"github.com/cespare/xxhash/v2"

	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// With these, a full filter takes two bytes for each value, and mistakes about one new value in 250 for a known one.
const valuesPerWord, bitsPerValue = 4, 6

// Filter is a Bloom filter of unique values. All bits of a value are in one word, so a lookup costs one cache miss.
type Filter struct {
	words  []uint64
	values int
}

// NewFilter returns an empty filter. Beyond its capacity it is still right, but rules out fewer values.
func NewFilter(capacity int) *Filter {
	return &Filter{words: make([]uint64, 1+capacity/valuesPerWord)}
}

// Hash returns what stands for a value in a filter.
func Hash(name rows.UniqueName) uint64 {
	return xxhash.Sum64String(name.Value) ^ bits.RotateLeft64(xxhash.Sum64String(name.Key), 1)
}

func (f *Filter) locate(hash uint64) (word *uint64, mask uint64) {
	for i := range bitsPerValue {
		mask |= 1 << (hash >> (6 * i) % 64)
	}
	index, _ := bits.Mul64(hash, uint64(len(f.words)))
	return &f.words[index], mask
}

// Add adds a value, unless f is nil.
func (f *Filter) Add(hash uint64) {
	if f.MayHave(hash) {
		return
	}
	word, mask := f.locate(hash)
	*word |= mask
	f.values++
}

// MayHave is false only for values that were never added. A nil filter may have any value.
func (f *Filter) MayHave(hash uint64) bool {
	if f == nil {
		return true
	}
	word, mask := f.locate(hash)
	return *word&mask == mask
}

// Full reports whether the filter has exceeded its capacity.
func (f *Filter) Full() bool { return f.values > valuesPerWord*len(f.words) }

// Bytes returns the memory of the filter, which may be nil.
func (f *Filter) Bytes() int {
	if f == nil {
		return 0
	}
	return 8 * len(f.words)
}
