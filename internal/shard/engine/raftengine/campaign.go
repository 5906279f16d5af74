package raftengine

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftrpc"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// voting is this member's part in elections. It neither stands nor grants a pre-vote while it is busy with a vote.
type voting struct {
	candidacy candidacy
	// storing runs while a term or a vote is written, and active since the last step of an election.
	storing, active timer
	// yielded counts the pre-votes that were granted to members with a lesser identity. It settles crossing requests in the
	// rounds that Raft begins, whose start and end candidacy does not see.
	yielded atomic.Uint64
}

func (v *voting) busy() bool {
	if v.storing.running() > 0 {
		return true
	}
	since := v.active.running()
	return since > 0 && since < tickEvery
}

// otherVoters returns the voters apart from this member.
func (e *Engine) otherVoters() (others []raft.Server) {
	for _, s := range e.servers() {
		if s.Suffrage == raft.Voter && string(s.ID) != e.Identity() {
			others = append(others, s)
		}
	}
	return others
}

// campaign begins an election if a majority would vote for this member, and so has lost the master too.
func (e *Engine) campaign(ctx context.Context) {
	// All replicas miss their master at the same moment.
	if !pace.Sleep(ctx, rand.N(tickEvery/2)) || !e.mayCampaign() {
		return
	}
	term := e.raft.CurrentTerm() + 1
	e.voting.candidacy.ask(time.Now())
	won := e.winsPreVote(term) && e.mayCampaign()
	if !e.voting.candidacy.finish(won, term, time.Now()) {
		return
	}
	e.voting.active.begin()
	// The answers are out of date if Raft is busy for long.
	ctx, cancel := context.WithTimeout(ctx, tickEvery)
	defer cancel()
	if err := e.opts.Transport.Campaign(ctx); err != nil {
		e.voting.candidacy.withdraw()
		e.opts.Logger.Debug("cannot stand for election", "error", err)
	}
}

func (e *Engine) mayCampaign() bool {
	if e.closing.Load() || e.raft.State() != raft.Follower || !e.MasterLost() || e.voting.busy() {
		return false
	}
	return slices.ContainsFunc(e.servers(), func(s raft.Server) bool {
		return s.Suffrage == raft.Voter && string(s.ID) == e.Identity()
	})
}

// winsPreVote asks the other voters. It does not wait for the last answer after a refusal, since a lost master gives none.
func (e *Engine) winsPreVote(term uint64) bool {
	last := lastEntry(e.raft)
	req := &raft.RequestPreVoteRequest{Term: term, LastLogIndex: last.index, LastLogTerm: last.term}
	others := e.otherVoters()
	answers := make(chan bool, len(others))
	ctx, cancel := context.WithTimeout(context.Background(), e.opts.ElectionTimeout)
	defer cancel()
	for _, s := range others {
		e.background.Go(func() {
			resp, err := e.askPreVote(ctx, s, req)
			answers <- err == nil && resp.Granted
			if err == nil && !resp.Granted {
				time.AfterFunc(tickEvery/2, cancel)
			}
		})
	}
	missing := (len(others) + 1) / 2
	for range others {
		select {
		case granted := <-answers:
			if granted {
				missing--
			}
		case <-e.stop:
			return false
		}
		if missing == 0 {
			return true
		}
	}
	return false
}

func (e *Engine) askPreVote(ctx context.Context, voter raft.Server, req *raft.RequestPreVoteRequest) (raft.RequestPreVoteResponse, error) {
	yielded := e.voting.yielded.Load()
	resp, err := e.opts.Transport.PreVote(ctx, voter, req)
	resp.Granted = resp.Granted && e.voting.yielded.Load() == yielded
	return resp, err
}

// preVoteRetrier is the transport as Raft sees it. After a pre-vote has failed, Raft would wait out its election timeout,
// although the voter may be ready a moment later.
type preVoteRetrier struct {
	*raftrpc.Transport
	e *Engine
}

func (t preVoteRetrier) RequestPreVote(id raft.ServerID, address raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) (err error) {
	r := t.e.raftUp.Load()
	if r == nil {
		return errStarting
	}
	ctx, cancel := context.WithTimeout(context.Background(), 2*r.ReloadableConfig().ElectionTimeout)
	defer cancel()
	for {
		*resp, err = t.e.askPreVote(ctx, raft.Server{ID: id, Address: address}, req)
		if resp.Granted || resp.Term > req.Term {
			return err
		}
		if !pace.Sleep(ctx, pace.Jitter(2*tickEvery)) || r.State() != raft.Candidate || r.CurrentTerm() >= req.Term {
			return err
		}
	}
}
