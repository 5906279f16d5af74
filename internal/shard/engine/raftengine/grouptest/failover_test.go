package grouptest

import (
	"context"
	"math"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftengine"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

// longTimeouts makes a member wait for a silent master as long as a test waits for anything.
func longTimeouts(o raftengine.Options) raftengine.Options {
	o.HeartbeatTimeout = waitLimit
	o.ElectionTimeout = waitLimit
	return o
}

func TestElection_doesNotWaitForAMasterWhosePortRefuses(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		g, _ := newFaultyGroup(t, 3, longTimeouts)
		g.add("a")
		g.wantEverywhere([]string{"a"})

		g.master().kill()
		g.add("b")
		g.wantEverywhere([]string{"a", "b"})
	})
}

// heldVotes holds back requests for votes until release is closed, and lets pre-votes pass.
type heldVotes struct {
	release chan struct{}
	mu      sync.Mutex
	// candidates have asked for a vote, and preVotes counts the answers to pre-votes since the first did.
	candidates map[string]bool
	preVotes   int
}

func (s *heldVotes) seen() (candidates, preVotes int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.candidates), s.preVotes
}

func (s *heldVotes) send(ctx context.Context, req *v1.RequestVoteRequest, send func() error) error {
	if req.GetPreVote() {
		err := send()
		s.mu.Lock()
		defer s.mu.Unlock()
		if err == nil && len(s.candidates) > 0 {
			s.preVotes++
		}
		return err
	}
	s.mu.Lock()
	s.candidates[req.GetSender().GetFrom()] = true
	s.mu.Unlock()
	select {
	case <-s.release:
		return send()
	case <-ctx.Done():
		return ctx.Err()
	}
}

func TestElection_hasOneCandidateWhileItsVotesAreSlow(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		var slow atomic.Pointer[heldVotes]
		intercept := func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, next grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			send := func() error { return next(ctx, method, req, reply, cc, opts...) }
			if vote, ok := req.(*v1.RequestVoteRequest); ok && slow.Load() != nil {
				return slow.Load().send(ctx, vote, send)
			}
			return send()
		}
		g := newGroupOf(t, 3, func(m *member) {
			m.options = longTimeouts
			m.dial = []grpc.DialOption{grpc.WithUnaryInterceptor(intercept)}
		})
		g.add("a")
		g.wantEverywhere([]string{"a"})

		votes := &heldVotes{release: make(chan struct{}), candidates: map[string]bool{}}
		slow.Store(votes)
		g.master().kill()
		await.True(t, "the other member has tried to stand", func() bool {
			candidates, preVotes := votes.seen()
			return candidates > 1 || preVotes >= 5
		})
		candidates, _ := votes.seen()
		close(votes.release)
		require.Equal(t, 1, candidates)
		g.add("b")
		g.wantEverywhere([]string{"a", "b"})
	})
}

func TestElection_isCalledByAMasterWhoseDiskStalls(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		g, disks := newFaultyGroup(t, 3, func(o raftengine.Options) raftengine.Options {
			o.StallTimeout = 2 * time.Second
			return longTimeouts(o)
		})
		g.add("a")
		g.wantEverywhere([]string{"a"})

		old := g.master()
		release := disks[old].hangs()
		defer release()
		answer := make(chan error, 1)
		go func() { answer <- old.propose("b") }()
		require.NotSame(t, old, g.master(old))
		release()
		<-answer
		g.wantEverywhere([]string{"a", "b"})
	})
}

func TestStall_keepsAMemberFromPromisingItsVote(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		g, disks := newFaultyGroup(t, 3, func(o raftengine.Options) raftengine.Options { return o })
		g.add("a")
		g.wantEverywhere([]string{"a"})
		stalled := g.replica()
		master := g.master()
		promises := func() bool {
			// A master's own request is never refused for its sake.
			_, yes := stalled.engine.WouldVote(master.engine.Identity(), math.MaxUint32, math.MaxUint32, math.MaxUint32)
			return yes
		}
		await.True(t, "it promises its vote", promises)

		release := disks[stalled].hangs()
		defer release()
		g.add("b")
		time.Sleep(100 * time.Millisecond)
		require.False(t, promises(), "its log is about to grow")
		await.True(t, "it tells candidates of the stall", func() bool {
			voter := raft.Server{ID: raft.ServerID(stalled.engine.Identity()), Address: raft.ServerAddress(stalled.address)}
			answer, err := master.tr.PreVote(t.Context(), voter, &raft.RequestPreVoteRequest{})
			return err == nil && answer.DiskStalled
		})
		release()
		await.True(t, "it does again", promises)
	})
}

func TestStall_answersTheCommandsInFlightAndGivesTheirArgumentsBack(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		g, disks := newFaultyGroup(t, 3, func(o raftengine.Options) raftengine.Options {
			o.StallTimeout = 2 * time.Second
			return longTimeouts(o)
		})
		g.add("a")
		g.wantEverywhere([]string{"a"})

		old := g.master()
		release := disks[old].hangs()
		defer release()
		args := []byte("b")
		answer := make(chan error, 1)
		old.engine.Propose(engine.Command{Function: "add", Bucket: 1, Args: args}, func(_ []byte, err error) { answer <- err })
		select {
		case err := <-answer:
			require.ErrorIs(t, err, shard.OutcomeUnknown)
		case <-time.After(waitLimit):
			t.Fatal("the command waits for the stalled disk")
		}
		args[0] = 'x'
		release()
		g.wantEverywhere([]string{"a", "b"})
	})
}
