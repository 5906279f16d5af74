package rows

import "math"

// Position is the place of a fresh task in the backlog: by priority, then by pass, then by sequence number. A pass is
// a virtual time; internal/matching/partition/fairness_passes.go assigns it.
type Position struct {
	Priority  uint8
	Pass, Seq uint64
}

// Before reports whether a task at p is handed out before one at q. It must agree with the byte order of
// appendBacklogKey.
func (p Position) Before(q Position) bool {
	if p.Priority != q.Priority {
		return p.Priority < q.Priority
	}
	if p.Pass != q.Pass {
		return p.Pass < q.Pass
	}
	return p.Seq < q.Seq
}

// Compare orders positions for package slices.
func (p Position) Compare(q Position) int {
	switch {
	case p.Before(q):
		return -1
	case q.Before(p):
		return 1
	}
	return 0
}

// Position returns the position of task seq, whose body is in the backlog at l.
func (l Location) Position(seq uint64) Position { return Position{l.Priority, l.Pass, seq} }

// EndPosition is behind the positions of all tasks.
var EndPosition = Position{Priority: math.MaxUint8}

// A task advances the virtual time of its fairness key by UnitPass divided by its weight, so a key of weight 2 gets
// two turns for each turn of a key of weight 1.
const (
	UnitPass = 1000
	// MinWeight is the lowest weight that counts; lower ones are raised to it. It keeps an increment within 32 bits.
	MinWeight = 0.001
)

// PassIncrement returns by how much a task of the given weight advances the virtual time of its key. It is at least 1.
func PassIncrement(weight float64) uint64 {
	// Written this way round, the condition also catches NaN. The frontend refuses it, but a row may contain it.
	if !(weight >= MinWeight) {
		weight = MinWeight
	}
	// An increment of 0 would let a key with a huge weight take every turn from then on.
	return max(1, uint64(UnitPass/weight+0.5))
}
