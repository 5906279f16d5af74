package grouptest

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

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
		require.NoError(t, s.members["b"].tr.Campaign(t.Context()))
		require.NoError(t, s.members["c"].tr.Campaign(t.Context()))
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
