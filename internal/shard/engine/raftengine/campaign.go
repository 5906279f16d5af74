package raftengine

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/switchyard-dev/switchyard/internal/shard/engine/election"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftrpc"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// voting is this member's part in elections. It neither stands nor grants a pre-vote while it is busy with a vote.
type voting struct {
	mu    sync.Mutex
	voter election.Voter
	// storing runs while a term or a vote is written, and active since the last step of an election.
	storing, active timer
	held            heldPreVotes
	// announcing has the voters that have yet to answer an announcement.
	announcing sync.Map
}

func (v *voting) busy() bool {
	if v.storing.running() > 0 {
		return true
	}
	since := v.active.running()
	return since > 0 && since < tickEvery
}

// with calls do under the lock.
func (v *voting) with(do func(*election.Voter)) {
	v.mu.Lock()
	defer v.mu.Unlock()
	do(&v.voter)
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

// WouldVote implements raftrpc.Host.
func (e *Engine) WouldVote(candidate string, term, lastIndex, lastTerm uint64) (current uint64, yes bool) {
	r := e.raftUp.Load()
	if r == nil || e.failure() != nil {
		return 0, false
	}
	req := election.Request{Candidate: candidate, Term: term, Last: election.Position{Term: lastTerm, Index: lastIndex}}
	contact := e.lastContact()
	// The vote would follow the log's write in progress, after which the candidate may lack entries.
	busy := e.voting.busy() || e.log.timer.running() > 0 || e.log.syncTimer.running() > 0
	state := election.State{Contact: contact, MasterLost: e.lostAfter(contact), Busy: busy, Last: lastEntry(r), Survey: e.voterSurvey()}
	var verdict election.Verdict
	e.voting.with(func(v *election.Voter) { verdict = v.Answer(req, state, time.Now()) })
	if verdict != election.Granted && term > 0 {
		e.opts.Logger.Debug("this member refuses a pre-vote", "candidate", candidate, "term", term, "reason", verdict)
	}
	return contact.Term, verdict == election.Granted
}

// campaign begins an election if a majority would vote for this member, and so has lost the master too.
func (e *Engine) campaign(ctx context.Context) {
	// All replicas miss their master at the same moment.
	if !pace.Sleep(ctx, rand.N(tickEvery/2)) {
		return
	}
	term := e.raft.CurrentTerm() + 1
	if !e.mayCampaign(term) {
		return
	}
	e.voting.with(func(v *election.Voter) { v.Ask(time.Now()) })
	slowest, won := e.winsPreVote(ctx, term)
	switch {
	case won && e.canStand(term):
		e.expectVoters(slowest)
	case won:
		// Raft first has to end the election that is under way.
		e.changePace((*election.Pace).GiveUp)
		won = false
	}
	won = won && e.mayCampaign(term)
	var stands bool
	e.voting.with(func(v *election.Voter) { stands = v.Finish(won, term, time.Now()) })
	if !stands {
		return
	}
	e.voting.active.begin()
	if err := e.stand(ctx, term); err != nil {
		e.voting.with((*election.Voter).Withdraw)
		e.opts.Logger.Debug("cannot stand for election", "error", err)
		return
	}
	e.announce(ctx, term)
}

// repeatAnnouncement announces this member's election for as long as it can be won. It is called at every tick.
func (e *Engine) repeatAnnouncement(ctx context.Context) {
	if e.raft.State() != raft.Candidate {
		return
	}
	var term uint64
	e.voting.with(func(v *election.Voter) { term = v.Stood() })
	writing := e.voting.storing.running()
	current := e.raft.CurrentTerm()
	storesTerm := term == current+1 && writing > 0
	awaitsVotes := term == current && !e.canStand(term+1)
	e.electionsMu.Lock()
	canWin := e.elections.CanWin(e.opts.ElectionTimeout, e.SyncTime(), writing)
	e.electionsMu.Unlock()
	if canWin && (storesTerm || awaitsVotes) {
		e.announce(ctx, term)
	}
}

// announce tells the voters that this member stands, and learns how slow their disks are. If one does not answer, its connection
// is replaced, which ends the request for its vote too.
func (e *Engine) announce(ctx context.Context, term uint64) {
	e.voting.with(func(v *election.Voter) { v.Announce(time.Now()) })
	others := e.otherVoters()
	for _, voter := range others {
		if _, busy := e.voting.announcing.LoadOrStore(voter.ID, true); busy {
			continue
		}
		e.background.Go(func() {
			defer e.voting.announcing.Delete(voter.ID)
			answer, err := e.opts.Transport.PreVote(ctx, voter, &raft.RequestPreVoteRequest{})
			if err != nil {
				return
			}
			e.changePace(func(p *election.Pace) {
				p.Reported(answer.SyncTime)
				if answer.DiskStalled {
					p.Stalled(term, string(voter.ID), len(others))
				}
			})
		})
	}
}

func (e *Engine) mayCampaign(term uint64) bool {
	contact := e.lastContact()
	var awaits bool
	e.voting.with(func(v *election.Voter) { awaits = v.AwaitsElection(contact, time.Now()) })
	if awaits || e.closing.Load() || !e.MasterLost() || e.voting.busy() {
		return false
	}
	if !e.canStand(term) && !e.doubtsElection(term-1) {
		return false
	}
	return slices.ContainsFunc(e.servers(), func(s raft.Server) bool {
		return s.Suffrage == raft.Voter && string(s.ID) == e.Identity()
	})
}

// preVote is a voter's answer.
type preVote struct {
	voter raft.Server
	raftrpc.PreVoteAnswer
	err error
}

// winsPreVote asks the other voters. While it waits for one, which may be the lost master, it asks those again that have
// refused: they may be ready a moment later. slowest is the longest sync of those in favour.
func (e *Engine) winsPreVote(ctx context.Context, term uint64) (slowest time.Duration, won bool) {
	last := lastEntry(e.raft)
	req := &raft.RequestPreVoteRequest{Term: term, LastLogIndex: last.Index, LastLogTerm: last.Term}
	ctx, cancel := context.WithTimeout(ctx, 2*e.raft.ReloadableConfig().ElectionTimeout)
	defer cancel()
	others := e.otherVoters()
	answers := make(chan preVote, len(others))
	pending := 0
	ask := func(voters []raft.Server) {
		for _, s := range voters {
			pending++
			e.background.Go(func() {
				resp, err := e.opts.Transport.PreVote(ctx, s, req)
				answers <- preVote{s, resp, err}
			})
		}
	}
	asked := time.Now()
	ask(others)
	missing := (len(others) + 1) / 2
	var again []raft.Server
	tick := time.NewTicker(tickEvery)
	defer tick.Stop()
	for pending > 0 {
		select {
		case a := <-answers:
			pending--
			if !e.countPreVote(a, term) {
				again = append(again, a.voter)
				continue
			}
			slowest = max(slowest, a.SyncTime)
			missing--
			if missing == 0 {
				return slowest, true
			}
		case <-tick.C:
			var open, overdue bool
			e.voting.with(func(v *election.Voter) {
				open = v.AskAgain()
				overdue = v.Overdue(asked, time.Now())
			})
			if !open && overdue {
				e.awaitAnswers(answers, pending)
			}
			if !open || !e.mayCampaign(term) {
				return 0, false
			}
			ask(again)
			again = nil
		case <-ctx.Done():
			return 0, false
		case <-e.stop:
			return 0, false
		}
	}
	return 0, false
}

// awaitAnswers lets the requests of a void round end by themselves. Only a timeout replaces a connection that has died silently,
// and meanwhile this member keeps nobody from standing.
func (e *Engine) awaitAnswers(answers <-chan preVote, pending int) {
	for range pending {
		select {
		case <-answers:
		case <-e.stop:
			return
		}
	}
}

// countPreVote takes note of an answer, and reports whether it is in favour.
func (e *Engine) countPreVote(a preVote, term uint64) bool {
	if a.err != nil {
		return false
	}
	if a.Granted {
		return true
	}
	e.voting.with((*election.Voter).Refused)
	if a.Term > term {
		e.voting.held.answer(term, a.RequestPreVoteResponse)
	}
	return false
}
