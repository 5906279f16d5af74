package keyhome

import (
	"cmp"
	"iter"

	"github.com/cespare/xxhash/v2"
)

// Of returns what decides the home of a task: its key, or else its unique value. If that is empty, its id does. A key
// and a unique value that are spelled alike travel together, which does no harm.
func Of(key, unique string) string { return cmp.Or(key, unique) }

// Home returns the home of a key among n partitions. Stored queues depend on the result, so it must never change.
func Home(key string, n int32) int32 { return jump(xxhash.Sum64String(key), n) }

// jump is the consistent hash of Lamping and Veach. A hash picks an ascending sequence of partitions, and its home is the
// last one below n. So a key moves only to a partition that is added, or from one that is removed.
func jump(hash uint64, n int32) (home int32) {
	for {
		hash = hash*2862933555777941757 + 1
		next := uint64(home+1) << 31 / (hash>>33 + 1)
		if next >= uint64(max(n, 0)) {
			return home
		}
		home = int32(next)
	}
}

// Placement says where the keys of a queue can be.
type Placement struct {
	// Version grows whenever Partitions changes.
	Version    int64
	Partitions int32
	// Fewest and Most bound the numbers of partitions under which keys may have been started, including the current one.
	// A range takes no more room after any number of changes, and gives a key only about ln(Most/Fewest) former homes.
	Fewest, Most int32
}

// Settled returns the placement of a queue whose keys are all at home.
func Settled(version int64, partitions int32) Placement {
	return Placement{version, partitions, partitions, partitions}
}

// Resize returns the placement that follows p.
func (p Placement) Resize(version int64, partitions int32) Placement {
	return Placement{version, partitions, min(p.Fewest, partitions), max(p.Most, partitions)}
}

// Home returns the one partition that may start a key.
func (p Placement) Home(key string) int32 { return Home(key, p.Partitions) }

// Others yields the partitions other than self that are, or may have been, the home of a key.
func (p Placement) Others(self int32, key string) iter.Seq[int32] {
	return func(yield func(int32) bool) {
		hash := xxhash.Sum64String(key)
		// Partition n is the home until the queue has only n partitions, so the numbers in between can be skipped.
		for n := p.Most; n >= max(p.Fewest, 1); {
			if n = jump(hash, n); n != self && !yield(n) {
				return
			}
		}
	}
}
