package keyhome

import (
	"slices"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestHome_neverChanges(t *testing.T) {
	require.Equal(t, []int32{0, 14, 2, 2514}, []int32{Home("alice", 1), Home("alice", 16), Home("bob", 16), Home("bob", 4096)})
}

func TestHome_spreadsKeysEvenly_andMovesThemOnlyToNewPartitions(t *testing.T) {
	var keys [16]int
	for i := range 16_000 {
		before, after := Home(strconv.Itoa(i), 4), Home(strconv.Itoa(i), 16)
		require.True(t, after == before || after >= 4)
		keys[after]++
	}
	for _, n := range keys {
		require.InDelta(t, 1000, n, 120)
	}
}

func TestOthers_areExactlyTheHomesWithinTheRange(t *testing.T) {
	for i := range int32(500) {
		key, p := strconv.Itoa(int(i)), Settled(1, 1+i%7).Resize(2, 1+i%61)
		var homes []int32
		for n := p.Most; n >= p.Fewest; n-- {
			homes = append(homes, Home(key, n))
		}
		require.Equal(t, slices.Compact(homes), slices.Collect(p.Others(-1, key)))
	}
}
