package raftengine

import (
	"errors"
	"testing"

	"github.com/hashicorp/raft"
)

// largeEntries is a log of large entries with a new term after every hundred.
type largeEntries struct {
	logStore
	first uint64
	reads int
}

func (s *largeEntries) FirstIndex() (uint64, error) { return s.first, nil }

func (s *largeEntries) GetLog(index uint64, l *raft.Log) error {
	if index < s.first {
		return raft.ErrLogNotFound
	}
	s.reads++
	*l = raft.Log{Index: index, Term: 1 + index/100, Data: make([]byte, stubBytes)}
	return nil
}

func TestStubLog_aWindowOfLargeEntriesCostsFewReads(t *testing.T) {
	store := &largeEntries{first: 1}
	s := &stubLog{timedLog: &timedLog{logStore: store}}
	var l raft.Log
	for range 2 {
		for i := uint64(1); i <= window; i++ {
			if err := s.getApplied(i, window, &l); err != nil || l.Index != i || l.Term != 1+i/100 {
				t.Fatalf("entry %d: index %d, term %d, %v", i, l.Index, l.Term, err)
			}
		}
	}
	if store.reads > 30 {
		t.Errorf("%d entries were read", store.reads)
	}
	store.first = 50
	if err := s.getApplied(49, window, &l); !errors.Is(err, raft.ErrLogNotFound) {
		t.Errorf("a dropped entry: %v", err)
	}
}
