package model

import (
	"sync/atomic"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

var errKilled = &shard.Error{Code: shard.NonMaster, Reason: "the node was killed"}

// mortalStore is the store as one node sees it. Once the node is killed, none of its partitions' writes arrive.
type mortalStore struct {
	*storage.Storage
	c      *cluster
	node   int
	killed atomic.Bool
}

// fuse kills the node that makes a certain write. That write gets no answer.
type fuse struct {
	writesLeft  atomic.Int64 // not lit unless positive
	lastArrives atomic.Bool
	kills       atomic.Int64
}

func (s *mortalStore) WriteAsync(b shard.BucketID, fn string, args []byte, done func([]byte, error)) {
	switch {
	case s.killed.Load():
		go done(nil, errKilled)
	case s.c.fuse.writesLeft.Add(-1) != 0:
		s.Storage.WriteAsync(b, fn, args, done)
	case s.c.fuse.lastArrives.Load():
		s.Storage.WriteAsync(b, fn, args, func([]byte, error) { done(nil, errKilled) })
		s.kill()
	default:
		s.kill()
		go done(nil, errKilled)
	}
}

// kill cuts the node off, and replaces it in the background.
func (s *mortalStore) kill() {
	s.killed.Store(true)
	s.c.fuse.kills.Add(1)
	s.c.restarts.Go(func() {
		if err := s.c.restart(s.node, true); err != nil {
			panic(err)
		}
	})
}
