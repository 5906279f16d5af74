package raftrpc

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/switchyard-dev/switchyard/retry/pace"
)

// A replica that the majority does not need gets its entries in larger batches, which saves it most of its syncs, and both sides most of
// their messages. If it is needed after all, commits wait for at most two steps of a pause.

const (
	// A pause has up to spareSteps steps.
	spareStep  = 5 * time.Millisecond
	spareSteps = 6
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
	spare := n > 0 && ((s.pauses == 0 && s.late.Load()) || (s.pauses > 0 && req.Entries[0].Index <= req.LeaderCommitIndex))
	s.pauses++
	switch {
	case s.pauses > sparePauses:
		s.pauses = -contest
	case !spare || n >= spareEntries || size >= spareBytes:
		s.pauses = min(s.pauses, 0)
	}
	return s.pauses > 0
}

// pause holds up Raft's goroutine for a replica that was sent the log up to an index, unless another replica is pausing.
func (l *pipeline) pause(sent uint64) {
	if l.t.pausing.Swap(true) {
		l.spare.pauses = 0
		return
	}
	defer l.t.pausing.Store(false)
	for range spareSteps {
		stored := l.t.logEnd.get()
		pace.Sleep(context.Background(), spareStep)
		applied, _ := l.t.attached().Applied()
		if !prolongsPause(sent, stored, applied) {
			return
		}
	}
}

// prolongsPause reports whether a pause takes another step. stored was the end of the log before the last one.
func prolongsPause(sent, stored, applied uint64) bool {
	return applied >= stored && applied < sent+spareEntries/2
}
