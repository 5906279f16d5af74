package rows

import (
	"encoding/binary"
	"maps"
	"math"
	"slices"
)

// SetCost stores what a task takes of the rates of its queue's limit. It needs feature.Limits.
func (t *Body) SetCost(cost map[string]float64) {
	if _, had := t.Extensions.Get(tagCost); !had && len(cost) == 0 {
		return
	}
	var b []byte
	for _, name := range slices.Sorted(maps.Keys(cost)) {
		b = binary.BigEndian.AppendUint64(appendString(b, name), math.Float64bits(cost[name]))
	}
	t.Extensions = t.Extensions.With(tagCost, b)
}

// Cost returns what SetCost has stored, or nil.
func (t *Body) Cost() map[string]float64 { return t.Extensions.cost() }

// BodyCost reads the cost of a stored body.
func BodyCost(b []byte) map[string]float64 {
	var h Head
	if b[0] != extendedBody || h.read(b) != nil {
		return nil
	}
	return Extensions(h.extensions).cost()
}

func (e Extensions) cost() (cost map[string]float64) {
	value, _ := e.Get(tagCost)
	for r := (Reader{Rest: value}); len(r.Rest) > 0 && !r.Bad; {
		if cost == nil {
			cost = map[string]float64{}
		}
		name := r.str()
		cost[name] = math.Float64frombits(r.U64())
	}
	return cost
}
