package membership

import (
	"strings"
	"testing"

	"github.com/hashicorp/memberlist"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/shard/membership/reach"
)

func TestMeta_carries_as_much_of_the_links_as_fits(t *testing.T) {
	full := reach.SetOf(strings.Split("abcdefghijklmnopqrstuvwxyz", "")...)
	for length := range MaxAddress + 1 {
		address := strings.Repeat("a", length)
		name := address[:min(length, MaxName)]
		n := Node{
			Name: "n", ClusterID: name, ReplicaSet: name, Member: name, Zone: name, PublicAddress: address, InternalAddress: address,
			Spread: Spread{Known: true}, Levels: Levels{Version: name, Max: feature.Sixth, Current: feature.Sixth},
			Links: reach.Report{Missed: full, MissedBy: full, Resting: true},
		}
		meta := n.appendMeta(nil)
		require.LessOrEqual(t, len(meta), memberlist.MetaMaxSize)
		got, err := nodeOf(n.Name, meta)
		require.NoError(t, err)
		require.True(t, strings.HasPrefix(string(full), string(got.Links.MissedBy)))
		if length <= 50 {
			require.Equal(t, n, got)
		}
		n.Levels.Current = feature.Fifth
		got, err = nodeOf(n.Name, n.appendMeta(nil))
		require.NoError(t, err)
		require.Zero(t, got.Links, "an older node would compute another ring")
	}
}

func TestLinks_concern_only_their_own_subscribers(t *testing.T) {
	m, err := Static(Node{Name: "a", Roles: Matching}, nil)
	require.NoError(t, err)
	defer m.Close()
	nodes := m.Subscribe(0)
	links := m.SubscribeLinks()
	<-nodes.C()
	<-links.C()
	require.NoError(t, m.Announce(func(n *Node) { n.Links.Resting = true }))
	require.Empty(t, nodes.C())
	require.Len(t, links.C(), 1)
}
