package raftrpc

import (
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// A replica that the majority does not need gets its entries in larger batches, which saves it most of its syncs, and both sides most of
// their messages. If it is needed after all, commits wait for at most one pause.

const (
	sparePause = 5 * time.Millisecond
	// A request of this size is worth its sync, and its replica may be catching up.
	spareEntries, spareBytes = 192, 256 << 10
	// After so many pauses a replica competes again for some requests, because it may have become the faster one.
	sparePauses, contest = 64, 8
)

// spareness decides whether a replica is spare.
type spareness struct {
	// late says that its last answer came after its entries were applied.
	late   atomic.Bool
	pauses int // in a row; negative during a contest
}

// pausesAfter reports whether the next request should wait.
func (s *spareness) pausesAfter(req *raft.AppendEntriesRequest, size int64) bool {
	n := len(req.Entries)
	// Behind a pause, the first entry shows whether the others have gone on without this one.
	spare := n > 0 && (s.pauses == 0 && s.late.Load() || s.pauses > 0 && req.Entries[0].Index <= req.LeaderCommitIndex)
	switch s.pauses++; {
	case s.pauses > sparePauses:
		s.pauses = -contest
	case !spare || n >= spareEntries || size >= spareBytes:
		s.pauses = min(s.pauses, 0)
	}
	return s.pauses > 0
}

// pause holds up Raft's goroutine for the replica, unless another replica is pausing.
func (l *pipeline) pause() {
	if l.t.pausing.Swap(true) {
		l.spare.pauses = 0
		return
	}
	time.Sleep(sparePause)
	l.t.pausing.Store(false)
}
