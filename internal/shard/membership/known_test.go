package membership

import (
	"slices"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/await"
)

// TestNode_finds_the_nodes_that_it_knew_when_all_seeds_are_gone: machines are replaced one after the other,
// and nobody changes cluster.seeds.
func TestNode_finds_the_nodes_that_it_knew_when_all_seeds_are_gone(t *testing.T) {
	gone := mustStart(t, "gone", nil, quickly)
	var known atomic.Pointer[[]string]
	remember := func(o *Options) { o.Remember = func(k []string) { known.Store(&k) } }
	a := mustStart(t, "a", list(gone), quickly, remember)
	b := mustStart(t, "b", list(gone), quickly)
	sees(t, a, "a", "b", "gone")
	await.True(t, "the address is known", func() bool { k := known.Load(); return k != nil && slices.Contains(*k, b.Address()) })
	require.NotContains(t, *known.Load(), a.Address())
	seed := gone.Address()
	require.NoError(t, gone.Close())
	require.NoError(t, a.Close())

	again := mustStart(t, "a", nil, quickly, func(o *Options) { o.Seeds, o.Known = []string{seed}, *known.Load() })
	sees(t, again, "a", "b")
	<-again.Joined()
}

// TestNode_is_not_refused_by_a_strange_node_at_an_address_that_it_knew: addresses are given out again.
func TestNode_is_not_refused_by_a_strange_node_at_an_address_that_it_knew(t *testing.T) {
	strange := mustStart(t, "s", nil, func(o *Options) { o.Self.ClusterID = "other" })
	seed := mustStart(t, "seed", nil)
	a := mustStart(t, "a", list(seed), func(o *Options) { o.Known = []string{strange.Address()} })
	sees(t, a, "a", "seed")
	require.NoError(t, a.Refusal())
	_, err := start(t, "b", list(strange))
	require.ErrorContains(t, err, "rejected", "but a seed is meant to be of this cluster")
}
