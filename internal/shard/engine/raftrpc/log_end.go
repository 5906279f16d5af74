package raftrpc

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/switchyard-dev/switchyard/internal/base/cadence"
)

// logEnd follows the last entry of this member's log.
type logEnd struct {
	mu      sync.Mutex
	index   uint64
	changed chan struct{} // nil while nobody waits
}

// Stored says that this member's log now ends at index. Call it before Raft learns of the entries.
func (t *Transport) Stored(index uint64) {
	e := &t.logEnd
	e.mu.Lock()
	defer e.mu.Unlock()
	e.index = index
	if e.changed != nil {
		close(e.changed)
		e.changed = nil
	}
}

func (e *logEnd) get() uint64 {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.index
}

// watch returns a channel that the next change closes, or false if the log does not end at index.
func (e *logEnd) watch(index uint64) (<-chan struct{}, bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.index != index {
		return nil, false
	}
	if e.changed == nil {
		e.changed = make(chan struct{})
	}
	return e.changed, true
}

// idleWait bounds awaitEntries, during which Raft cannot stop the replication.
const idleWait = time.Second

// awaitEntries holds up Raft's goroutine for a replica that has been told everything. Raft would wake it after each commit
// timeout. It reports whether it has waited in vain.
func (l *pipeline) awaitEntries(told *raft.AppendEntriesRequest) bool {
	if told.LeaderCommitIndex != told.PrevLogEntry {
		return false
	}
	changed, ok := l.t.logEnd.watch(told.PrevLogEntry)
	if !ok {
		return false
	}
	select {
	case <-changed:
	case <-l.ended:
	case <-cadence.Next(idleWait):
		return true
	}
	return false
}
