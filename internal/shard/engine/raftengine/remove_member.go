package raftengine

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftrpc"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

func (e *Engine) RemoveMember(ctx context.Context, id string) error {
	return e.asMaster(ctx, func(m *mastership) error {
		var identities []raft.ServerID
		var remaining []raft.Server
		for _, s := range e.servers() {
			if raftrpc.NameOf(string(s.ID)) == id {
				identities = append(identities, s.ID)
			} else if s.Suffrage == raft.Voter {
				remaining = append(remaining, s)
			}
		}
		if len(identities) == 0 {
			return nil
		}
		// Without a voter the replica set could never elect a master again.
		if len(remaining) == 0 {
			return &shard.Error{Code: shard.InvalidConfig, Reason: fmt.Sprintf("member %s is the last voter", id)}
		}
		if err := e.awaitMajorityOf(ctx, m, remaining); err != nil {
			return err
		}
		if id == e.id() {
			if err := e.checkLinksWithoutMaster(ctx, m); err != nil {
				return err
			}
			// A master never removes itself. If it failed before another member had the entry, it
			// alone would know that it is removed. It would not stand for election, and would
			// refuse its vote to the others because their logs are shorter. So it is the next
			// master that removes it.
			if err := e.handOver(ctx, m, "", false); err != nil && e.lead.master.Load() == m {
				return err
			}
			return e.notMaster()
		}
		for _, identity := range identities {
			if err := e.await(ctx, e.raft.RemoveServer(identity, 0, enqueue(ctx))); err != nil {
				return err
			}
		}
		return nil
	})
}

// awaitMajorityOf waits until most of some voters answer and have caught up. A removal is in force before it is committed, so
// without them it would stop all writes, and could not be taken back.
func (e *Engine) awaitMajorityOf(ctx context.Context, m *mastership, voters []raft.Server) error {
	t := e.opts.Transport
	asked := t.Stamp()
	last := e.raft.LastIndex()
	silence := time.NewTimer(settleTimeout)
	defer silence.Stop()
	for {
		changed := t.Changed()
		var silent []string
		current := 0
		for _, s := range voters {
			self := string(s.ID) == e.Identity()
			if !self && t.Confirmed(string(s.ID), m.term) <= asked {
				silent = append(silent, raftrpc.NameOf(string(s.ID)))
				continue
			}
			if match, _ := t.Progress(string(s.ID), m.term); self || match >= last {
				current++
			}
		}
		if current > len(voters)/2 {
			return nil
		}
		select {
		case <-changed:
		case <-silence.C:
			// Those that answer get for as long as the caller waits.
			if len(voters)-len(silent) <= len(voters)/2 {
				why := fmt.Sprintf("the voters that would remain have no majority without %s, from which no answer comes", strings.Join(silent, " and "))
				return &shard.Error{Code: shard.UnreachableReplica, Reason: why}
			}
		case <-m.lost:
			return e.notMaster()
		case <-ctx.Done():
			return ctx.Err()
		case <-e.stop:
			return errClosed()
		}
	}
}

// checkLinksWithoutMaster returns an error if the others are a majority only by way of this member. Replicas do not call each
// other while all seems well, so this takes a survey.
func (e *Engine) checkLinksWithoutMaster(ctx context.Context, m *mastership) error {
	if len(e.otherVoters()) < 2 {
		return nil
	}
	e.links.surveys.Add(1)
	defer e.links.surveys.Add(-1)
	if !pace.Sleep(ctx, e.patience().SurveyTime()) {
		return ctx.Err()
	}
	from, to, needed := e.survey(m.term, 0).Needs(e.Identity())
	if !needed {
		return nil
	}
	why := fmt.Sprintf("the others have no majority without %s, because %s cannot call %s; repair that link first", e.id(), raftrpc.NameOf(from), raftrpc.NameOf(to))
	return &shard.Error{Code: shard.UnreachableReplica, Reason: why}
}
