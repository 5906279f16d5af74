package raftengine

import (
	"bytes"
	"context"
	"errors"
	"reflect"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/switchyard-dev/switchyard/internal/shard/engine/election"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftrpc"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/wal"
)

// This file has what relies on how hashicorp/raft works inside. Each workaround names the test that shows the behaviour on the
// bare library. If a new version fails one, change or remove that workaround.

// stand makes Raft begin an election that has won its round of pre-votes. Raft has no call for that.
//
// A follower gets the message with which a master hands over, in its own name. A candidate ignores that message, but is waiting
// for pre-votes, and gets those. See TestLibrary_timeoutNowMakesOnlyAFollowerStand.
func (e *Engine) stand(ctx context.Context, term uint64) error {
	if e.raft.State() == raft.Candidate {
		if !e.voting.held.answer(term, raft.RequestPreVoteResponse{Term: term, Granted: true}) {
			return errors.New("no request for a pre-vote is waiting")
		}
		return nil
	}
	// The pre-votes are out of date if Raft is busy for long.
	ctx, cancel := context.WithTimeout(ctx, tickEvery)
	defer cancel()
	self := []byte(e.Identity())
	return e.opts.Transport.Deliver(ctx, &raft.TimeoutNowRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: self, Addr: self}})
}

// canStand reports whether stand would work for that term. It would not while an election is under way.
func (e *Engine) canStand(term uint64) bool {
	state := e.raft.State()
	return e.raft.CurrentTerm()+1 == term && (state == raft.Follower || (state == raft.Candidate && e.voting.held.term.Load() == term))
}

// preVoteHolder is the transport as Raft sees it. Raft's own requests for pre-votes are never sent. They wait for the outcome of
// campaign, so that one rule decides who stands. Raft would ask each voter only once in an election timeout, and knows no
// tie-breaker. See TestLibrary_asksForPreVotesOncePerTimeout.
type preVoteHolder struct {
	*raftrpc.Transport
	e *Engine
}

// heldPreVotes connects Raft's waiting requests with campaign.
type heldPreVotes struct {
	// term is that of the latest request.
	term    atomic.Uint64
	answers chan heldAnswer
}

type heldAnswer struct {
	term uint64
	resp raft.RequestPreVoteResponse
}

// answer ends all waiting requests, and reports whether one was for that term. A response with a later term makes Raft adopt it.
func (h *heldPreVotes) answer(term uint64, resp raft.RequestPreVoteResponse) (taken bool) {
	for {
		select {
		case h.answers <- heldAnswer{term, resp}:
			taken = h.term.Load() == term
		default:
			return taken
		}
	}
}

func (t preVoteHolder) RequestPreVote(_ raft.ServerID, _ raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	r := t.e.raftUp.Load()
	if r == nil {
		return errStarting
	}
	held := &t.e.voting.held
	held.term.Store(req.Term)
	// By then Raft has given up on this request, and made another.
	began := time.Now()
	left := func() time.Duration { return 2*r.ReloadableConfig().ElectionTimeout - time.Since(began) }
	timeout := time.NewTimer(left())
	defer timeout.Stop()
	// Raft's shutdown waits for this call, and tells nobody that it has begun.
	tick := time.NewTicker(2 * tickEvery)
	defer tick.Stop()
	for r.State() == raft.Candidate && r.CurrentTerm() < req.Term {
		select {
		case a := <-held.answers:
			if a.term == req.Term {
				*resp = a.resp
			}
			return nil
		case <-timeout.C:
			// The election timeout may have grown.
			if left() <= 0 {
				return nil
			}
			timeout.Reset(left())
		case <-tick.C:
		}
	}
	return nil
}

// RequestVote counts refusals. Raft waits out an election that it cannot win any more, and that may have been given a long time.
// See TestLibrary_waitsOutAnElectionThatIsLost.
func (t preVoteHolder) RequestVote(id raft.ServerID, address raft.ServerAddress, req *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	err := t.Transport.RequestVote(id, address, req, resp)
	if (err != nil || !resp.Granted) && t.e.raftUp.Load() != nil && !t.e.closing.Load() {
		others := len(t.e.otherVoters())
		t.e.changePace(func(p *election.Pace) { p.Refused(req.Term, others) })
	}
	return err
}

// watchesMaster reports whether a member in that state may have a master to lose. A candidate may: Raft leaves the loser of a
// contest a candidate, and never clears the winner's name. See TestLibrary_leavesTheLoserOfAContestACandidateWithAMaster.
func watchesMaster(state raft.RaftState) bool {
	return state == raft.Follower || state == raft.Candidate
}

// Amend implements raftrpc.Host. It lets a request commit only what it shows to be the master's. Raft would commit up to the end of
// this member's log, where a deposed master's entries may follow. See TestLibrary_commitsEntriesBeyondThoseOfARequest.
func (e *Engine) Amend(req *raft.AppendEntriesRequest) {
	req.LeaderCommitIndex = min(req.LeaderCommitIndex, req.PrevLogEntry+uint64(len(req.Entries)))
}

// newRaft starts Raft. That stores its term again before anything runs, and panics if the disk fails then. See
// TestLibrary_panicsAtItsStartIfItCannotStoreItsTerm.
func (e *Engine) newRaft(conf *raft.Config, transport raft.Transport) (r *raft.Raft, err error) {
	defer func() {
		if failure := e.failed.Load(); failure != nil && recover() != nil {
			err = failure.Err
		}
	}()
	return raft.NewRaft(conf, e.fsm, &stubLog{timedLog: e.log}, fatalStable{voteStore{e.stable, e}, e}, e.snaps, transport)
}

// These are where Raft keeps its term, and the term of its last vote.
var (
	keyTerm     = []byte("CurrentTerm")
	keyVoteTerm = []byte("LastVoteTerm")
)

// voteStore watches the writes of Raft's term and vote. They are the only early sign that an election has begun, and most of
// its time on a slow disk. See TestLibrary_storesItsTermAsACandidateAndAgainAsAFollower.
type voteStore struct {
	raft.StableStore
	e *Engine
}

func (s voteStore) Set(key, value []byte) error {
	return s.e.timeVoteWrite(func() error { return s.StableStore.Set(key, value) })
}

func (s voteStore) SetUint64(key []byte, v uint64) error {
	// The candidate follows at once, and one write for both makes an election a third shorter. See TestLibrary_storesAVoteInTwoCalls.
	if file, ok := s.StableStore.(*wal.Stable); ok && bytes.Equal(key, keyVoteTerm) {
		file.StageUint64(key, v)
		return nil
	}
	if r := s.e.raftUp.Load(); r != nil && bytes.Equal(key, keyTerm) {
		// A candidate that hears from a master stores its term again, and would answer no heartbeat meanwhile.
		if v == r.CurrentTerm() {
			return nil
		}
		if r.State() == raft.Candidate {
			s.e.voting.with(func(voter *election.Voter) { voter.Stand(v, time.Now()) })
		}
	}
	return s.e.timeVoteWrite(func() error { return s.StableStore.SetUint64(key, v) })
}

// restartTimers makes a follower check for its master at once, and a candidate use a new timeout for the current election. Raft
// has no call for that, but does both when its heartbeat timeout is shortened. So that is made longer and then shorter again.
// See TestLibrary_restartsItsTimersOnlyForAShorterHeartbeatTimeout.
func (e *Engine) restartTimers(electionTimeout time.Duration) error {
	rc := e.raft.ReloadableConfig()
	rc.HeartbeatTimeout = e.opts.HeartbeatTimeout + time.Millisecond
	// Raft refuses an election timeout below the heartbeat timeout.
	rc.ElectionTimeout = electionTimeout + time.Millisecond
	if err := e.raft.ReloadConfig(rc); err != nil {
		return err
	}
	return e.setElectionTimeout(electionTimeout)
}

// sendHeartbeats sends each member a heartbeat, unless the last one is still under way. It is called at every tick.
//
// Raft's own are up to a fifth of this member's timeout apart. That is too rare for a replica with a shorter timeout, or of an
// older release, and for one that is to notice soon that this process has ended. See TestLibrary_spacesHeartbeatsByItsOwnTimeout.
func (e *Engine) sendHeartbeats() {
	term := e.raft.CurrentTerm()
	if e.opts.Transport == nil || e.opts.HeartbeatTimeout/5 <= tickEvery || !e.Leads(term) {
		return
	}
	for _, s := range e.servers() {
		if string(s.ID) != e.Identity() {
			e.sendHeartbeat(s, term)
		}
	}
}

func (e *Engine) sendHeartbeat(to raft.Server, term uint64) {
	if _, busy := e.lead.heartbeats.LoadOrStore(to.ID, true); busy {
		return
	}
	e.background.Go(func() {
		defer e.lead.heartbeats.Delete(to.ID)
		_ = e.opts.Transport.RegularHeartbeat(to, term) // The next tick tries again.
	})
}

// endAtStop makes a future of Raft fail with raft.ErrRaftShutdown once the engine has stopped Raft.
//
// Raft never answers a request that is in one of its buffered channels when it shuts down: a transfer
// of leadership, a barrier, or a committed change of members on its way to the fsm. Its futures have
// the field ShutdownCh for that case, but Raft sets it only on a few internal ones. The field is
// exported and the types are not, so it takes reflection to reach it. Only Error reads it.
// See TestLibrary_leavesShutdownChOfItsFuturesUnset.
func (e *Engine) endAtStop(f raft.Future) raft.Future {
	// A future without the field already has its answer.
	if field := reflect.Indirect(reflect.ValueOf(f)).FieldByName("ShutdownCh"); field.CanSet() {
		field.Set(reflect.ValueOf(e.stop))
	}
	return f
}

// lastEntry returns the end of Raft's log. Raft offers the terms of its last entries only as text. See
// TestLibrary_tellsItsLastTermOnlyInStats.
func lastEntry(r *raft.Raft) election.Position {
	stats := r.Stats()
	number := func(name string) uint64 {
		n, _ := strconv.ParseUint(stats[name], 10, 64) // Raft wrote it
		return n
	}
	last := election.Position{Index: number("last_log_index"), Term: number("last_log_term")}
	// Right after an installed snapshot the log is empty, and the snapshot is the end of the log.
	if at := number("last_snapshot_index"); at > last.Index {
		return election.Position{Index: at, Term: number("last_snapshot_term")}
	}
	return last
}
