package raftengine

import (
	"context"
	"errors"
	"time"

	"github.com/hashicorp/raft"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/election"
)

// memberAddress is the address of the only member of a replica set without a transport. It is never
// dialled.
const memberAddress = raft.ServerAddress("local")

func groupOfOne(id string, address raft.ServerAddress) raft.Configuration {
	return raft.Configuration{Servers: []raft.Server{{ID: raft.ServerID(id), Address: address}}}
}

// startRaft starts Raft from the position of the rows.
func (e *Engine) startRaft(at position) error {
	if e.ail.part == partLog {
		e.log.setFloor(at)
	} else if at.index > 0 {
		members, from, err := loadConfig(e.rows.Load().db)
		if err != nil {
			return err
		}
		if len(members.Servers) == 0 {
			return damage(errors.New("the rows contain no member list"))
		}
		// If a crash came after this member got its vote back and before the quarantined data was
		// removed, it is removed now. Otherwise a later quarantine would find it and keep it
		// instead of the newer data.
		if err := e.agreed(configEntry{from, members.Servers}); err != nil {
			return err
		}
		// Raft resumes from its newest snapshot. The rows are as good as one and further on, so it
		// gets them in that place, and replays only what they lack.
		e.snaps.setLive(snapshotMetaOf("rows", at.index, at.term, members, from))
		e.log.setFloor(at)
	}
	var transport raft.Transport
	if e.opts.Transport != nil {
		e.voting.voter = election.Voter{Self: e.Identity(), Timeout: e.opts.ElectionTimeout}
		e.voting.held.answers = make(chan heldAnswer)
		e.links.known = election.Links{Self: e.Identity(), Patience: e.patience()}
		transport = preVoteHolder{e.opts.Transport, e}
		e.opts.Transport.Attach(e)
	}
	if e.opts.Transport == nil || e.ail.part == partNothing {
		_, transport = raft.NewInmemTransport(memberAddress)
	}
	// Messages of other members can arrive from now on. Until Raft runs, they find raftUp empty and
	// are turned away or have to wait.
	conf := raft.DefaultConfig()
	conf.LocalID = raft.ServerID(e.meta.Load().MemberID)
	conf.Logger = &hlog{l: e.opts.Logger, name: "raft"}
	// Together these two make room for a whole window of proposals, so that queue.pump never
	// blocks.
	conf.BatchApplyCh = true
	conf.MaxAppendEntries = window
	conf.NoSnapshotRestoreOnStart = true // the rows are there already
	conf.NoLegacyTelemetry = true
	conf.ShutdownOnRemove = false // a removed member keeps answering, and can be added again
	conf.NotifyCh = e.lead.won
	// Raft counts entries, but what a restart costs depends on their bytes. So Raft never takes a
	// snapshot by itself; see snapshotIfDue.
	conf.SnapshotInterval = 24 * time.Hour
	conf.SnapshotThreshold = 1 << 62
	conf.TrailingLogs = trailing
	conf.HeartbeatTimeout = e.opts.HeartbeatTimeout
	conf.ElectionTimeout = e.opts.ElectionTimeout
	conf.LeaderLeaseTimeout = e.opts.LeaseTimeout
	conf.CommitTimeout = commitTimeout
	if t := e.opts.Transport; t != nil {
		// A fifth is the longest of Raft's own random pauses. The limit is there because its shutdown waits for a heartbeat.
		t.PaceHeartbeats(min(e.opts.HeartbeatTimeout/5, tickEvery))
		// An election can get more time after it has begun, and Raft draws its length from up to twice the timeout.
		t.AwaitVotesFor(2 * election.LongestTimeout(e.opts.ElectionTimeout))
	}

	r, err := e.newRaft(conf, transport)
	e.snaps.setLive(nil)
	if err != nil {
		return err
	}
	e.raft = r
	e.elections = election.NewPace(r.CurrentTerm())
	e.raftUp.Store(r)
	e.lead.observe(r)
	if e.opts.Transport != nil {
		// Up to here proposals were refused because the store is starting. From now on the answer
		// names the master.
		e.queue.demote(e.notMaster)
		e.background.Add(1)
		go e.reconcileMembers()
		e.background.Go(e.watchMaster)
		if e.damageNow() != "" {
			e.background.Add(1)
			go e.askToBeSpared()
		}
	}
	// Without rows it is not known which masters the entries are from, so the note stays as it is.
	if e.note != nil && e.ail.part == partAll {
		e.background.Add(1)
		go e.noteCommitted()
	}
	if e.wal != nil {
		e.background.Add(1)
		go e.tendSideFiles()
	}
	e.background.Add(3)
	go e.followLeadership()
	go e.takeSnapshots()
	go e.watchRoom()
	servers := r.GetConfiguration().Configuration().Servers
	e.log.several.Store(len(servers) > 1)
	switch {
	case len(servers) == 1 && servers[0].ID == conf.LocalID:
		// No other master can exist, so waiting for one would only delay the start.
		return e.electNow()
	case len(servers) > 1 && e.opts.Transport == nil:
		return badDirectory(e.dir, "it belongs to a node of a cluster; start it with its cluster configuration")
	}
	e.paceElections()
	return nil
}

// commitTimeout is how long a master may wait before it tells the replicas what is committed, when
// it has nothing else to send.
const commitTimeout = 25 * time.Millisecond

// electNow makes the only member of a replica set stand for election immediately, instead of after
// a heartbeat timeout.
func (e *Engine) electNow() error {
	e.electionsMu.Lock()
	defer e.electionsMu.Unlock()
	return e.restartTimers(e.opts.ElectionTimeout)
}

// readyFunction is a command of the engine's own that changes nothing. When it is done, so is
// everything before it.
const readyFunction = "_engine.ready"

// becomeReady waits until the only member of a replica set is the master and has applied its log.
func (e *Engine) becomeReady(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	select {
	case <-e.lead.elected:
		return nil
	case <-e.down:
		return e.failure()
	case <-ctx.Done():
		return &shard.Error{Code: shard.MissingMaster, Reason: "the store did not become ready in time", Err: ctx.Err()}
	}
}
