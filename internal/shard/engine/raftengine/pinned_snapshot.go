package raftengine

import (
	"time"

	"github.com/hashicorp/raft"
)

// pinnedSnapshot is a snapshot whose sending was interrupted. For a while it is sent in place of newer ones, in which
// compactions may have replaced the tables that the member has kept. It counts as open, so its files and its log stay.
type pinnedSnapshot struct {
	meta   raft.SnapshotMeta
	origin string
	// omitted is how many tables the member had before the interrupted attempt.
	omitted int
	// until is zero once it is unpinned.
	until time.Time
}

func (p *pinnedSnapshot) active() bool { return !p.until.IsZero() }

// Sent implements raftrpc.Resumable.
func (r *snapshotReader) Sent(final bool) {
	s := r.s
	s.mu.Lock()
	defer s.mu.Unlock()
	same := s.pinned.meta.ID == r.meta.ID
	switch {
	case final || r.refused != nil:
		if same {
			s.unpin()
		}
	case r.header.Origin == "" || r.meta.Index < s.pinFrom:
		// The member has kept nothing, or the log after this snapshot may be gone.
	case !same || len(r.header.Omitted) > s.pinned.omitted:
		// Attempts that get no further do not prolong it.
		s.unpin()
		s.open[r.meta.ID]++
		s.pinned = pinnedSnapshot{meta: r.meta, origin: r.origin, omitted: len(r.header.Omitted), until: time.Now().Add(rebuildStall)}
	}
}

// expirePin unpins the snapshot if its time is over, or if the log is not kept for it.
func (s *snapshotStore) expirePin(now time.Time, keepsLog bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !keepsLog && s.newest != nil {
		s.pinFrom = s.newest.Index
	}
	if !keepsLog || now.After(s.pinned.until) {
		s.unpin()
	}
}

// unpin needs the lock.
func (s *snapshotStore) unpin() {
	if s.pinned.active() {
		s.pinned.until = time.Time{}
		_ = s.release(s.pinned.meta.ID) // The next start removes what is left.
	}
}
