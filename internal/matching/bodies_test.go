package matching_test

import (
	"bytes"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard/keyspace"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

var largePayload = strings.Repeat("x", rows.SeparateBytes)

func withLargeTask(t *testing.T) (*matchingtest.RepairFixture, *v1.TaskSpec) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), matchingtest.WithoutLog)
	f.CreateWith("q", matchingtest.Keeping(1))
	task := matchingtest.Spec(largePayload)
	f.Add("q", task)
	return &matchingtest.RepairFixture{Fixture: f, ID: routing.Root("default", "q"), Rows: map[storage.Space][]rows.Change{}}, task
}

func TestRepair_deletesOnlyTheSeparateBodiesOfNoTask(t *testing.T) {
	p, _ := withLargeTask(t)
	p.Complete("q", p.Next())
	p.Add("q", matchingtest.Spec(largePayload))
	p.Bury(p.Next())
	p.Add("q", matchingtest.Spec(largePayload))
	var bodies []rows.Change
	p.Hold(func() {
		bodies = p.Rows[rows.SpaceBodies]
		require.Len(t, bodies, 3)
		p.Put(rows.SpaceBodies, p.Key("stray..."), bodies[2].Value)
		p.Damage()
	})
	require.Len(t, p.Repair("q", true).GetFindings(), 1)
	p.Hold(func() { require.Equal(t, bodies, p.Rows[rows.SpaceBodies]) })
	p.Only(largePayload)
}

func TestRepair_setsAsideATaskWhoseSeparateBodyIsLost(t *testing.T) {
	p, _ := withLargeTask(t)
	p.Hold(func() {
		p.Put(rows.SpaceBodies, p.Rows[rows.SpaceBodies][0].Key, nil)
		p.Damage()
	})
	require.NotEmpty(t, p.Repair("q", true).GetFindings())
	require.Empty(t, p.Repair("q", false).GetFindings())
	require.EqualValues(t, 1, p.Describe("q").GetCounts().GetDead())
}

func TestLargeBody_thatAReleaseHasStoredInItsPlaceIsDeliveredAndKept(t *testing.T) {
	p, task := withLargeTask(t)
	p.Hold(func() {
		place := p.Rows[rows.SpaceBacklog][0]
		require.True(t, bytes.HasSuffix(place.Value, []byte(largePayload)), "a view follows the reference")
		p.Put(rows.SpaceBacklog, place.Key, place.Value)
		p.Put(rows.SpaceBodies, keyspace.AppendReferredKey(nil, place.Key), nil)
		p.Damage()
	})
	p.Complete("q", p.Only(largePayload))
	require.Equal(t, largePayload, string(p.Get("q", task.GetId()).GetPayload()))
	require.Empty(t, p.Repair("q", false).GetFindings())
}
