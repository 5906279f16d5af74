package grouptest

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/shard"
)

func TestRemoveMember_changesNothingWhileTheOthersAreNoMajority(t *testing.T) {
	for _, removed := range []string{"a", "b"} {
		t.Run(removed, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T) {
				s := newVirtualSet(t, 3)
				s.kill("c")
				master := s.members["a"].engine
				require.ErrorIs(t, master.RemoveMember(t.Context(), removed), shard.UnreachableReplica)
				require.NoError(t, s.add("a"))
				require.Len(t, master.Status().Members, 3)

				require.NoError(t, master.RemoveMember(t.Context(), "c"))
				require.Len(t, master.Status().Members, 2)
			})
		})
	}
}

func TestRemoveMember_keepsAMasterWhoseReplicasCannotCallEachOther(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		s := newVirtualSet(t, 3)
		s.net.set("b", "c", linkClosed)
		s.net.set("c", "b", linkClosed)
		time.Sleep(recovery)
		term := s.term()
		require.ErrorContains(t, s.members["a"].engine.RemoveMember(t.Context(), "a"), "b cannot call c")
		require.Equal(t, term, s.term())
		require.NoError(t, s.members["a"].engine.RemoveMember(t.Context(), "c"))
	})
}
