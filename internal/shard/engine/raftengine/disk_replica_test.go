package raftengine

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestReplica_keepsTheSpaceForARestart(t *testing.T) {
	for _, total := range []uint64{200 << 20, 1 << 40} {
		l := limitsOf(total, 0)
		require.True(t, l.admitsEntries(l.reserve, 0, 1<<20), "a purge may use the reserve")
		require.False(t, l.admitsEntries(l.reserve, l.reserve-l.start, 1), "rows in memory count")
		require.False(t, l.admitsEntries(l.start+1<<20, 0, 1<<20))
		require.True(t, l.admitsEntries(0, 0, 1), "there is nothing left to keep")
	}
}
