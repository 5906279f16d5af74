package lengthrules

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCuts_takeTheOldestOfAllPartitionsAsFarAsTheyAreKnown(t *testing.T) {
	stocks := []Stock{{3, []int64{1, 4, 9}}, {}, {5, []int64{2, 4}}}
	require.Empty(t, Cuts(stocks, 8))
	require.Equal(t, map[int32]Cut{0: {1, 4}, 2: {4, 2}}, Cuts(stocks, 5))
	require.Equal(t, map[int32]Cut{0: {1, 4}, 2: {3, 4}}, Cuts(stocks, 1))
}

func TestWithheld_leavesEveryPartitionSomeOfTheRoom(t *testing.T) {
	for room, want := range map[int64]int64{-1: 0, 0: 0, 1: 0, 4: 3, 5: 3, 100: 75} {
		require.Equal(t, want, Withheld(room, 4))
		require.Zero(t, Withheld(room, 1))
	}
}
