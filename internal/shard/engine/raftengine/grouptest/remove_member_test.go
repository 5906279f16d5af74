package grouptest

import (
	"testing"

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
