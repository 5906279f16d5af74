package routing

import (
	"math"
	"time"

	"github.com/switchyard-dev/switchyard/internal/shard/membership/ring"
)

// Gradual is a setting that goes from Old to New between two points in time: each key
// changes at a moment of its own, by its hash, and every node whose clock is right sees
// it change then. The zero times make it New at once.
type Gradual[T any] struct {
	Old, New   T
	Start, End time.Time
}

// Fixed is a setting that does not change.
func Fixed[T any](v T) Gradual[T] { return Gradual[T]{Old: v, New: v} }

// steps is the number of hashes.
const steps = float64(math.MaxUint32)

// Value returns what holds for a key at a time.
func (g Gradual[T]) Value(key []byte, now time.Time) T {
	switch {
	case !now.Before(g.End):
		return g.New
	case !now.After(g.Start):
		return g.Old
	}
	share := float64(now.Sub(g.Start)) / float64(g.End.Sub(g.Start))
	if ring.Fingerprint32(key) < uint32(share*steps) {
		return g.New
	}
	return g.Old
}

// BatchSize returns the batch size that holds for a partition at a time. It does not
// allocate for names of usual length.
func BatchSize(g Gradual[int], p Partition, now time.Time) int {
	if g.Old == g.New {
		return g.New
	}
	var room [256]byte
	return g.Value(p.gradualKey(room[:0]), now)
}
