package raftengine

import (
	"time"

	"github.com/hashicorp/raft"

	"github.com/switchyard-dev/switchyard/internal/shard/engine/election"
)

// paceElections applies what e.elections decides.
func (e *Engine) paceElections() {
	r := e.raftUp.Load()
	if r == nil || e.opts.Transport == nil {
		return
	}
	e.electionsMu.Lock()
	defer e.electionsMu.Unlock()
	_, master := r.LeaderWithID()
	keepsFailing := e.elections.Observe(r.CurrentTerm(), master != "")
	timeout := e.elections.Timeout(e.opts.ElectionTimeout, e.SyncTime())
	if keepsFailing {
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

// SyncTime implements raftrpc.Host.
func (e *Engine) SyncTime() time.Duration { return time.Duration(e.metrics.lastSync.Load()) }

// changePace applies a change to the pace of elections.
func (e *Engine) changePace(change func(*election.Pace)) {
	e.electionsMu.Lock()
	change(&e.elections)
	e.electionsMu.Unlock()
	e.paceElections()
}

// expectVoters gives the coming election time for voters whose syncs take that long.
func (e *Engine) expectVoters(sync time.Duration) {
	e.changePace(func(p *election.Pace) { p.Expect(sync) })
}

// doubtsElection reports whether this member stands in that term, and waits for a stalled disk.
func (e *Engine) doubtsElection(term uint64) bool {
	e.electionsMu.Lock()
	defer e.electionsMu.Unlock()
	return e.elections.Doubts() && e.raft.CurrentTerm() == term
}

// timeVoteWrite times a write of Raft's term or vote.
func (e *Engine) timeVoteWrite(write func() error) error {
	v := &e.voting
	v.storing.begin()
	defer v.storing.end()
	err := write()
	e.metrics.lastSync.Store(int64(v.storing.running() / election.SyncsPerWrite))
	e.paceElections()
	v.active.begin()
	return err
}

func (e *Engine) setElectionTimeout(timeout time.Duration) error {
	rc := e.raft.ReloadableConfig()
	rc.HeartbeatTimeout = e.opts.HeartbeatTimeout
	rc.ElectionTimeout = timeout
	return e.raft.ReloadConfig(rc)
}
