package peers

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/observe/trend"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/shard/keyspace"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

var (
	byMaster  = &v1.PlacementRule{Version: 1, Master: true}
	somewhere = routing.Root("default", "q").Sibling(3)
)

// then returns the next assignments of a store with one bucket.
func (s *assignments) then(at time.Duration, set router.Mastership, active ...string) *assignments {
	set.Placement = byMaster
	return new(s.next([]router.Mastership{set}, []int32{-1, 0}, active, time.Unix(0, 0).Add(at), time.Unix(0, 0).Add(at)))
}

func ledByA() *assignments {
	return new(assignments).then(0, router.Mastership{Master: "a", Serving: true}, "a", "b")
}

func TestAssignments_goOnlyToActiveMatchingNodes(t *testing.T) {
	require.Equal(t, "a", ledByA().owner(somewhere))
	require.Empty(t, ledByA().owner(trend.Home))
	inactive := ledByA().then(0, router.Mastership{Master: "a", Serving: true}, "b")
	require.Empty(t, inactive.owner(somewhere))
	require.Empty(t, inactive.then(0, router.Mastership{Master: "a"}, "b").owner(somewhere), "its death changes nothing")
}

func TestAssignments_waitForASuccessorButNotForEver(t *testing.T) {
	dead := router.Mastership{Master: "a"}
	s := ledByA().then(0, dead, "b").then(successionTime-1, dead, "b")
	require.Equal(t, "a", s.owner(somewhere))
	require.Equal(t, "b", s.then(successionTime-1, router.Mastership{Master: "b", Serving: true}, "b").owner(somewhere))
	s = s.then(successionTime, dead, "b").then(successionTime+1, dead, "b")
	require.Empty(t, s.owner(somewhere))
	require.Equal(t, never, s.validFor)
}

func TestAssignments_releaseCallsToADeposedMasterOnceItIsQuiet(t *testing.T) {
	set := router.Mastership{Master: "b", Serving: true}
	s := ledByA().then(0, set, "a", "b")
	require.Empty(t, s.silent)
	require.Equal(t, successionCheck, s.validFor)
	set.Quiet = []string{"a", "c"}
	require.Equal(t, []string{"a"}, s.then(time.Second, set, "a", "b").silent)
}

func TestAssignments_tellMovedBucketsFromNewMasters(t *testing.T) {
	sets := []router.Mastership{{ReplicaSet: "s1", Master: "a", Placement: byMaster}, {ReplicaSet: "s2", Master: "b", Placement: byMaster}}
	in := func(set int32) *assignments {
		return new(new(assignments).next(sets, []int32{-1, set}, []string{"a", "b", "c"}, time.Time{}, time.Time{}))
	}
	old := in(0)
	require.Equal(t, "b", in(1).owner(somewhere))
	require.Equal(t, unmoved, in(0).since(old, "a"))
	require.Equal(t, movedHere, in(1).since(old, "b"))
	require.Equal(t, movedElsewhere, in(1).since(old, "c"))
	sets[0].Master = "c"
	require.Equal(t, reassigned, in(0).since(old, "b"))
}

func TestAssignments_findTheBucketOfAKeyWithoutAllocating(t *testing.T) {
	tier.Declare(t, tier.NoRace)
	require.Equal(t, keyspace.HashString("default:q:task/3"), somewhere.Hash())
	s := ledByA()
	require.Zero(t, testing.AllocsPerRun(10, func() { s.owner(somewhere) }))
}
