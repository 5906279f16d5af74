package engine

import (
	"slices"
	"time"
)

// Failovers records when a member became master without being asked to by the one before.
type Failovers struct {
	// Count is their number since the engine was opened.
	Count int
	// Last has the times of the last few, oldest first. It must not be changed.
	Last []time.Time
}

// With returns the record with one more.
func (f Failovers) With(now time.Time) Failovers {
	const kept = 8
	return Failovers{f.Count + 1, append(slices.Clone(f.Last[max(len(f.Last)-kept+1, 0):]), now)}
}
