package raftrpc

import (
	"slices"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

func TestSpareness_pausesOnlyWhileTheOthersCommitWithoutTheReplica(t *testing.T) {
	var s spareness
	pauses := func(entries int, committed uint64) bool {
		return s.pausesAfter(&raft.AppendEntriesRequest{Entries: slices.Repeat([]*raft.Log{{Index: 10}}, entries), LeaderCommitIndex: committed}, 100)
	}
	require.False(t, pauses(1, 9), "its answers come in time")
	s.late.Store(true)
	require.False(t, pauses(0, 9), "the master is idle")
	require.False(t, pauses(spareEntries, 500), "it is catching up")
	require.True(t, pauses(1, 9))
	require.False(t, pauses(1, 9), "nothing was committed during the pause")
	for range sparePauses {
		require.True(t, pauses(5, 12))
	}
	require.False(t, pauses(5, 12), "it competes again")
	require.False(t, pauses(1, 9), "the pause has made that answer late")
}

func TestPause_goesOnOnlyWhileTheOthersKeepUpAndLittleHasGathered(t *testing.T) {
	require.True(t, prolongsPause(10, 12, 14))
	require.True(t, prolongsPause(10, 10, 10), "nothing waits")
	require.False(t, prolongsPause(10, 12, 11), "an entry has waited for a whole step")
	require.False(t, prolongsPause(10, 12, 10+spareEntries))
}

func TestLogEnd_wakesAnIdleReplicationAndMissesNoEntry(t *testing.T) {
	var transport Transport
	transport.Stored(7)
	_, ok := transport.logEnd.watch(6)
	require.False(t, ok, "Raft has not seen the last entry yet")
	changed, ok := transport.logEnd.watch(7)
	require.True(t, ok)
	select {
	case <-changed:
		t.Fatal("woken without an entry")
	default:
	}
	transport.Stored(8)
	<-changed
}
