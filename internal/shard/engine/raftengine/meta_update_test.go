package raftengine

import (
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftrpc"
)

func TestAdopt_ofAKnownGroupDoesNotWaitForAWriteOfMeta(t *testing.T) {
	e := &Engine{}
	e.meta.Store(&meta{ClusterID: "cluster", Group: "group", Started: true, Several: true})
	e.metaMu.Lock()
	defer e.metaMu.Unlock()
	require.NoError(t, e.Adopt("cluster", "group"))
}

func TestReplay_ofTheChangesThatHaveLedToThePresentMembersWritesNothing(t *testing.T) {
	a := raft.Server{ID: "a", Address: "a:1"}
	b := raft.Server{ID: "b", Address: "b:1"}
	// It has no file system, so a write would panic.
	e := &Engine{opts: Options{Transport: &raftrpc.Transport{}}}
	want := meta{MemberID: "c", Several: true, Others: othersOf([]raft.Server{a, b}, "c")}
	e.meta.Store(new(want))
	entry := func(index uint64, members ...raft.Server) *raft.Log {
		return &raft.Log{Index: index, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(raft.Configuration{Servers: members})}
	}
	(&fsm{e: e}).noteMembers([]*raft.Log{entry(1, a), entry(2, a, b)})
	require.Equal(t, want, *e.meta.Load())
}
