package plan

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestDraw_isDecidedByTheSeed(t *testing.T) {
	require.Equal(t, Draw(7), Draw(7))
	require.NotEqual(t, Draw(7).Faults, Draw(8).Faults)
}

func TestDraw_coversAllSizesAndPairsOfKindsWithFewKindsInEachPlan(t *testing.T) {
	sizes := map[int]bool{}
	pairs := map[[2]Kind]bool{}
	for seed := range uint64(5000) {
		p := Draw(seed)
		sizes[p.Cluster.Nodes()] = true
		require.LessOrEqual(t, len(p.Faults), MaxFaults)
		require.True(t, slices.IsSortedFunc(p.Faults, func(a, b Fault) int { return int(a.At - b.At) }))
		kinds := map[Kind]bool{}
		for i, f := range p.Faults {
			kinds[f.Kind] = true
			if before := p.Faults[max(i-1, 0)]; i > 0 && f.At < before.At+before.For {
				pairs[[2]Kind{before.Kind, f.Kind}] = true
			}
		}
		require.LessOrEqual(t, len(kinds), 9)
	}
	require.Equal(t, map[int]bool{3: true, 4: true, 5: true, 6: true}, sizes)
	require.Len(t, pairs, len(Kinds)*len(Kinds), "each kind must begin amid each other one")
}
