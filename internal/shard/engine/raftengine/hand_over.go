package raftengine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/election"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftrpc"
)

func (e *Engine) HandOver(ctx context.Context, id string) error {
	return e.asMaster(ctx, func(m *mastership) error { return e.handOver(ctx, m, id, false) })
}

// handOver first waits for the commands in flight. A master that is unfit goes on without them if none is committed meanwhile: it
// may keep its place by heartbeats while too few members take its entries. Their outcome is then unknown, as after a crash. It
// also waits longer for its successor to catch up.
func (e *Engine) handOver(ctx context.Context, m *mastership, id string, unfit bool) error {
	if id == e.id() {
		return nil
	}
	// Proposals are held back below, so a target that does not answer would stop all writes for
	// nothing. Find one that does first.
	target, err := e.successor(ctx, m, id)
	if err != nil || target == nil {
		return err
	}
	// Raft refuses commands during a transfer, so it is not given any. They wait here instead. If
	// the transfer succeeds, demote sends their callers to the new master. If not, resume passes
	// them on to Raft.
	settled := e.queue.pause()
	defer func() {
		e.awaitAccepting(m)
		e.queue.resume()
	}()
	committed := e.raft.CommitIndex()
	wait, cancel := context.WithTimeout(ctx, settleTimeout)
	defer cancel()
	select {
	// Nothing is left whose outcome the change of master could make unknown.
	case <-settled:
	case <-m.lost:
		return nil
	case <-wait.Done():
		if !unfit || ctx.Err() != nil || e.raft.CommitIndex() > committed {
			return &shard.Error{Code: shard.OutOfSync, Reason: "timed out waiting for in-flight commands to replicate", Err: wait.Err()}
		}
	}
	for range handOverTries {
		if err = e.transfer(ctx, m.term, *target, unfit); err == nil {
			return e.awaitSuccessor(ctx, m)
		}
		// A member that has just fallen behind, for instance, can take over at the next attempt. Raft
		// refuses that one too as long as it has not given up the last.
		e.awaitAccepting(m)
		if ctx.Err() != nil || e.lead.master.Load() != m {
			break
		}
	}
	// The attempt counted as failed here, but the other member may have been elected all the same.
	if e.lead.master.Load() != m {
		return e.awaitSuccessor(ctx, m)
	}
	return &shard.Error{Code: shard.UnreachableReplica, Reason: "the other member did not take over", Err: err}
}

// transfer has Raft hand its leadership to a member, once that member has the whole log. If it is patient, it waits for as long as
// the member gets on, so the caller must know that it is only seconds behind.
//
// Raft would wait for that itself, but cannot call the wait off. A second attempt then blocks until entries
// reach the member again, and Raft refuses all commands meanwhile. If the term ends first, it refuses them in
// every later term too.
func (e *Engine) transfer(ctx context.Context, term uint64, to raft.Server, patient bool) error {
	timeout := time.NewTimer(e.opts.ElectionTimeout)
	defer timeout.Stop()
	before, _ := e.opts.Transport.Progress(string(to.ID), term)
	for {
		changed := e.opts.Transport.Changed()
		match, _ := e.opts.Transport.Progress(string(to.ID), term)
		if match >= e.raft.LastIndex() {
			return e.await(ctx, e.raft.LeadershipTransferToServer(to.ID, to.Address))
		}
		select {
		case <-changed:
		case <-timeout.C:
			if !patient || match <= before {
				return errors.New("it has not caught up with the log")
			}
			before = match
			timeout.Reset(e.opts.ElectionTimeout)
		case <-ctx.Done():
			return ctx.Err()
		case <-e.stop:
			return errClosed()
		}
	}
}

// awaitAccepting waits until Raft takes commands again after a transfer that failed, or until this member
// is no longer the master. A transfer can count as failed while its last message is still under way, and
// until that has ended Raft refuses every command. Commands that were handed over too early would get
// their answer only with the next change of master, and hold their places in the window until then.
func (e *Engine) awaitAccepting(m *mastership) {
	for e.lead.master.Load() == m {
		if err := e.endAtStop(e.raft.Barrier(0)).Error(); !errors.Is(err, raft.ErrLeadershipTransferInProgress) {
			return
		}
		// Raft tells nobody when it has given up, so it is asked again.
		select {
		case <-m.lost:
			return
		case <-time.After(acceptingPause):
		}
	}
}

// successor waits until a member answers that can take over, and returns the fittest one.
// With an id, only that member will do. It returns nil if this member is no longer the master.
func (e *Engine) successor(ctx context.Context, m *mastership, id string) (*raft.Server, error) {
	t := e.opts.Transport
	from := t.Stamp()
	// The callers of the master are already waiting, so it keeps its place rather than wait for long.
	timeout := time.NewTimer(settleTimeout)
	defer timeout.Stop()
	for began := time.Now(); ; {
		// Taken before the members are looked at, so that no answer is missed in between.
		changed := t.Changed()
		wanted := func(identity string) bool { return id == "" || raftrpc.NameOf(identity) == id }
		exists := slices.ContainsFunc(e.otherVoters(), func(s raft.Server) bool { return wanted(string(s.ID)) })
		s := e.survey(m.term, 0)
		best, found := e.fittest(s, func(other election.Member) bool {
			// An answer from before the call does not show that the member is still there.
			return wanted(other.ID) && t.Confirmed(other.ID, m.term) > from
		})
		// A fitter member that has answered lately gets a moment to do so again.
		awaited, _ := e.fittest(s, func(other election.Member) bool { return wanted(other.ID) && !other.Behind })
		waits := awaited.ID != "" && s.Fitness(string(awaited.ID)).Compare(s.Fitness(string(best.ID))) > 0 && time.Since(began) < 2*tickEvery
		switch {
		case !exists && id != "":
			return nil, &shard.Error{Code: shard.InvalidConfig, Reason: fmt.Sprintf("there is no other voter named %s", id)}
		case !exists:
			return nil, &shard.Error{Code: shard.InvalidConfig, Reason: "there is no other voter"}
		case found && !waits:
			return &best, nil
		}
		select {
		case <-changed:
		case <-m.lost:
			return nil, nil
		case <-timeout.C:
			why := cmp.Or(id, "each other voter") + " either does not answer, or cannot be called by a majority"
			return nil, &shard.Error{Code: shard.UnreachableReplica, Reason: why}
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-e.stop:
			return nil, errClosed()
		}
	}
}

// awaitSuccessor waits until this member knows the new master, so that it can direct callers there.
// If that takes too long, it is enough that this member is no longer the master.
func (e *Engine) awaitSuccessor(ctx context.Context, m *mastership) error {
	tick := time.NewTicker(2 * time.Millisecond)
	defer tick.Stop()
	timeout := time.NewTimer(2 * e.opts.ElectionTimeout)
	defer timeout.Stop()
	// Stepping down is not enough: until this member knows its successor, it cannot redirect callers.
	for e.lead.master.Load() == m || e.knownMaster() == "" {
		select {
		case <-tick.C:
		case <-timeout.C:
			if e.lead.master.Load() == m {
				return &shard.Error{Code: shard.UnreachableReplica, Reason: "the other member did not take over"}
			}
			// This member has stepped down, which is what the caller needs. An election will do the rest.
			return nil
		case <-ctx.Done():
			return ctx.Err()
		case <-e.stop:
			return errClosed()
		}
	}
	return nil
}
