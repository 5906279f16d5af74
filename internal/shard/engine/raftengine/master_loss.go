package raftengine

import (
	"context"
	"time"

	"github.com/switchyard-dev/switchyard/internal/base/cadence"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/election"
)

// Raft misses its master after one to three heartbeat timeouts, and refuses its vote until then. So a replica watches the
// master itself. It takes it for lost after one timeout, or as soon as its port refuses calls. That decides only when an
// election begins: neither a write nor a read relies on these times.

func (e *Engine) lastContact() election.Contact {
	_, master := e.raft.LeaderWithID()
	return election.Contact{Master: string(master), Term: e.raft.CurrentTerm(), At: e.raft.LastContact()}
}

// MasterLost implements raftrpc.Host.
func (e *Engine) MasterLost() bool {
	// Nothing is found before Raft runs, and messages may arrive sooner.
	return e.lead.lostAfter.Load() != nil && e.lostAfter(e.lastContact())
}

// lostAfter reports whether the master was found to be lost after a contact. Any later one voids the finding.
func (e *Engine) lostAfter(c election.Contact) bool {
	lost := e.lead.lostAfter.Load()
	return lost != nil && *lost == c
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
		var lost *election.Contact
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

func (e *Engine) isLost(ctx context.Context, c election.Contact) bool {
	if !watchesMaster(e.raft.State()) {
		return false
	}
	health := c.Judge(e.began, time.Now(), e.opts.HeartbeatTimeout)
	if health != election.Late {
		return health == election.Lost
	}
	ctx, cancel := context.WithTimeout(ctx, tickEvery)
	defer cancel()
	for _, s := range e.servers() {
		if string(s.ID) == c.Master {
			return e.opts.Transport.Refuses(ctx, s)
		}
	}
	return false
}
