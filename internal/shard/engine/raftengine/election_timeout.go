package raftengine

import (
	"time"

	"github.com/hashicorp/raft"
)

const (
	// syncsPerVoteWrite is what one write of a term or a vote takes: a sync of the file, and one of its directory.
	syncsPerVoteWrite = 2
	// syncsPerElection covers three such writes of the candidate, three of a voter, and one to spare.
	syncsPerElection = 7 * syncsPerVoteWrite
)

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

// timeout returns how long an election may take on a disk whose last sync took that long.
func (el *elections) timeout(base, sync time.Duration) time.Duration {
	doublings := el.doublings
	for doublings < maxDoublings && base<<doublings < syncsPerElection*sync {
		doublings++
	}
	return base << doublings
}

// paceElections applies what e.elections decides.
func (e *Engine) paceElections() {
	r := e.raftUp.Load()
	if r == nil || e.opts.Transport == nil {
		return
	}
	e.electionsMu.Lock()
	defer e.electionsMu.Unlock()
	_, master := r.LeaderWithID()
	changed := e.elections.observe(r.CurrentTerm(), master != "")
	timeout := e.elections.timeout(e.opts.ElectionTimeout, time.Duration(e.metrics.lastSync.Load()))
	if changed && e.elections.doublings > 1 {
		e.opts.Logger.Warn("elections keep failing, so they get more time; check for a slow disk or a lack of CPU", "timeout", timeout)
	}
	if timeout == r.ReloadableConfig().ElectionTimeout {
		return
	}
	set := e.setElectionTimeout
	if r.State() == raft.Candidate {
		set = e.restartTimers
	}
	if err := set(timeout); err != nil {
		e.opts.Logger.Error("cannot change the election timeout", "error", err)
	}
}

// restartTimers makes a follower check for its master at once, and a candidate use a new timeout for the current election. Raft
// has no call for that, but does both when its heartbeat timeout is shortened. So that is made longer and then shorter again.
func (e *Engine) restartTimers(electionTimeout time.Duration) error {
	rc := e.raft.ReloadableConfig()
	rc.HeartbeatTimeout = e.opts.HeartbeatTimeout + time.Millisecond
	// Raft refuses an election timeout below the heartbeat timeout.
	rc.ElectionTimeout = electionTimeout + time.Millisecond
	if err := e.raft.ReloadConfig(rc); err != nil {
		return err
	}
	return e.setElectionTimeout(electionTimeout)
}

func (e *Engine) setElectionTimeout(timeout time.Duration) error {
	if t := e.opts.Transport; t != nil {
		t.AwaitVotesFor(2 * timeout) // Raft draws each election's length from up to twice the timeout.
	}
	rc := e.raft.ReloadableConfig()
	rc.HeartbeatTimeout = e.opts.HeartbeatTimeout
	rc.ElectionTimeout = timeout
	return e.raft.ReloadConfig(rc)
}
