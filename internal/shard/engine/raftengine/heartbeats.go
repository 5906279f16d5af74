package raftengine

import "github.com/hashicorp/raft"

// sendHeartbeats sends each member a heartbeat, unless the last one is still under way. It is called at every tick.
//
// Raft's own are up to a fifth of this member's timeout apart. That is too rare for a replica with a shorter timeout, or of an
// older release, and for one that is to notice soon that this process has ended.
func (e *Engine) sendHeartbeats() {
	term := e.raft.CurrentTerm()
	if e.opts.Transport == nil || e.opts.HeartbeatTimeout/5 <= tickEvery || !e.Leads(term) {
		return
	}
	for _, s := range e.servers() {
		if string(s.ID) != e.Identity() {
			e.sendHeartbeat(s, term)
		}
	}
}

func (e *Engine) sendHeartbeat(to raft.Server, term uint64) {
	if _, busy := e.lead.heartbeats.LoadOrStore(to.ID, true); busy {
		return
	}
	e.background.Go(func() {
		defer e.lead.heartbeats.Delete(to.ID)
		_ = e.opts.Transport.Heartbeat(string(to.ID), string(to.Address), term) // The next tick tries again.
	})
}
