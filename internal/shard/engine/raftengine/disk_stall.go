package raftengine

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/switchyard-dev/switchyard/internal/shard"
)

// A disk that stalls returns no error, so nothing fails. On a master, commands wait for
// the log while Raft keeps sending heartbeats, and the replicas keep a master that does
// nothing. Therefore every write that a master waits for is timed. If one takes longer than
// Options.StallTimeout, this member stops acting as a master: it sends neither heartbeats nor
// entries, asks for no votes, and refuses commands, so the others elect a new master. When the disk
// responds, the member continues.
//
// A write that waits for space on a full disk is timed too, because a master that waits is as useless.
// But it is called what it is: somebody has to make room, and not to replace a disk.

// timer measures how long one goroutine has been waiting.
type timer struct{ began atomic.Int64 }

// epoch is the zero of timers. Differences to it are monotonic. With wall clock times, a change of
// the system clock could look like a stalled disk.
var epoch = time.Now()

func (t *timer) begin() { t.began.Store(int64(time.Since(epoch)) + 1) }
func (t *timer) end()   { t.began.Store(0) }

// running returns for how long the current write has been running, 0 if there is none.
func (t *timer) running() time.Duration {
	began := t.began.Load()
	if began == 0 {
		return 0
	}
	return max(time.Since(epoch)+1-time.Duration(began), 1)
}

// stall is a write that is under way.
type stall struct {
	lasts time.Duration
	what  string // is written
	// full says that the write waits for space, and not for an answer of the disk.
	full bool
}

// fullAnswer is how old the last refusal for lack of space may be while a write waits for space. A write that
// is repeated after fullPause can hang as well.
const fullAnswer = 4 * fullPause

// stalled returns the write that has been waiting for the disk for the longest time.
func (e *Engine) stalled() stall {
	s := stall{lasts: max(e.log.timer.running(), e.log.syncTimer.running()), what: "the log"}
	rows := e.fsm.timer.running()
	refused := e.room.lack.running()
	s.full = refused > 0 && refused < min(max(s.lasts, rows), max(fullAnswer, e.opts.StallTimeout))
	// Rows that wait for a flush which is making progress wait because of load. On a full disk the progress is in vain.
	if idle := e.tablesWritten.running(); idle > 0 && !s.full {
		rows = min(rows, idle)
	}
	if rows > s.lasts {
		s.lasts, s.what = rows, "the rows"
	}
	return s
}

// stallWarning is the warning for the operator about a write that takes too long, or "".
func (e *Engine) stallWarning() string {
	s := e.stalled()
	switch lasts := s.lasts.Round(time.Second); {
	case s.lasts <= e.opts.StallTimeout:
		return ""
	case s.full:
		return fmt.Sprintf("the disk of %s is full: writing to %s has been waiting for space for %v; free disk space%s", e.dir, s.what, lasts, e.spareable())
	default:
		return fmt.Sprintf("the disk of %s is stalled: writing to %s has taken %v so far", e.dir, s.what, lasts)
	}
}

// DiskStalled implements raftrpc.Host. It ends with the write and not at the next tick, because a candidate asks for votes
// right after it has stored its own.
func (e *Engine) DiskStalled() bool {
	return e.lead.stalls.Load() && e.stalled().lasts > e.opts.StallTimeout
}

// sharedStallFactor is how many times Options.StallTimeout a master waits for a sync that no replica has finished either.
// There is a limit, because its own disk may be why they have not.
const sharedStallFactor = 6

// stallIsShared reports whether this member is a master whose replicas would do no better.
func (e *Engine) stallIsShared(s stall) bool {
	m := e.lead.master.Load()
	if m == nil || e.log.syncTimer.running() <= e.opts.StallTimeout || s.lasts > sharedStallFactor*e.opts.StallTimeout {
		return false
	}
	first := e.log.syncing.Load().first
	for _, voter := range e.otherVoters() {
		if match, _ := e.opts.Transport.Progress(string(voter.ID), m.term); match >= first {
			return false
		}
	}
	return true
}

// callElection asks a replica to take over from this stalled master. Silence alone would never depose one whose writes
// each end before the replicas miss it.
func (e *Engine) callElection() {
	term := e.raft.CurrentTerm()
	committed := e.raft.CommitIndex()
	successor, ok := e.fittest(e.survey(term, committed), canReplace)
	if !ok || !e.replaceable(term, committed) {
		return
	}
	e.background.Go(func() {
		if err := e.opts.Transport.TimeoutNow(successor.ID, successor.Address, nil, new(raft.TimeoutNowResponse)); err != nil {
			e.opts.Logger.Debug("cannot ask a replica to take over", "error", err)
		}
	})
}

// abandonCommands lets the callers of the commands in flight go to the next master. Raft tells their outcome only once the disk
// responds, which may be never.
func (e *Engine) abandonCommands() {
	e.queue.abandon(&shard.Error{Code: shard.OutcomeUnknown, Reason: "the master's disk stalled while the command was being written"})
}

// checkDisk gives up mastership when the disk stalls, and resumes it if the disk responds before
// another member was elected. It runs on the goroutine of followLeadership.
func (e *Engine) checkDisk() {
	s := e.stalled()
	switch waits := s.lasts > e.opts.StallTimeout; {
	case waits == e.lead.stalls.Load(), waits && e.stallIsShared(s):
		return
	case waits:
		e.lead.stalls.Store(true)
		e.metrics.diskStalls.Add(1)
		problem := "the disk is stalled"
		if s.full {
			problem = "the disk is full"
		}
		e.opts.Logger.Error(problem, "directory", e.dir, "writing", s.what, "for", s.lasts.Round(time.Millisecond))
		// No other member could take over from a single voter, so it waits for its disk.
		if e.alone() {
			return
		}
		if e.lead.master.Load() == nil {
			e.abandonCommands()
			return
		}
		e.opts.Logger.Warn("stepping down as master because of a disk stall")
		e.endMastership()
		e.queue.demote(e.notMaster)
		e.abandonCommands()
		e.callElection()
	default:
		e.lead.stalls.Store(false)
		e.opts.Logger.Info("the disk is accepting writes again")
		// Raft may still be the leader if no other member was elected. It reports no new election
		// then, so the mastership is prepared here. A new attempt, because the result of an earlier
		// one may still arrive.
		if e.lead.leads && e.raft.State() == raft.Leader && e.lead.master.Load() == nil {
			e.lead.attempt++
			e.prepare()
		}
	}
	e.publish()
}
