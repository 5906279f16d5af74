package raftengine

import (
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/wal"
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

// stableWrites counts how often the file with Raft's term and vote is replaced.
type stableWrites struct {
	wal.FS
	n int
}

func (f *stableWrites) Rename(from, to string) error {
	if filepath.Base(to) == "stable" {
		f.n++
	}
	return f.FS.Rename(from, to)
}

func TestVoteStore_storesAVoteInOneWrite(t *testing.T) {
	dir := t.TempDir()
	disk := &stableWrites{FS: wal.OS}
	file, err := wal.OpenStable(dir, wal.StableOptions{FS: disk})
	require.NoError(t, err)
	votes := voteStore{file, mustOpen(t, Options{Memory: true})}
	require.NoError(t, votes.SetUint64(keyVoteTerm, 7))
	require.NoError(t, votes.Set([]byte("LastVoteCand"), []byte("b")))
	require.Equal(t, 1, disk.n)

	file, err = wal.OpenStable(dir, wal.StableOptions{MustExist: true})
	require.NoError(t, err)
	term, err := file.GetUint64(keyVoteTerm)
	require.NoError(t, err)
	require.EqualValues(t, 7, term)
	candidate, err := file.Get([]byte("LastVoteCand"))
	require.NoError(t, err)
	require.Equal(t, "b", string(candidate))
}
