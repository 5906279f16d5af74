package raftengine

import (
	"bytes"
	"time"

	"github.com/hashicorp/raft"
)

// voteStore times the writes of Raft's term and vote, which are most of an election on a slow disk.
type voteStore struct {
	raft.StableStore
	e *Engine
}

func (s voteStore) Set(key, value []byte) error {
	return s.timed(func() error { return s.StableStore.Set(key, value) })
}

func (s voteStore) SetUint64(key []byte, v uint64) error {
	if r := s.e.raftUp.Load(); r != nil && bytes.Equal(key, keyTerm) {
		// A candidate that hears from a master stores its term again, and would answer no heartbeat meanwhile.
		if v == r.CurrentTerm() {
			return nil
		}
		if r.State() == raft.Candidate {
			s.e.voting.candidacy.stand(v, time.Now())
		}
	}
	return s.timed(func() error { return s.StableStore.SetUint64(key, v) })
}

func (s voteStore) timed(write func() error) error {
	v := &s.e.voting
	v.storing.begin()
	defer v.storing.end()
	err := write()
	s.e.metrics.lastSync.Store(int64(v.storing.running() / syncsPerVoteWrite))
	s.e.paceElections()
	v.active.begin()
	return err
}
