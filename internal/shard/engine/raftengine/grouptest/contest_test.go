package grouptest

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// b and c stand in one term, and b wins. Raft leaves c a candidate that knows a master. Its log is behind when b dies, so only
// a can be elected, and needs the vote of c.
func TestElection_followsTheDeathOfAMasterThatHasJustWonAContest(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		var contest atomic.Bool
		voteDelay := map[string]time.Duration{"b": 10 * time.Millisecond, "c": 20 * time.Millisecond}
		s := newVirtualSet(t, 3, func(s *virtualSet) {
			s.intercept = func(from, _ string, req, _ any, call func() error) error {
				if _, ok := req.(*v1.RequestVoteRequest); ok && contest.Load() {
					time.Sleep(voteDelay[from])
				}
				return call()
			}
			s.interceptStream = func(_ context.Context, from, to string) error {
				if from == "b" && to == "c" {
					return status.Error(codes.Unavailable, "the entries are late")
				}
				return nil
			}
		})
		term := s.term()

		contest.Store(true)
		stand := &raft.TimeoutNowRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}}
		require.NoError(t, s.members["b"].tr.Deliver(t.Context(), stand))
		require.NoError(t, s.members["c"].tr.Deliver(t.Context(), stand))
		s.awaitMaster("b")
		time.Sleep(detection / 3)
		loser := s.members["c"].engine.Status()
		require.Equal(t, term+1, loser.Term)
		require.Equal(t, "b", loser.Master)
		require.Less(t, loser.Logged, s.members["a"].engine.Status().Logged)

		s.kill("b")
		s.awaitMaster("a")
	})
}

// Both are candidates by the time that they can call each other, so the election begins with the requests that Raft holds.
func TestElection_hasOneCandidateAfterALongSilence(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		s := newVirtualSet(t, 3)
		term := s.term()
		s.setLinksOf("b", linkSilent)
		s.kill("a")
		time.Sleep(10 * detection)

		s.setLinksOf("b", linkWorks)
		s.awaitMaster("b", "c")
		require.Equal(t, term+1, s.term())
	})
}

// The refusal of c comes at once, and the pre-vote of b much later.
func TestElection_waitsForASlowVoterAfterARefusal(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		s := newVirtualSet(t, 5, func(s *virtualSet) {
			s.intercept = func(from, to string, req, _ any, call func() error) error {
				vote, _ := req.(*v1.RequestVoteRequest)
				switch {
				case !vote.GetPreVote():
				case from != "e":
					return status.Error(codes.Unavailable, "only e may stand")
				case to == "c":
					return nil
				case to == "b":
					time.Sleep(detection / 2)
				}
				return call()
			}
		})
		s.kill("a")
		s.awaitMaster("e")
	})
}

// Only c has the last entry, but b is two terms ahead of it, and so refuses its pre-votes.
func TestElection_letsTheMemberWithTheLongestLogCatchUpWithTheTerm(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		s := newVirtualSet(t, 3)
		s.setLinksOf("b", linkRefused)
		require.NoError(t, s.add("a"))
		s.kill("a")
		later := &raft.RequestVoteRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, Addr: []byte("a")}, Term: s.term() + 2, LeadershipTransfer: true}
		require.NoError(t, s.members["b"].tr.Deliver(t.Context(), later))
		time.Sleep(2 * detection)

		s.setLinksOf("b", linkWorks)
		s.awaitMaster("c")
	})
}

func TestElection_waitsForAVoterThatHasReportedASlowDisk(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		const sync = time.Second
		s := newVirtualSet(t, 3, func(s *virtualSet) {
			s.intercept = func(from, _ string, req, reply any, call func() error) error {
				vote, ok := req.(*v1.RequestVoteRequest)
				switch {
				case !ok:
					return call()
				case from == "c":
					return status.Error(codes.Unavailable, "only b may stand")
				case !vote.PreVote:
					time.Sleep(6 * sync)
					return call()
				}
				err := call()
				reply.(*v1.RequestVoteResponse).SyncNanos = int64(sync)
				return err
			}
		})
		term := s.term()
		s.kill("a")
		time.Sleep(6 * sync)
		s.awaitMaster("b")
		require.Equal(t, term+1, s.term())
	})
}

// newSetWithSlowVotes returns five members, of which b stands first when a is lost. It gets the vote of c at once, and the others
// only after wait. From then on any member may stand.
func newSetWithSlowVotes(t *testing.T, wait time.Duration) *virtualSet {
	var stands atomic.Bool
	return newVirtualSet(t, 5, func(s *virtualSet) {
		s.intercept = func(from, to string, req, reply any, call func() error) error {
			vote, ok := req.(*v1.RequestVoteRequest)
			switch {
			case !ok:
				return call()
			case from != "b" && !stands.Load():
				return status.Error(codes.Unavailable, "b stands first")
			case from == "b" && !vote.PreVote && to != "c":
				stands.Store(true)
				time.Sleep(wait)
			}
			err := call()
			// The disks have turned slow since the pre-votes.
			if stands.Load() {
				reply.(*v1.RequestVoteResponse).SyncNanos = int64(time.Second)
			}
			return err
		}
	})
}

func TestElection_isNotUndoneByMembersThatWaitForItsLastVotes(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		const wait = 6 * time.Second
		s := newSetWithSlowVotes(t, wait)
		term := s.term()
		s.kill("a")
		time.Sleep(wait)
		s.awaitMaster("b")
		require.Equal(t, term+1, s.term())
	})
}

func TestElection_followsSoonWhenACandidateGoesSilentWhileItWaitsForVotes(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		s := newSetWithSlowVotes(t, 6*time.Second)
		s.kill("a")
		time.Sleep(2 * time.Second)
		s.setLinksOf("b", linkSilent)
		s.awaitMaster("c", "d", "e")
	})
}

// stallAVoterOfB returns five members. One request to e is lost, so b needs the vote of c, whose slow disk stalls. But b, d and e
// are a majority.
func stallAVoterOfB(t *testing.T, mayStand func(member string, stalled bool) bool) *virtualSet {
	var stalled, lost atomic.Bool
	return newVirtualSet(t, 5, func(s *virtualSet) {
		s.intercept = func(from, to string, req, reply any, call func() error) error {
			vote, ok := req.(*v1.RequestVoteRequest)
			switch {
			case !ok:
				return call()
			case !mayStand(from, stalled.Load()):
				return status.Error(codes.Unavailable, "it is not its turn")
			case !vote.PreVote && to == "c":
				stalled.Store(true)
				<-t.Context().Done()
				return status.Error(codes.Unavailable, "the disk has stalled")
			case !vote.PreVote && to == "e" && !lost.Swap(true):
				return status.Error(codes.Unavailable, "the request is lost")
			}
			err := call()
			if to == "c" {
				reply.(*v1.RequestVoteResponse).SyncNanos = int64(time.Second)
				reply.(*v1.RequestVoteResponse).DiskStalled = stalled.Load()
			}
			return err
		}
	})
}

func TestElection_followsSoonWhenACandidateWaitsForAStalledDisk(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		s := stallAVoterOfB(t, func(member string, stalled bool) bool {
			return member == "b" || (stalled && member != "c")
		})
		s.kill("a")
		s.awaitMaster("b", "d", "e")
	})
}

// The others may lack entries, or wait for an election of their own.
func TestElection_isRepeatedSoonByACandidateThatWaitsForAStalledDisk(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		s := stallAVoterOfB(t, func(member string, _ bool) bool { return member == "b" })
		s.kill("a")
		s.awaitMaster("b")
	})
}

func TestElection_thatIsLostIsRepeatedSoonAlthoughItWasGivenTimeForSlowDisks(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		var refused atomic.Bool
		s := newVirtualSet(t, 3, func(s *virtualSet) {
			s.intercept = func(from, to string, req, reply any, call func() error) error {
				vote, ok := req.(*v1.RequestVoteRequest)
				switch {
				case !ok:
					return call()
				case from == "c":
					return status.Error(codes.Unavailable, "only b may stand")
				case !vote.PreVote && to == "c" && !refused.Swap(true):
					return nil
				}
				err := call()
				reply.(*v1.RequestVoteResponse).SyncNanos = int64(time.Second)
				return err
			}
		})
		s.kill("a")
		time.Sleep(3 * time.Second)
		s.awaitMaster("b")
		require.True(t, refused.Load())
	})
}

func TestHandOver_waitsForTheVoteOfASlowDisk(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		const sync = time.Second
		s := newVirtualSet(t, 3, func(s *virtualSet) {
			s.intercept = func(from, _ string, req, reply any, call func() error) error {
				vote, ok := req.(*v1.RequestVoteRequest)
				switch {
				case !ok:
					return call()
				case from != "b":
					return status.Error(codes.Unavailable, "only b may stand")
				case !vote.PreVote:
					time.Sleep(6 * sync)
					return call()
				}
				err := call()
				reply.(*v1.RequestVoteResponse).SyncNanos = int64(sync)
				return err
			}
		})
		term := s.term()
		_ = s.members["a"].engine.HandOver(t.Context(), "b") // It may give up before the election ends.
		time.Sleep(6 * sync)
		s.awaitMaster("b")
		require.Equal(t, term+1, s.term())
	})
}

func TestHandOver_isNotUndoneByAMasterThatNobodyCanCallWhileASlowDiskVotes(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		const sync = time.Second
		var stood atomic.Value
		s := newVirtualSet(t, 3, func(s *virtualSet) {
			s.intercept = func(from, to string, req, reply any, call func() error) error {
				vote, ok := req.(*v1.RequestVoteRequest)
				switch {
				case !ok || to == "a":
					return call()
				case vote.PreVote && vote.Term > 0 && from != "a":
					return status.Error(codes.Unavailable, "only a may stand without a hand-over")
				case from == "a":
					err := call()
					// Whoever does not stand is the member with the slow disk, and is busy.
					reply.(*v1.RequestVoteResponse).Granted = reply.(*v1.RequestVoteResponse).Granted && stood.Load() == to
					return err
				case !vote.PreVote:
					stood.Store(from)
					time.Sleep(6 * sync)
					return call()
				}
				err := call()
				reply.(*v1.RequestVoteResponse).SyncNanos = int64(sync)
				return err
			}
		})
		term := s.term()
		s.setCallsTo("a", linkRefused)
		time.Sleep(6 * sync)
		s.awaitMaster("b", "c")
		require.Equal(t, term+1, s.term())
	})
}

func TestElection_leavesADeadConnectionAlthoughEachRoundYieldsToAnother(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		s := newVirtualSet(t, 3, func(s *virtualSet) {
			// c keeps asking, and never wins.
			s.intercept = func(from, _ string, req, reply any, call func() error) error {
				err := call()
				if vote, ok := req.(*v1.RequestVoteRequest); ok && vote.PreVote && from == "c" {
					reply.(*v1.RequestVoteResponse).Granted = false
				}
				return err
			}
		})
		// As a master, b connects to c.
		for _, name := range []string{"b", "a"} {
			require.NoError(t, s.members[s.master()].engine.HandOver(t.Context(), name))
			s.awaitMaster(name)
		}
		time.Sleep(time.Second) // b can win only if it has every entry that c has.
		s.net.loseConnections(func(l link) bool { return l == link{"b", "c"} })
		s.kill("a")
		s.awaitMaster("b")
	})
}

func TestElection_withoutPreVotesLeavesAConnectionThatHasDiedSilently(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		s := newVirtualSet(t, 3)
		_, _, err := s.members["b"].tr.Identify("c", "c")
		require.NoError(t, err)
		s.net.loseConnectionsOf("c")
		s.stays("a", 2*recovery)
		term := s.term()
		s.setCallsTo("a", linkSilent)
		stand := &raft.TimeoutNowRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}}
		require.NoError(t, s.members["b"].tr.Deliver(t.Context(), stand))
		time.Sleep(time.Second)
		require.Equal(t, "b", s.master())
		require.Equal(t, term+1, s.term())
	})
}
