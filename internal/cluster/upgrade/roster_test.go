package upgrade

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/switchyard-dev/switchyard/internal/base/feature"
)

var noon = time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)

func node(name string, most feature.Level) Record {
	return Record{Name: name, Gossip: name + ":1", Version: fmt.Sprint("v", most), Max: most}
}

func down(n Record, seen time.Time) Record {
	n.Down, n.Seen = true, seen
	return n
}

func TestRoster_theLatestSightingCountsInAnyOrder(t *testing.T) {
	for name, c := range map[string]struct{ other, want Record }{
		"running":           {down(node("a", 2), noon), node("a", 3)},
		"upgraded":          {down(node("a", 2), noon), down(node("a", 3), noon.Add(time.Minute))},
		"rolled back":       {down(node("a", 3), noon), down(node("a", 2), noon.Add(time.Minute))},
		"only a member":     {Record{Name: "a", Down: true}, down(node("a", 3), noon)},
		"only an address":   {Unknown("a:1"), node("a", 3)},
		"down, with a name": {Unknown("a:1"), down(node("a", 2), noon)},
	} {
		for _, order := range [][]Record{{c.other, c.want}, {c.want, c.other}} {
			r := Roster{}
			r.Merge(order[0])
			r.Merge(order[1])
			assert.Equal(t, []Record{c.want}, r.List(), name)
		}
	}
}

func TestRoster_remembersANodeThatHasLeft(t *testing.T) {
	r := Roster{}
	assert.True(t, r.See([]Record{node("a", 3), node("b", 2)}, noon))
	assert.False(t, r.See([]Record{node("a", 3), node("b", 2)}, noon.Add(time.Second)), "the file need not be written")
	assert.True(t, r.See([]Record{node("a", 3)}, noon.Add(time.Minute)))
	assert.Equal(t, down(node("b", 2), noon.Add(time.Second)), r["b"])
}

func TestRoster_forgetsOnlyNodesThatNoLongerMatter(t *testing.T) {
	later := noon.Add(remembered + time.Hour)
	for name, c := range map[string]struct {
		n          Record
		level      feature.Level
		since, now time.Time
		kept       bool
	}{
		"down for a day":           {down(node("a", 2), noon), 2, noon, noon.Add(24 * time.Hour), true},
		"down for long":            {down(node("a", 2), noon), 2, noon, later, false},
		"the watcher was down too": {down(node("a", 2), noon), 2, later, later, true},
		"of an unknown version":    {Unknown("a:1"), 2, noon, noon, true},
		"left out by a finish":     {down(node("a", 2), noon), 3, noon, noon, false},
		"able to come back":        {down(node("a", 3), noon), 3, noon, noon, true},
		"running":                  {node("a", 3), 3, noon, later, true},
	} {
		r := Roster{c.n.Name: c.n}
		r.Forget(c.level, c.since, c.now)
		assert.Equal(t, c.kept, len(r) == 1, name)
	}

	r := Roster{}
	for i := range maxDown + 1 {
		r.Merge(down(node(fmt.Sprint(i), 3), noon.Add(time.Duration(i))))
	}
	r.Forget(3, noon, noon)
	assert.Len(t, r, maxDown)
	assert.NotContains(t, r, "0")
}

func TestObstacles_areTheNodesNotKnownToSupportTheLevel(t *testing.T) {
	v := survey{nodes: []Record{node("new", 3), down(node("new-down", 3), noon), node("old", 2), down(node("old-down", 2), noon), Unknown("host:1")}}
	assert.Equal(t, []string{
		"node old runs version v2; upgrade it",
		"node old-down is down, and last ran version v2; start it with this version, or pass --without old-down if it is gone for good",
		"node host:1 is down, and its version is not known; start it with this version, or pass --without host:1 if it is gone for good",
	}, v.obstacles(3, nil))
	assert.Equal(t, []string{"node old runs version v2; upgrade it"}, v.obstacles(3, []string{"old", "old-down", "host:1"}))
}
