package node

import (
	"slices"
	"testing"

	"github.com/switchyard-dev/switchyard/internal/shard/router"
)

func TestOtherSets_includeThoseThatTheRecoveredOneMissed(t *testing.T) {
	data := router.Remains{Holders: []string{"n"}}
	info := router.Info{ReplicaSets: []router.ReplicaSetInfo{
		{Name: "own", Master: "n", Remains: data, Known: []string{"down", "own", "removed"}},
		{Name: "added", Master: "n", Remains: data, Known: []string{"added", "added and down", "own"}, Gone: []string{"removed"}},
		{Name: "empty", Known: []string{"empty"}},
	}}
	if got := otherSets(info, "own", info.ReplicaSets[0].Known); !slices.Equal(got, []string{"added", "added and down", "down"}) {
		t.Errorf("it asks %q", got)
	}
}
