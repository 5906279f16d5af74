package raftengine

import (
	"time"

	"github.com/switchyard-dev/switchyard/retry"
)

// Every commit waits for the master's own sync, but not for that of the slowest replica. So a member with a slow disk should be
// a replica. All members sync the same entries at the same time, and at each tick the master samples who is still at it. That
// compares the disks under equal load, and needs no message.

const (
	// slowFactor is how many times longer than its replicas, and than normalSync, a master may take for its syncs.
	slowFactor = 5
	normalSync = 20 * time.Millisecond
	// slowScore is the score at which a master counts as slow. It takes at least 10 s to reach.
	slowScore = int(10 * time.Second / tickEvery)
	// slowMemory is how long the score is kept without another slow sync.
	slowMemory = time.Minute
	// A replica takes no samples, so it counts as slow for a fixed time. That doubles within these bounds, in case whoever is
	// the master is slow.
	minSlowTime = time.Minute
	maxSlowTime = time.Hour
)

// syncSample is the state of the latest entries.
type syncSample struct {
	// running is how long the master has been syncing them, or 0 if it has finished.
	running time.Duration
	// replicated says that a majority has them without the master.
	replicated bool
}

// slowMaster decides when a member counts as slow. It does no I/O and reads no clock.
type slowMaster struct {
	score    int
	lastSlow time.Time
	// until is when the member stops counting as slow, and times how often it has begun to lately.
	until time.Time
	times int
}

// observe takes a sample of the master.
func (s *slowMaster) observe(sample syncSample, now time.Time) {
	if now.Sub(s.lastSlow) > slowMemory {
		s.score = 0
	}
	if sample.replicated && sample.running == 0 {
		return
	}
	if !sample.replicated || sample.running <= normalSync {
		s.score = max(s.score-(slowFactor-1), 0)
		return
	}
	s.lastSlow = now
	s.score++
	if s.score < slowScore {
		return
	}
	s.score = 0
	switch {
	case s.isSlow(now): // It has found no successor.
	case now.Sub(s.until) > 2*maxSlowTime:
		s.times = 1
	default:
		s.times++
	}
	s.until = now.Add(retry.Doubling(minSlowTime, maxSlowTime).Delay(s.times, 0))
}

func (s *slowMaster) isSlow(now time.Time) bool { return now.Before(s.until) }

// sampleSyncs lets slow observe this member while it is the master.
func (e *Engine) sampleSyncs(slow *slowMaster) {
	m := e.lead.master.Load()
	latest := e.log.syncing.Load()
	if m != nil && latest != nil && e.opts.Transport != nil {
		slow.observe(syncSample{running: e.log.syncTimer.running(), replicated: e.replaceable(m.term, latest.first)}, time.Now())
	}
}
