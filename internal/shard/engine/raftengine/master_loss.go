package raftengine

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"github.com/switchyard-dev/switchyard/internal/base/cadence"
)

// Raft misses its master after one to three heartbeat timeouts, and refuses its vote until then. So a replica watches the
// master itself. It takes it for lost after one timeout, or as soon as its port refuses calls. That decides only when an
// election begins: neither a write nor a read relies on these times.

const (
	// probeAfter is the silence after which a replica calls its master. It has missed a heartbeat by then.
	probeAfter = tickEvery * 3 / 2
	// startWaitDivisor gives the part of the heartbeat timeout for which a member that has just started waits for a master.
	startWaitDivisor = 5
)

// contact is the last message from a master, or the last vote. at is zero if there has been none since the start.
type contact struct {
	master raft.ServerID
	term   uint64
	at     time.Time
}

type masterHealth int

const (
	masterAlive masterHealth = iota
	// masterLate counts as lost if its port refuses calls.
	masterLate
	masterLost
)

// judge says what the time since a contact means, for a member that has been running since started.
func (c contact) judge(started, now time.Time, timeout time.Duration) masterHealth {
	silence := now.Sub(c.at)
	if c.at.IsZero() {
		silence = now.Sub(started)
		timeout /= startWaitDivisor
	}
	switch {
	case silence >= timeout:
		return masterLost
	case silence >= probeAfter && c.master != "":
		return masterLate
	}
	return masterAlive
}

func (e *Engine) lastContact() contact {
	_, master := e.raft.LeaderWithID()
	return contact{master: master, term: e.raft.CurrentTerm(), at: e.raft.LastContact()}
}

// MasterLost implements raftrpc.Host. Any later contact voids the finding.
func (e *Engine) MasterLost() bool {
	lost := e.lead.lostAfter.Load()
	return lost != nil && *lost == e.lastContact()
}

// watchMaster stands for election whenever the master is lost, until the engine stops.
func (e *Engine) watchMaster() {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	for {
		select {
		case <-cadence.Next(tickEvery):
		case <-e.stop:
			return
		}
		var lost *contact
		if c := e.lastContact(); e.isLost(ctx, c) {
			lost = new(c)
		}
		was := e.lead.lostAfter.Swap(lost)
		if was != lost {
			e.lead.poke()
		}
		if lost != nil {
			e.campaign(ctx)
		}
	}
}

func (e *Engine) isLost(ctx context.Context, c contact) bool {
	// A candidate can have a master too: Raft leaves the loser of a contest a candidate, and never clears the winner's name.
	if state := e.raft.State(); state == raft.Leader || state == raft.Shutdown {
		return false
	}
	health := c.judge(e.began, time.Now(), e.opts.HeartbeatTimeout)
	if health != masterLate {
		return health == masterLost
	}
	ctx, cancel := context.WithTimeout(ctx, tickEvery)
	defer cancel()
	for _, s := range e.servers() {
		if s.ID == c.master {
			return e.opts.Transport.Refuses(ctx, s)
		}
	}
	return false
}
