package admin

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/shard/membership"
)

func TestDisagreements_nameNodesThatPlacePartitionsDifferently(t *testing.T) {
	node := func(name string, roles membership.Role, size uint16) membership.Node {
		return membership.Node{Name: name, Roles: roles, Spread: membership.Spread{Known: true, Size: size, From: size}}
	}
	nodes := []membership.Node{node("a", membership.Storage, 1), node("b", membership.Matching, 8), node("c", membership.Frontend, 2)}
	require.Empty(t, disagreements(nodes[:2], time.Now()), "storage nodes place nothing")
	require.Contains(t, disagreements(nodes, time.Now())[0], "8 on b; 2 on c")
}
