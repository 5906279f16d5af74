package raftengine

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/shard/engine"
)

func TestQueue_whatArrivesDuringASyncGoesToRaftTogetherAfterIt(t *testing.T) {
	var sent []*raft.Log
	q := newQueue(100, 1<<20, func(p *proposal) raft.ApplyFuture {
		sent = append(sent, &raft.Log{Type: raft.LogCommand, Extensions: p.head})
		return nil
	})
	propose := func() {
		require.NoError(t, q.add(&engine.Command{Function: "f"}, &stamp{now: time.Now}, true, func([]byte, error) {}))
	}
	q.beginSync() // of an entry that is no proposal, and never reaches the fsm
	propose()
	require.Len(t, sent, 1)

	q.beginSync()
	propose()
	propose()
	require.Len(t, sent, 1)
	q.match(sent[:1], nil)
	require.Len(t, sent, 3)
}
