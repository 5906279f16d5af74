package raftengine

import (
	"context"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/switchyard-dev/switchyard/internal/shard"
)

func (e *Engine) ReadBarrier(ctx context.Context) error {
	if err := e.mayRead(ctx); err != nil {
		return err
	}
	// A master has applied everything from before its term (see prepare) and acknowledges its own
	// commands only once their rows are visible. So its rows have all that was acknowledged,
	// provided that it still is the master. That is what the other members are asked.
	if e.lead.master.Load() == nil {
		return e.notMaster()
	}
	// No other member can be elected without this one's vote.
	if e.alone() {
		return nil
	}
	return e.awaitRound(ctx, &e.barrier, (*Engine).confirm)
}

// mayRead returns an error if the caller has given up or the engine has ended.
func (e *Engine) mayRead(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if err := e.failure(); err != nil {
		return err
	}
	if e.closing.Load() {
		return errClosed()
	}
	return nil
}

// alone reports whether this member is a majority by itself.
func (e *Engine) alone() bool {
	if e.opts.Transport == nil {
		return true
	}
	voters := 0
	for _, s := range e.raft.GetConfiguration().Configuration().Servers {
		// Non-voters cannot elect another master, so they need not be asked.
		if s.Suffrage == raft.Voter {
			if string(s.ID) != e.Identity() {
				return false
			}
			voters++
		}
	}
	return voters == 1
}

// widenAfter is how long a round waits for the members that it asked first before it asks all of
// them.
const widenAfter = 3 * time.Millisecond

// confirm asks the other voters until a majority has confirmed that this member is the master.
//
// Only answers to requests that were sent after the call count. A voter that answered an earlier
// one may have elected another master since, and that master may have acknowledged writes which are
// missing here. Raft's own check of leadership (VerifyLeader) counts such answers, so it is not used.
func (e *Engine) confirm() error {
	defer e.metrics.barriers.Add(1)
	m := e.lead.master.Load()
	if m == nil {
		return e.notMaster()
	}
	t := e.opts.Transport
	// Requests are numbered in the order in which they are sent. Raft's own heartbeats count as
	// well.
	from := t.Stamp()
	timeout := time.NewTimer(2*e.opts.HeartbeatTimeout + 2*e.opts.ElectionTimeout)
	defer timeout.Stop()
	ask := time.NewTicker(min(e.opts.HeartbeatTimeout/4, tickEvery))
	defer ask.Stop()
	// At first only as many voters are asked as a majority needs, the most recently heard first.
	// That halves the messages of a read. If one of them has just died, the round takes widenAfter
	// longer.
	widen := time.NewTimer(widenAfter)
	defer widen.Stop()
	wide := false
	asking := make(map[raft.ServerID]chan struct{})
	for {
		// Taken before the answers are counted, so that one which arrives during the count ends the
		// wait below.
		changed := t.Changed()
		var others []raft.Server
		voters, agree, asked := 0, 0, 0
		for _, s := range e.servers() {
			if s.Suffrage != raft.Voter {
				continue
			}
			voters++
			if string(s.ID) == e.Identity() || t.Confirmed(string(s.ID), m.term) > from {
				agree++
				continue
			}
			others = append(others, s)
			if c := asking[s.ID]; c != nil && !isClosed(c) {
				asked++
			}
		}
		if agree <= voters/2 {
			slices.SortStableFunc(others, func(a, b raft.Server) int {
				_, ca := t.Progress(string(a.ID), m.term)
				_, cb := t.Progress(string(b.ID), m.term)
				return cb.Compare(ca)
			})
		}
		for _, s := range others {
			if agree > voters/2 || !wide && agree+asked > voters/2 {
				break
			}
			// One request to each member at a time: a member that hangs must not collect
			// goroutines.
			if c := asking[s.ID]; c != nil && !isClosed(c) {
				continue
			}
			c := make(chan struct{})
			asking[s.ID] = c
			asked++
			e.background.Add(1)
			go func() {
				defer e.background.Done()
				defer close(c)
				_ = t.Heartbeat(string(s.ID), string(s.Address), m.term)
			}()
		}
		if agree > voters/2 {
			if e.lead.master.Load() != m {
				return e.notMaster()
			}
			return nil
		}
		select {
		case <-changed:
		case <-ask.C: // asks those again whose request has failed
		case <-widen.C:
			wide = true
		case <-m.lost:
			return e.notMaster()
		case <-e.stop:
			return errClosed()
		case <-timeout.C:
			return &shard.Error{Code: shard.NonMaster, Reason: "cannot reach a majority of the members"}
		}
	}
}
