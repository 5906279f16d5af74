package raftengine

import (
	"bytes"
	"io"
	"reflect"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/shard/engine/election"
	"github.com/switchyard-dev/switchyard/internal/test/bubble"
)

// These tests show the behaviour of the bare library on which raft_workarounds.go relies.

const bareTimeout = 10 * time.Second

// bareRaft is member a of a, b and c, in term 1. It is its own transport and stable store, and answers for b and c.
type bareRaft struct {
	*raft.InmemTransport
	raft.StableStore
	raft *raft.Raft
	rpcs chan raft.RPC

	mu   sync.Mutex
	seen bareCalls
	// preVotes and votes say whether b and c grant them.
	preVotes, votes bool
}

// bareCalls is what Raft has sent to b, and stored.
type bareCalls struct {
	preVotes   int
	votes      []raft.RequestVoteRequest
	heartbeats []time.Time
	terms      []termWrite
	// keys has those of all writes.
	keys []string
}

type termWrite struct {
	term, before uint64
	state        raft.RaftState
}

func onBareRaft(t *testing.T, test func(*testing.T, *bareRaft)) {
	bubble.Test(t, func(t *testing.T) {
		store := raft.NewInmemStore()
		snapshots := raft.NewInmemSnapshotStore()
		_, transport := raft.NewInmemTransport("a")
		b := &bareRaft{InmemTransport: transport, StableStore: store, rpcs: make(chan raft.RPC)}
		conf := raft.DefaultConfig()
		conf.LocalID = "a"
		conf.LogOutput = io.Discard
		conf.NoLegacyTelemetry = true
		conf.HeartbeatTimeout = bareTimeout
		conf.ElectionTimeout = bareTimeout
		conf.LeaderLeaseTimeout = bareTimeout
		members := raft.Configuration{Servers: []raft.Server{{ID: "a", Address: "a"}, {ID: "b", Address: "b"}, {ID: "c", Address: "c"}}}
		require.NoError(t, raft.BootstrapCluster(conf, store, store, snapshots, b, members))
		r, err := raft.NewRaft(conf, &raft.MockFSM{}, store, b, snapshots, b)
		require.NoError(t, err)
		b.change(func() { b.raft = r })
		defer func() { require.NoError(t, r.Shutdown().Error()) }()
		test(t, b)
	})
}

func (b *bareRaft) change(do func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	do()
}

func (b *bareRaft) calls() (seen bareCalls) {
	synctest.Wait()
	b.change(func() { seen = b.seen })
	return seen
}

func (b *bareRaft) Consumer() <-chan raft.RPC { return b.rpcs }

func (b *bareRaft) RequestPreVote(id raft.ServerID, _ raft.ServerAddress, _ *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	b.change(func() {
		if id == "b" {
			b.seen.preVotes++
		}
		resp.Granted = b.preVotes
	})
	return nil
}

func (b *bareRaft) RequestVote(id raft.ServerID, _ raft.ServerAddress, req *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	b.change(func() {
		if id == "b" {
			b.seen.votes = append(b.seen.votes, *req)
		}
		resp.Granted = b.votes
	})
	return nil
}

func (b *bareRaft) AppendEntries(id raft.ServerID, _ raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if id == "b" && len(req.Entries) == 0 && req.PrevLogEntry == 0 && req.LeaderCommitIndex == 0 {
		b.change(func() { b.seen.heartbeats = append(b.seen.heartbeats, time.Now()) })
	}
	*resp = raft.AppendEntriesResponse{Term: req.Term, Success: true}
	return nil
}

func (b *bareRaft) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

func (b *bareRaft) Set(key, value []byte) error {
	b.change(func() { b.seen.keys = append(b.seen.keys, string(key)) })
	return b.StableStore.Set(key, value)
}

func (b *bareRaft) SetUint64(key []byte, v uint64) error {
	b.change(func() {
		b.seen.keys = append(b.seen.keys, string(key))
		if b.raft != nil && bytes.Equal(key, keyTerm) {
			b.seen.terms = append(b.seen.terms, termWrite{term: v, before: b.raft.CurrentTerm(), state: b.raft.State()})
		}
	})
	return b.StableStore.SetUint64(key, v)
}

func bareHeader(from string) raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(from), Addr: []byte(from)}
}

func (b *bareRaft) receive(command any) any {
	answer := make(chan raft.RPCResponse, 1)
	b.rpcs <- raft.RPC{Command: command, RespChan: answer}
	defer synctest.Wait()
	return (<-answer).Response
}

func (b *bareRaft) timeoutNow() { b.receive(&raft.TimeoutNowRequest{RPCHeader: bareHeader("a")}) }

func (b *bareRaft) hearMaster(term uint64) {
	b.receive(&raft.AppendEntriesRequest{RPCHeader: bareHeader("b"), Term: term})
}

func (b *bareRaft) awaitPreVotes(n int) {
	for b.calls().preVotes < n {
		time.Sleep(tickEvery)
	}
}

func (b *bareRaft) elect(t *testing.T) {
	b.change(func() { b.votes = true })
	b.timeoutNow()
	require.Equal(t, raft.Leader, b.raft.State())
}

func TestLibrary_timeoutNowMakesOnlyAFollowerStand(t *testing.T) {
	onBareRaft(t, func(t *testing.T, b *bareRaft) {
		b.hearMaster(1)
		b.timeoutNow()
		require.Zero(t, b.calls().preVotes)
		require.Len(t, b.calls().votes, 1)
		require.True(t, b.calls().votes[0].LeadershipTransfer)

		b.awaitPreVotes(1)
		b.timeoutNow()
		require.Len(t, b.calls().votes, 1)
	})
}

func TestLibrary_asksForPreVotesOncePerTimeout(t *testing.T) {
	onBareRaft(t, func(t *testing.T, b *bareRaft) {
		b.awaitPreVotes(1)
		b.change(func() { b.preVotes = true })
		time.Sleep(bareTimeout - 2*tickEvery)
		require.Equal(t, 1, b.calls().preVotes)
		require.Equal(t, raft.Candidate, b.raft.State())
		require.EqualValues(t, 1, b.raft.CurrentTerm())

		time.Sleep(bareTimeout + 2*tickEvery)
		require.NotEmpty(t, b.calls().votes, "it asks again within two timeouts, and then stands")
	})
}

func TestLibrary_waitsOutAnElectionThatIsLost(t *testing.T) {
	onBareRaft(t, func(t *testing.T, b *bareRaft) {
		b.timeoutNow()
		time.Sleep(bareTimeout - tickEvery)
		require.Len(t, b.calls().votes, 1)
		require.Zero(t, b.calls().preVotes)
		require.Equal(t, raft.Candidate, b.raft.State())
	})
}

type unwritableStore struct{ raft.StableStore }

func (unwritableStore) SetUint64([]byte, uint64) error { return io.ErrShortWrite }

func TestLibrary_panicsAtItsStartIfItCannotStoreItsTerm(t *testing.T) {
	store := raft.NewInmemStore()
	_, transport := raft.NewInmemTransport("a")
	conf := raft.DefaultConfig()
	conf.LocalID = "a"
	require.Panics(t, func() {
		_, _ = raft.NewRaft(conf, &raft.MockFSM{}, store, unwritableStore{store}, raft.NewInmemSnapshotStore(), transport)
	})
}

func TestLibrary_leavesTheLoserOfAContestACandidateWithAMaster(t *testing.T) {
	onBareRaft(t, func(t *testing.T, b *bareRaft) {
		b.timeoutNow()
		b.hearMaster(2)
		time.Sleep(10 * bareTimeout)
		_, master := b.raft.LeaderWithID()
		require.Equal(t, raft.Candidate, b.raft.State())
		require.EqualValues(t, "b", master)
	})
}

// The server of raftrpc relies on this.
func TestLibrary_votesDespiteAMasterOnlyInAHandOverAndForAStrangerOnlyWithoutItsID(t *testing.T) {
	onBareRaft(t, func(t *testing.T, b *bareRaft) {
		grants := func(from raft.RPCHeader, handOver bool) bool {
			req := &raft.RequestVoteRequest{RPCHeader: from, Term: 2, LastLogIndex: 1, LastLogTerm: 1, LeadershipTransfer: handOver}
			return b.receive(req).(*raft.RequestVoteResponse).Granted
		}
		b.hearMaster(1)
		nameless := bareHeader("d")
		nameless.ID = nil
		require.False(t, grants(nameless, false))
		require.False(t, grants(bareHeader("d"), true))
		require.True(t, grants(nameless, true))
	})
}

func TestLibrary_storesItsTermAsACandidateAndAgainAsAFollower(t *testing.T) {
	onBareRaft(t, func(t *testing.T, b *bareRaft) {
		b.timeoutNow()
		b.awaitPreVotes(1)
		b.hearMaster(2)
		require.Equal(t, []termWrite{{term: 2, before: 1, state: raft.Candidate}, {term: 2, before: 2, state: raft.Follower}}, b.calls().terms)
	})
}

func TestLibrary_storesAVoteInTwoCalls(t *testing.T) {
	onBareRaft(t, func(t *testing.T, b *bareRaft) {
		before := len(b.calls().keys)
		b.timeoutNow()
		require.Equal(t, []string{string(keyTerm), string(keyVoteTerm), "LastVoteCand"}, b.calls().keys[before:])
	})
}

func TestLibrary_restartsItsTimersOnlyForAShorterHeartbeatTimeout(t *testing.T) {
	onBareRaft(t, func(t *testing.T, b *bareRaft) {
		e := &Engine{raft: b.raft, opts: Options{HeartbeatTimeout: bareTimeout}}
		require.NoError(t, e.restartTimers(bareTimeout))
		require.Equal(t, 1, b.calls().preVotes, "a follower checks at once")

		require.NoError(t, e.restartTimers(10*bareTimeout))
		time.Sleep(3 * bareTimeout)
		require.Equal(t, 1, b.calls().preVotes, "a candidate takes the new timeout")

		require.NoError(t, e.setElectionTimeout(bareTimeout))
		time.Sleep(3 * bareTimeout)
		require.Equal(t, 1, b.calls().preVotes, "a new election timeout alone changes no timer")
	})
}

func TestLibrary_spacesHeartbeatsByItsOwnTimeout(t *testing.T) {
	onBareRaft(t, func(t *testing.T, b *bareRaft) {
		b.elect(t)
		time.Sleep(3 * bareTimeout)
		times := b.calls().heartbeats
		var gaps []time.Duration
		for i := 1; i < len(times); i++ {
			gaps = append(gaps, times[i].Sub(times[i-1]))
		}
		require.GreaterOrEqual(t, slices.Min(gaps), bareTimeout/10)
		require.LessOrEqual(t, slices.Max(gaps), bareTimeout/5)
	})
}

func TestLibrary_leavesShutdownChOfItsFuturesUnset(t *testing.T) {
	onBareRaft(t, func(t *testing.T, b *bareRaft) {
		for _, f := range []raft.Future{b.raft.Barrier(0), b.raft.LeadershipTransferToServer("b", "b"), b.raft.AddVoter("d", "d", 0, 0)} {
			field := reflect.Indirect(reflect.ValueOf(f)).FieldByName("ShutdownCh")
			require.True(t, field.CanSet(), "%T", f)
			require.True(t, field.IsNil(), "%T", f)
		}
	})
}

func TestLibrary_tellsItsLastTermOnlyInStats(t *testing.T) {
	onBareRaft(t, func(t *testing.T, b *bareRaft) {
		b.elect(t)
		require.NoError(t, b.raft.Apply(nil, 0).Error())
		require.Equal(t, election.Position{Term: 2, Index: 3}, lastEntry(b.raft))
		require.NoError(t, b.raft.Snapshot().Error())
		require.Equal(t, "3", b.raft.Stats()["last_snapshot_index"])
		require.Equal(t, "2", b.raft.Stats()["last_snapshot_term"])

		for method := range reflect.TypeOf(b.raft).Methods() {
			require.NotRegexp(t, "Last.*(Term|Entry|Log)", method.Name)
		}
	})
}

func TestLibrary_commitsEntriesBeyondThoseOfARequest(t *testing.T) {
	for name, c := range map[string]struct {
		amend     func(*raft.AppendEntriesRequest)
		committed uint64
	}{
		"as it is": {func(*raft.AppendEntriesRequest) {}, 3},
		"amended":  {new(Engine).Amend, 2},
	} {
		t.Run(name, func(t *testing.T) {
			onBareRaft(t, func(t *testing.T, b *bareRaft) {
				send := func(from string, term, committed uint64, entries ...*raft.Log) {
					req := &raft.AppendEntriesRequest{RPCHeader: bareHeader(from), Term: term, PrevLogEntry: 1, PrevLogTerm: 1, Entries: entries, LeaderCommitIndex: committed}
					c.amend(req)
					require.True(t, b.receive(req).(*raft.AppendEntriesResponse).Success)
				}
				shared, lost := &raft.Log{Index: 2, Term: 2}, &raft.Log{Index: 3, Term: 2}
				send("b", 2, 1, shared, lost)
				// The next master has another entry 3, which it has yet to send.
				send("c", 3, 10, shared)
				require.Equal(t, c.committed, b.raft.CommitIndex(), "a deposed master's entry is committed")
			})
		})
	}
}
