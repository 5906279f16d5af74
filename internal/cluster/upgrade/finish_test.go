package upgrade

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/test/bubble"
)

func TestMasterless_goesByTheSetsThatTheStoreKnows(t *testing.T) {
	type sets = []router.ReplicaSetInfo
	group := []*v1.StorageMember{{Id: "n"}}
	working := func(name string, known ...string) router.ReplicaSetInfo {
		return router.ReplicaSetInfo{Name: name, Master: "n", Group: group, Known: known}
	}
	removedB := working("c", "a", "c")
	removedB.Gone = []string{"b"}
	for name, c := range map[string]struct {
		seen sets
		want string
	}{
		"all have a master":           {sets{working("a", "a", "b"), working("b", "a", "b")}, ""},
		"one was never created":       {sets{working("a", "a"), {Name: "typo"}}, ""},
		"one was removed":             {sets{working("a", "a", "b", "c"), removedB}, ""},
		"one is down":                 {sets{working("a", "a", "b"), {Name: "b"}}, "replica set b has no master"},
		"one is down and not in view": {sets{working("a", "a", "b")}, "replica set b has no master"},
		"one has no majority":         {sets{{Name: "a", Group: group}}, "replica set a has no master"},
		"none answers":                {sets{{Name: "a"}}, "no node with data answers"},
	} {
		if got := masterless(c.seen); c.want == "" {
			assert.Empty(t, got, name)
		} else if assert.Len(t, got, 1, name) {
			assert.Contains(t, got[0], c.want, name)
		}
	}
}

func TestFinish_waitsOutAnElectionButNotAnOutage(t *testing.T) {
	for name, c := range map[string]struct {
		masterless, deadline, waits time.Duration
		refused                     bool
	}{
		"there is a master":   {0, finishTime, 0, false},
		"an election":         {time.Second, finishTime, time.Second, false},
		"an outage":           {time.Hour, finishTime, electionTime, true},
		"the caller gives up": {time.Hour, time.Second, time.Second, true},
	} {
		bubble.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), c.deadline)
			defer cancel()
			began := time.Now()
			v := whenSure(ctx, func(context.Context) survey {
				if time.Since(began) < c.masterless {
					return survey{unsure: []string{"no master"}}
				}
				return survey{}
			})
			assert.Equal(t, c.refused, len(v.obstacles(feature.Newest, nil)) > 0, name)
			assert.Equal(t, c.waits, time.Since(began), name)
		})
	}
}

func TestCommonLevel_isThatOfTheOldestNode(t *testing.T) {
	for _, oldest := range []feature.Level{0, feature.Base, feature.ExtensibleRows, feature.Newest} {
		assert.Equal(t, oldest, commonLevel([]Record{{Max: feature.Newest + 1}, {Max: oldest}, {Max: feature.Newest}}))
	}
}
