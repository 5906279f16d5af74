package raftengine

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/switchyard-dev/switchyard/internal/base/cadence"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftrpc"
)

// The master reconciles the members of its replica set with what is wanted. The address of each
// member says whether it should vote. A member that should and does not yet gets its vote once it
// has caught up. A member that answers under another identity than the replica set knows has lost
// its data: the master adds the new identity, without a vote, and removes the old one. It uses only
// Raft's own configuration changes, one at a time, so it is as safe as they are, and the next
// master resumes wherever this one stopped.

const (
	// reconcileInterval is how often the master checks its members, and promoteInterval how often
	// while one is about to get its vote.
	reconcileInterval = 250 * time.Millisecond
	promoteInterval   = 5 * time.Millisecond
	// lostAfter is how long a member must have been silent before the master asks which identity
	// answers under its name.
	lostAfter = time.Second
	// changeTimeout bounds one change of the members.
	changeTimeout = 10 * time.Second
)

// observed is what the master knows of one server of its replica set.
type observed struct {
	raft.Server
	// Answers is the identity that answers under the server's name. It is empty if the server
	// itself has been heard recently, or if nothing answers.
	Answers string
	// CaughtUp means that the replica set would not have to wait for this server if it had a vote.
	CaughtUp bool
}

// memberChange is one change of the members; its zero value is none.
type memberChange struct {
	do      raft.ConfigurationChangeCommand
	id      raft.ServerID
	address raft.ServerAddress
	why     string
}

// nextChange returns the change of the members that is due, if any. self is the master. It is a
// pure function, so the tests can explore every order of events with it.
func nextChange(self raft.ServerID, servers []observed) (a memberChange, due bool) {
	known, named := make(map[string]bool, len(servers)), make(map[string]int, len(servers))
	for _, s := range servers {
		known[string(s.ID)] = true
		named[raftrpc.NameOf(string(s.ID))]++
	}
	for _, s := range servers {
		votes, wanted := s.Suffrage == raft.Voter, raftrpc.WantsVote(s.Server)
		switch {
		case s.ID == self:
		case raftrpc.NameOf(string(s.ID)) == raftrpc.NameOf(string(self)):
			// The master was taken for lost, and has come back with its data. The identity that was
			// to replace it no longer exists, so it would never answer, and would stay a member
			// forever.
			return memberChange{raft.RemoveServer, s.ID, "", "the member it was to replace is back"}, true
		case s.Answers != "" && s.Answers != string(s.ID) && !known[s.Answers]:
			// The new identity is added before the old one is removed. If the master fails in
			// between, the next one can see that this member is being replaced. The other way
			// round, the member would simply be missing.
			return memberChange{raft.AddNonvoter, raft.ServerID(s.Answers), raftrpc.ServerAddress(raftrpc.AddressOf(s.Address), s.Answers, wanted), "it lost its data and starts as a new member"}, true
		case s.Answers != "" && s.Answers != string(s.ID):
			// The old identity's vote is lost in any case. Removing it can only make the majority
			// smaller.
			return memberChange{raft.RemoveServer, s.ID, "", "its data was lost"}, true
		case votes && !wanted:
			return memberChange{raft.DemoteVoter, s.ID, "", "it is configured as a non-voter"}, true
		case !votes && wanted && s.CaughtUp && named[raftrpc.NameOf(string(s.ID))] == 1:
			// Until the old identity is gone, the new one gets no vote: one member must never have
			// two.
			return memberChange{raft.AddVoter, s.ID, s.Address, "it has caught up"}, true
		}
	}
	return memberChange{}, false
}

// rounds decides when a server has caught up. In each round it has to get everything that was in
// the master's log when the round began. It has caught up when a round was short, because then it
// will not hold up commits for longer. After many rounds it counts as caught up in any case, since
// writes may never pause.
type rounds struct {
	target uint64
	began  time.Time
	count  int
}

const (
	shortRound = 200 * time.Millisecond
	mostRounds = 10
)

// reached records that a server has the log up to match, and the master up to last. It reports
// whether the server has caught up.
func (r *rounds) reached(match, last uint64, now time.Time) bool {
	if r.target == 0 {
		r.target, r.began = last, now
	}
	if match < r.target {
		return false
	}
	// Under load a server never quite reaches the end of the log. As in section 4.2.1 of the Raft dissertation, a
	// short round shows that it is close enough not to delay commits once it votes.
	if now.Sub(r.began) <= shortRound || r.count >= mostRounds {
		return true
	}
	*r = rounds{target: last, began: now, count: r.count + 1}
	return match >= last
}

// reconciler is the master's memory between two looks at the members.
type reconciler struct {
	at     *mastership
	since  time.Time
	rounds map[raft.ServerID]*rounds
}

// reconcileMembers makes the changes that are due while this member is the master.
func (e *Engine) reconcileMembers() {
	defer e.background.Done()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	e.background.Go(func() {
		select {
		// A change may wait for a majority that never comes. Close must not wait with it.
		case <-e.stop:
			cancel()
		case <-ctx.Done():
		}
	})
	var c reconciler
	wait := time.NewTimer(reconcileInterval)
	defer wait.Stop()
	for {
		select {
		case <-wait.C:
		case <-e.reconcile:
		case <-e.stop:
			return
		}
		next := cadence.Until(reconcileInterval)
		if m := e.lead.master.Load(); m == nil {
			c = reconciler{}
		} else {
			// A new term starts from scratch: what was measured as an earlier master is out of
			// date.
			if c.at != m {
				c = reconciler{at: m, since: time.Now(), rounds: make(map[raft.ServerID]*rounds)}
			}
			if e.reconcileOnce(ctx, &c) {
				next = promoteInterval
			}
		}
		wait.Reset(next)
	}
}

// reconcileOnce makes the change that is due, if any, and reports whether to look again soon.
func (e *Engine) reconcileOnce(ctx context.Context, c *reconciler) (soon bool) {
	servers := e.observe(c)
	a, due := nextChange(raft.ServerID(e.Identity()), servers)
	if !due {
		return len(c.rounds) > 0
	}
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	err := e.asMaster(ctx, func(*mastership) error {
		// While this waited for its turn, another change may have been made. Then nextChange has to
		// decide again.
		now := e.raft.GetConfiguration()
		if !sameServers(now.Configuration().Servers, servers) {
			return nil
		}
		var f raft.Future
		// Raft makes the change only if its configuration is still the one at this index. So even a
		// change that slips in now cannot be overwritten.
		switch at := now.Index(); a.do {
		case raft.AddNonvoter:
			f = e.raft.AddNonvoter(a.id, a.address, at, enqueue(ctx))
		case raft.AddVoter:
			f = e.raft.AddVoter(a.id, a.address, at, enqueue(ctx))
		case raft.DemoteVoter:
			f = e.raft.DemoteVoter(a.id, at, enqueue(ctx))
		default:
			f = e.raft.RemoveServer(a.id, at, enqueue(ctx))
		}
		if err := e.await(ctx, f); err != nil {
			return err
		}
		e.opts.Logger.Info("group membership changed", "member", raftrpc.NameOf(string(a.id)), "identity", a.id, "change", a.do.String(), "reason", a.why)
		return nil
	})
	if err != nil && ctx.Err() == nil && e.lead.master.Load() == c.at {
		e.opts.Logger.Warn("cannot change group membership; retrying", "member", raftrpc.NameOf(string(a.id)), "change", a.do.String(), "reason", a.why, "error", err)
		return false
	}
	return true
}

// reconcileNow wakes reconcileMembers.
func (e *Engine) reconcileNow() {
	select {
	case e.reconcile <- struct{}{}:
	default:
	}
}

func sameServers(now []raft.Server, seen []observed) bool {
	if len(now) != len(seen) {
		return false
	}
	for i := range now {
		if now[i] != seen[i].Server {
			return false
		}
	}
	return true
}

// observe collects what the master knows about the servers, and asks which identity answers in the
// place of those that are silent.
func (e *Engine) observe(c *reconciler) []observed {
	now, last := time.Now(), e.raft.LastIndex()
	servers := e.servers()
	out := make([]observed, len(servers))
	catching := make(map[raft.ServerID]*rounds)
	var asking sync.WaitGroup
	for i, s := range servers {
		out[i].Server = s
		if string(s.ID) == e.Identity() {
			continue
		}
		match, contact := e.opts.Transport.Progress(string(s.ID), c.at.term)
		// A new master has not heard from anyone yet. It must not take all members for lost at
		// once.
		if contact.Before(c.since) {
			contact = c.since
		}
		if now.Sub(contact) > lostAfter {
			// All are asked at the same time, since each may take until its timeout. Every
			// goroutine writes only to its own element.
			asking.Go(func() {
				identity, group, err := e.opts.Transport.Identify(raftrpc.NameOf(string(s.ID)), raftrpc.AddressOf(s.Address))
				// A node with the data of another replica set does not replace a member of this
				// one.
				if err == nil && identity != string(s.ID) && (group == "" || group == e.Group()) {
					out[i].Answers = identity
				}
			})
			continue
		}
		if s.Suffrage != raft.Voter && raftrpc.WantsVote(s) {
			r := c.rounds[s.ID]
			if r == nil {
				r = new(rounds)
			}
			catching[s.ID] = r
			out[i].CaughtUp = match > 0 && r.reached(match, last, now)
		} else if _, ok := e.opts.Transport.Rebuild(string(s.ID)); ok && match >= e.snaps.newestIndex() {
			// From here on, the log that is kept for any member is enough.
			e.opts.Transport.EndRebuild(string(s.ID))
		}
	}
	asking.Wait()
	c.rounds = catching
	return out
}
