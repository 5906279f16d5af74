package membership

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/base/feature"
)

// supports makes a node whose program supports a level, and that starts at another. Those of the first two levels announce
// neither, and check nothing.
func supports(most, current feature.Level) func(*Options) {
	return func(o *Options) {
		o.Self.Spread.Known = most > feature.First
		if most > feature.Base {
			o.Level = new(feature.Gate)
			o.Level.Raise(current)
			o.Self.Levels = Levels{Version: fmt.Sprint("v", most), Max: most, Current: current}
		}
	}
}

func TestLevels_decideWhoMayJoin(t *testing.T) {
	for _, c := range []struct {
		name         string
		seed, joiner func(*Options)
		refused      Cause
		level        feature.Level
	}{
		{"beside 1c08e9f6", supports(2, 2), supports(3, 2), "", 2},
		{"a node without data takes the cluster's level", supports(3, 3), supports(3, 2), "", 3},
		{"beside a later version that has not finished", supports(4, 3), supports(3, 3), "", 3},
		{"the cluster is further", supports(4, 4), supports(3, 3), SelfTooOld, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			m, err := start(t, "b", list(mustStart(t, "a", nil, c.seed)), c.joiner)
			if refused := new(RefusedError); c.refused != "" {
				require.ErrorAs(t, err, &refused)
				assert.Equal(t, c.refused, refused.Cause)
				return
			}
			require.NoError(t, err)
			sees(t, m, "a", "b")
			assert.Equal(t, c.level, m.gate.Level())
		})
	}
}

func TestLevels_anOlderSeedDoesNotKeepANodeFromStarting(t *testing.T) {
	for _, level := range []feature.Level{feature.First, feature.Base} {
		older, current := mustStart(t, "older", nil, supports(level, level)), mustStart(t, "a", nil, supports(3, level+1))
		m := mustStart(t, "b", list(older, current), supports(3, level+1))
		sees(t, m, "a", "b")
		require.ErrorContains(t, m.Refusal(), `node "older" runs version `+level.Release())
	}
}

func TestLevels_aSeedThatStillListsAnOlderNodeIsJoined(t *testing.T) {
	a := mustStart(t, "a", nil, supports(3, 2))
	mustStart(t, "older", list(a), supports(2, 2))
	sees(t, a, "a", "older")
	sees(t, mustStart(t, "b", list(a), supports(3, 3)), "a", "b")
}

func TestLevels_aNodeThatJoinedJustBeforeTheLevelRoseLeavesTheView(t *testing.T) {
	a := mustStart(t, "a", nil, supports(3, 2))
	mustStart(t, "older", list(a), supports(2, 2))
	sees(t, a, "a", "older")
	require.NoError(t, a.Announce(func(n *Node) { n.Levels.Current = 3 }))
	sees(t, a, "a")
}

func TestLevels_fitIntoGossipBesideTheLongestNames(t *testing.T) {
	name, address := strings.Repeat("n", MaxName), strings.Repeat("a", MaxAddress)
	n := Node{
		Name: name, ClusterID: strings.Repeat("c", MaxClusterID), BucketCount: 1 << 21, SplitFrom: 1 << 20, Start: NotYet, Stop: 1 << 32,
		PublicAddress: address, InternalAddress: address, ReplicaSet: name, Member: name, Zone: name,
		Spread: Spread{true, 1 << 15, 1 << 15, 1 << 32, 1 << 32}, Levels: Levels{strings.Repeat("v", 100), 3, 3, 3},
	}
	meta := n.appendMeta(nil)
	require.LessOrEqual(t, len(meta), memberlist.MetaMaxSize)
	assert.Less(t, meta[0], byte(metaVersion), "which the releases without levels refuse")
	got, err := nodeOf(name, meta)
	require.NoError(t, err)
	assert.True(t, strings.HasPrefix(n.Levels.Version, got.Levels.Version))
	got.Levels.Version = n.Levels.Version
	assert.Equal(t, n, got)
}

func TestPeek_seesTheNodesAndIsNotSeen(t *testing.T) {
	const secret = "a secret of enough bytes"
	for name, theirs := range map[string]string{"with the same secret": secret, "from before the secret": ""} {
		encrypt := func(o *Options) { o.Secret = theirs }
		t.Run("through a seed "+name, func(t *testing.T) {
			a := mustStart(t, "a", nil, encrypt)
			mustStart(t, "b", list(a), encrypt)
			sees(t, a, "a", "b")
			nodes, err := Peek(t.Context(), Options{Seeds: []string{a.Address()}, Secret: secret, Rejoin: time.Hour}, func(Node) bool { return true })
			require.NoError(t, err)
			assert.Equal(t, []string{"a", "b"}, names(nodes))
			assert.NoError(t, a.Refusal())
			assert.Equal(t, []string{"a", "b"}, names(a.View().Nodes()))
		})
		t.Run("as their seed "+name, func(t *testing.T) {
			seed := mustStart(t, "seed", nil, encrypt)
			a := mustStart(t, "a", list(seed), encrypt, quickly)
			require.NoError(t, seed.Close())
			nodes, err := Peek(t.Context(), Options{Listen: seed.Address(), Secret: secret, Rejoin: time.Hour}, func(n Node) bool { return n.Name == "a" })
			require.NoError(t, err)
			assert.Contains(t, names(nodes), a.Self().Name)
		})
	}
}

func TestPeek_endsIfNobodyIsThere(t *testing.T) {
	nodes, err := Peek(t.Context(), Options{Detection: time.Millisecond, Rejoin: time.Millisecond}, func(Node) bool { return true })
	require.NoError(t, err)
	assert.Empty(t, nodes)
}
