package raftengine

import "time"

// maxDoublings bounds the election timeout, and so the wait for the next election once a fault has passed.
const maxDoublings = 4

// elections decides how long an election may take. The candidate and then each voter sync a term and a vote, so
// on a slow disk or a busy machine a fixed timeout would end every election before its votes arrive.
//
// Only terms count. A member that is cut off loses its pre-votes, stays in its term, and keeps its timeout.
type elections struct {
	// settled is the last term that had a master, or the one in which this member started.
	settled   uint64
	doublings uint64
}

// observe notes the state of Raft, and reports whether the timeout has changed.
func (el *elections) observe(term uint64, hasMaster bool) bool {
	if hasMaster {
		el.settled = term
	}
	before := el.doublings
	// One split vote is normal, and is repeated as fast as ever.
	el.doublings = min(max(term-el.settled, 1)-1, maxDoublings)
	return el.doublings != before
}

// paceElections applies what el decides.
func (e *Engine) paceElections(el *elections) {
	_, master := e.raft.LeaderWithID()
	if !el.observe(e.raft.CurrentTerm(), master != "") {
		return
	}
	timeout := e.opts.ElectionTimeout << el.doublings
	if el.doublings > 1 {
		e.opts.Logger.Warn("elections keep failing, so they get more time; check for a slow disk or a lack of CPU", "timeout", timeout)
	}
	if err := e.setElectionTimeout(timeout); err != nil {
		e.opts.Logger.Error("cannot change the election timeout", "error", err)
	}
}

func (e *Engine) setElectionTimeout(timeout time.Duration) error {
	if t := e.opts.Transport; t != nil {
		t.AwaitVotesFor(2 * timeout) // Raft draws each election's length from up to twice the timeout.
	}
	rc := e.raft.ReloadableConfig()
	rc.HeartbeatTimeout, rc.ElectionTimeout = e.opts.HeartbeatTimeout, timeout
	return e.raft.ReloadConfig(rc)
}
