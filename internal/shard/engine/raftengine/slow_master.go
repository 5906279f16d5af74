package raftengine

import (
	"time"

	"github.com/switchyard-dev/switchyard/internal/shard/engine/election"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftrpc"
	"github.com/switchyard-dev/switchyard/retry"
)

// Every commit waits for the master's own sync, but not for that of the slowest replica. So a member with a slow disk should be
// a replica. All members sync the same entries at the same time, and at each tick the master samples who is still at it. That
// compares the disks under equal load, and needs no message.

const (
	// slowFactor is how many times longer than its replicas, and than normalSync, a master may take for its syncs.
	slowFactor = 5
	normalSync = 20 * time.Millisecond
	// slowScore is the score at which a master hands over. It takes at least 10 s to reach.
	slowScore = int(10 * time.Second / tickEvery)
	// slowMemory is how long the score is kept without another slow sync.
	slowMemory = time.Minute
	// The pause between a member's hand-overs doubles within these bounds, in case whoever is the master is slow.
	minSlowPause = time.Minute
	maxSlowPause = time.Hour
)

// syncSample is the state of the latest entries.
type syncSample struct {
	// running is how long the master has been syncing them, or 0 if it has finished.
	running time.Duration
	// replicated says that a majority has them without the master.
	replicated bool
}

// slowMaster decides when a master hands over. It does no I/O and reads no clock.
type slowMaster struct {
	score    int
	lastSlow time.Time
	// term and attempted are those of the last attempt. handOvers counts the recent terms that had one.
	term      uint64
	attempted time.Time
	handOvers int
}

// observe takes a sample of the master of a term, and reports whether it should hand over.
func (s *slowMaster) observe(sample syncSample, term uint64, now time.Time) bool {
	if now.Sub(s.lastSlow) > slowMemory {
		s.score = 0
	}
	if sample.replicated && sample.running == 0 {
		return false
	}
	if !sample.replicated || sample.running <= normalSync {
		s.score = max(s.score-(slowFactor-1), 0)
		return false
	}
	s.lastSlow = now
	s.score = min(s.score+1, slowScore)
	return s.score == slowScore && s.attempt(term, now)
}

// attempt records an attempt to hand over, unless it is too early for one.
func (s *slowMaster) attempt(term uint64, now time.Time) bool {
	since := now.Sub(s.attempted)
	switch {
	case term == s.term: // The last one has failed.
	case s.handOvers > 0 && since < retry.Doubling(minSlowPause, maxSlowPause).Delay(s.handOvers, 0):
		return false
	case since > 2*maxSlowPause:
		s.handOvers = 1
	default:
		s.handOvers++
	}
	s.score = 0
	s.term = term
	s.attempted = now
	return true
}

// replaceable reports whether the voters that answer, have space and have the entry at index are a majority without this member.
func (e *Engine) replaceable(term, index uint64) bool {
	others := e.otherVoters()
	fit := 0
	for _, s := range others {
		if canReplace(e.memberOf(s, term, index)) {
			fit++
		}
	}
	return fit > (len(others)+1)/2
}

func canReplace(m election.Member) bool { return !m.Behind && !m.Full }

// checkSyncs hands mastership over if slow says so. It runs on the goroutine of followLeadership.
func (e *Engine) checkSyncs(slow *slowMaster) {
	m := e.lead.master.Load()
	latest := e.log.syncing.Load()
	if m == nil || latest == nil || e.opts.Transport == nil {
		return
	}
	sample := syncSample{running: e.log.syncTimer.running(), replicated: e.replaceable(m.term, latest.first)}
	if !slow.observe(sample, m.term, time.Now()) {
		return
	}
	s := e.survey(m.term, latest.first)
	successor, ok := e.fittest(s, canReplace)
	// A member that is less fit would hand mastership back.
	if !ok || s.Fitness(string(successor.ID)).Compare(s.Fitness(e.Identity())) < 0 {
		return
	}
	name := raftrpc.NameOf(string(successor.ID))
	e.opts.Logger.Warn("this member syncs far more slowly than its replicas; handing over mastership", "member", name)
	e.giveWay(m, name)
}
