package raftrpc

import (
	"time"

	"github.com/hashicorp/raft"

	"github.com/switchyard-dev/switchyard/internal/shard/engine"
)

// Rebuild is what the sender of a snapshot knows about its receiver, until that has caught up.
type Rebuild struct {
	engine.Rebuild
	// Index is the last log entry that the member has, or will have once the copy is installed.
	Index uint64
	// Advanced is when it last accepted a piece of the copy, or new entries.
	Advanced time.Time
}

// acknowledge notes that the member has the log up to match.
func (r *Rebuild) acknowledge(match uint64, now time.Time) {
	r.Phase = engine.RebuildCatchingUp
	r.Index = match
	r.Advanced = now
}

// beginCopy notes that a member is being sent a snapshot, of which it lacks so many bytes.
func (p *progress) beginCopy(id raft.ServerID, req *raft.InstallSnapshotRequest, missing int64) *Rebuild {
	r := &Rebuild{Index: req.LastLogIndex, Advanced: time.Now(), Rebuild: engine.Rebuild{
		Phase: engine.RebuildCopying, CopiedBytes: max(req.Size-missing, 0), TotalBytes: max(req.Size, missing), Copies: 1,
	}}
	p.mu.Lock()
	defer p.mu.Unlock()
	if earlier := p.rebuilds[id]; earlier != nil {
		r.Copies = earlier.Copies
		if r.CopiedBytes == 0 {
			r.Copies++
		}
	}
	p.rebuilds[id] = r
	return r
}

// copied notes that n more bytes of a copy were sent.
func (p *progress) copied(r *Rebuild, n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	r.CopiedBytes += int64(n)
	r.Advanced = time.Now()
	if r.CopiedBytes >= r.TotalBytes {
		r.Phase = engine.RebuildInstalling
	}
}

// endCopy notes the outcome of a copy.
func (p *progress) endCopy(r *Rebuild, installed bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if installed {
		r.acknowledge(r.Index, time.Now())
	} else {
		r.Phase = engine.RebuildInterrupted
	}
}

// Rebuild returns the progress of a member that was sent a snapshot, until EndRebuild.
func (t *Transport) Rebuild(id string) (Rebuild, bool) {
	t.progress.mu.Lock()
	defer t.progress.mu.Unlock()
	if r := t.progress.rebuilds[raft.ServerID(id)]; r != nil {
		return *r, true
	}
	return Rebuild{}, false
}

// EndRebuild notes that a member has caught up.
func (t *Transport) EndRebuild(id string) {
	t.progress.mu.Lock()
	defer t.progress.mu.Unlock()
	delete(t.progress.rebuilds, raft.ServerID(id))
}

// copying reports whether a copy to a member is advancing. Its connection is alive then, even if heartbeats time out:
// those of a new term wait for Raft's main goroutine, which is receiving the copy.
func (t *Transport) copying(id raft.ServerID) bool {
	r, _ := t.Rebuild(string(id))
	sending := r.Phase == engine.RebuildCopying || r.Phase == engine.RebuildInstalling
	return sending && time.Since(r.Advanced) < t.opts.AppendTimeout
}
