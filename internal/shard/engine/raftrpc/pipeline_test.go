package raftrpc

import (
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

func TestPipeline_sendsNewsAtOnceAndRepetitionsSeldom(t *testing.T) {
	a := bare(t, "a", "c1", nil)
	b := start(t, "b", "", nil)
	l, err := a.t.AppendEntriesPipeline("b", b.t.LocalAddr())
	require.NoError(t, err)
	defer l.Close()
	send := func(req raft.AppendEntriesRequest) error {
		_, err := l.AppendEntries(&req, new(raft.AppendEntriesResponse))
		return err
	}
	idle := raft.AppendEntriesRequest{Term: 1, PrevLogEntry: 2, PrevLogTerm: 1, LeaderCommitIndex: 1}
	for range 2 * repeatEvery {
		require.NoError(t, send(idle))
	}
	idle.LeaderCommitIndex = 2
	require.NoError(t, send(idle))
	for _, committed := range []uint64{1, 1, 2} {
		require.Equal(t, committed, (<-l.Consumer()).Request().LeaderCommitIndex)
	}

	b.server.Stop()
	<-l.(*pipeline).ended
	require.ErrorIs(t, send(idle), errPipeline, "a repetition must still reveal that the stream has ended")
}
