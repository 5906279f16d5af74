package raftengine

import (
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/shard"
)

func TestAwait_endsForRequestsThatRaftAcceptedAsItStopped(t *testing.T) {
	for name, request := range map[string]func(*raft.Raft) raft.Future{
		"transfer": func(r *raft.Raft) raft.Future { return r.LeadershipTransferToServer("other", "other:1") },
		"barrier":  func(r *raft.Raft) raft.Future { return r.Barrier(0) },
	} {
		t.Run(name, func(t *testing.T) {
			e := mustOpen(t, Options{Memory: true})
			mustClose(t, e)
			// Raft chooses at random between refusing a request and putting it into a channel that nobody reads.
			for range 64 {
				wantCode(t, e.await(testContext(t), request(e.raft)), shard.StoreClosed)
			}
		})
	}
}

func TestEndAtStop_keepsTheAnswerOfARunningRaft(t *testing.T) {
	e := mustOpen(t, Options{Memory: true})
	require.NoError(t, e.endAtStop(e.raft.Barrier(0)).Error())
}
