package rebalancer

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/shard"
)

func TestStatus_namesASetThatCannotBeDrained(t *testing.T) {
	sets := []Set{{Name: "full", Weight: 1}, {Name: "drained"}, {Name: "pinned"}}
	sets[0].Counts[shard.Active] = 10
	require.Empty(t, undrained(sets))
	sets[2].Counts[shard.Pinned] = 1
	require.Contains(t, undrained(sets), "replica set pinned is not drained")
}
