package routing

import "math/bits"

// Placement gives each task id its home: the one partition that may accept it. It does not change and is safe for
// concurrent use.
type Placement struct {
	n    int32
	room Weights // none if ids are spread evenly
}

// NewPlacement spreads ids over n partitions, at least 1: by the room below the cap (limit) if there are RoomWeights,
// and evenly otherwise.
func NewPlacement(n int32, backlogs []int64, limit int64) Placement {
	room, _ := RoomWeights(n, backlogs, limit)
	return Placement{n, room}
}

// Home returns the partition of an id.
func (p Placement) Home(id TaskID) int32 { return p.choose(TaskBits(id)) }

func (p Placement) choose(random uint64) int32 {
	if p.room.sums != nil {
		return p.room.Choose(random)
	}
	return Uniform(p.n, random)
}

// Outline is what has to be remembered of a placement to find its homes again. Many placements share an outline, so a
// queue needs few of them however often its backlogs change.
type Outline struct {
	Partitions int32
	// Reach bounds how many partitions away an id's home is from where an even placement puts it.
	Reach int32
}

// Outline returns the placement's outline. Its reach is 0 only if the placement is even.
func (p Placement) Outline() Outline {
	var reach int32
	// Both placements keep the order of the random bits, so they differ most on either side of an even boundary.
	for even := int32(1); even < p.n; even++ {
		last, _ := bits.Div64(uint64(even-1), 1<<64-1, uint64(p.n))
		reach = max(reach, p.choose(last)-(even-1), even-p.choose(last+1))
	}
	return Outline{p.n, 1<<bits.Len32(uint32(reach)) - 1}
}

// Homes returns the first and the last partition that can be an id's home in a placement with this outline.
func (o Outline) Homes(id TaskID) (first, last int32) {
	even := Uniform(o.Partitions, TaskBits(id))
	return max(even-o.Reach, 0), min(even+o.Reach, o.Partitions-1)
}
