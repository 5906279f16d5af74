package raftengine

import (
	"sort"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftrpc"
)

const (
	// stubBytes is the size of entries of which a window fills one request of the transport.
	stubBytes = 32 << 10
	// maxSpans allows each follower to be in a span of its own.
	maxSpans = 8
)

// stubLog keeps Raft from reading a whole window of large entries for each request to a follower that is far behind.
// From the first large one on, Raft gets stubs, and the transport reads only what it sends.
//
// Only entries that a master has applied become stubs: they never change, and Raft needs their data for nothing else.
type stubLog struct {
	*timedLog
	mu    sync.Mutex
	spans [maxSpans]termSpan // newest first
}

// termSpan is a range of applied entries that have the same term.
type termSpan struct{ first, last, term uint64 }

func (s *stubLog) GetLog(index uint64, l *raft.Log) error {
	applied := s.e.fsm.applied.Load()
	if index > applied || s.e.lead.master.Load() == nil || !s.several.Load() {
		return s.timedLog.GetLog(index, l)
	}
	if s.cache.get(index, l) {
		return nil
	}
	return s.getApplied(index, applied, l)
}

func (s *stubLog) getApplied(index, applied uint64, l *raft.Log) error {
	if term := s.termOf(index); term != 0 {
		// Raft has to learn that an entry is gone, because only then does it send a snapshot.
		if first, err := s.FirstIndex(); err == nil && first != 0 && first <= index {
			*l = raftrpc.Stub(index, term)
			return nil
		}
	}
	if err := s.timedLog.GetLog(index, l); err != nil || entrySize(l) < stubBytes {
		return err
	}
	// Terms never decrease along the log, so a few reads find the end of this one.
	more := sort.Search(int(applied-index), func(i int) bool {
		var later raft.Log
		return s.logStore.GetLog(index+1+uint64(i), &later) != nil || later.Term != l.Term
	})
	s.mu.Lock()
	defer s.mu.Unlock()
	copy(s.spans[1:], s.spans[:])
	s.spans[0] = termSpan{index, index + uint64(more), l.Term}
	return nil
}

// termOf returns the term of an entry in one of the spans, or 0.
func (s *stubLog) termOf(index uint64) uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, span := range s.spans {
		if span.first <= index && index <= span.last {
			return span.term
		}
	}
	return 0
}

func (e *Engine) ReadEntry(index uint64, l *raft.Log) error {
	err := e.log.GetLog(index, l)
	if err == nil && e.log.onFloor(index, new(raft.Log)) {
		return raft.ErrLogNotFound // only its term is left
	}
	return err
}
