package admin

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

const formedBuckets = 30

// surveyOf reads nodes such as "a:s1", with words for what they report.
func surveyOf(nodes ...string) survey {
	sets := survey{}
	for _, text := range nodes {
		words := strings.Fields(text)
		var r report
		r.name, r.set, _ = strings.Cut(words[0], ":")
		for _, word := range words[1:] {
			key, value, _ := strings.Cut(word, "=")
			switch list := strings.Split(value, ","); key {
			case "silent":
				r.silent = true
			case "data":
				r.hasData = true
			case "master":
				r.hasData, r.master = true, true
			case "store":
				r.hasData, r.master, r.inStore, r.members, r.buckets = true, true, true, list, formedBuckets
			case "known":
				r.known = list
			case "removed":
				r.removed = list
			case "short":
				r.buckets--
			default:
				panic(word)
			}
		}
		sets[r.set] = append(sets[r.set], r)
	}
	return sets
}

func TestNextStep_actsOnlyWhenNoDataCanBeAtStake(t *testing.T) {
	one, two, three := Shape{1, 2}, Shape{2, 2}, Shape{3, 2}
	for name, c := range map[string]struct {
		shape Shape
		self  string
		nodes []string
		want  action
		why   string
	}{
		"all present and empty":      {one, "a:s1", []string{"a:s1", "b:s1"}, createStore, "creating"},
		"not the first":              {one, "b:s1", []string{"a:s1", "b:s1"}, wait, "waiting for a to create"},
		"a member is missing":        {one, "a:s1", []string{"a:s1"}, wait, "exactly 2 nodes and has 1 (a)"},
		"a member too many":          {one, "a:s1", []string{"a:s1", "b:s1", "c:s1"}, wait, "has 3"},
		"a member is silent":         {one, "a:s1", []string{"a:s1", "b:s1 silent"}, wait, "b does not answer"},
		"a member has data":          {one, "a:s1", []string{"a:s1", "b:s1 data"}, wait, ""},
		"another set is missing":     {two, "a:s1", []string{"a:s1", "b:s1"}, wait, "no node of replica set s2"},
		"another set has data":       {two, "a:s1", []string{"a:s1", "b:s1", "c:s2 data", "d:s2"}, wait, "s2 has data"},
		"an unexpected set has data": {one, "a:s1", []string{"a:s1", "b:s1", "c:s2 data"}, wait, "s2 has data"},
		"an unexpected silent set":   {one, "a:s1", []string{"a:s1", "b:s1", "c:s2 silent"}, wait, "c does not answer"},
		"an unexpected empty set":    {one, "a:s1", []string{"a:s1", "b:s1", "c:s2"}, createStore, "creating"},
		"interrupted creation":       {one, "a:s1", []string{"a:s1", "b:s1 master"}, createStore, "creating"},
		"a lost volume":              {one, "a:s1", []string{"a:s1", "b:s1 store=a,b"}, finished, ""},
		"a raised number of members": {one, "a:s1", []string{"a:s1", "b:s1 store=b"}, joinSet, "joining"},
		"a removed member":           {one, "a:s1", []string{"a:s1 data", "b:s1 store=b"}, finished, ""},
		"a full set":                 {one, "a:s1", []string{"a:s1", "b:s1 store=b,c"}, wait, "add-member s1 a"},
		"a new set":                  {two, "c:s2", []string{"a:s1 store", "c:s2", "d:s2"}, addSet, "adding"},
		"not first in a new set":     {two, "d:s2", []string{"a:s1 store", "c:s2", "d:s2"}, wait, "waiting for c to add"},
		"interrupted addition":       {two, "c:s2", []string{"a:s1 store", "c:s2 master", "d:s2"}, addSet, "adding"},
		"an incomplete new set":      {two, "c:s2", []string{"a:s1 store", "c:s2"}, wait, "has 1 (c)"},
		"a set out of turn":          {three, "e:s3", []string{"a:s1 store", "e:s3", "f:s3"}, wait, "once s2 is part"},
		"a set after a removed one":  {three, "e:s3", []string{"a:s1 store removed=s2", "e:s3", "f:s3"}, addSet, "adding"},
		"a known set is down":        {two, "c:s2", []string{"a:s1 store known=s3", "c:s2", "d:s2"}, wait, "once s3 is part"},
		"a removed set":              {two, "c:s2", []string{"a:s1 store removed=s2", "c:s2", "d:s2"}, wait, "was removed"},
		"a lost set":                 {two, "c:s2", []string{"a:s1 store known=s2", "c:s2", "d:s2"}, wait, "restore a backup"},
		"a lost first set":           {two, "a:s1", []string{"a:s1", "b:s1", "c:s2 store known=s1"}, wait, "restore a backup"},
		"a set lost before known":    {two, "c:s2", []string{"a:s1 store short", "c:s2", "d:s2"}, wait, "1 buckets"},
		"no storage, no store":       {one, "x:", []string{"a:s1", "b:s1"}, wait, "waiting for a"},
		"no storage":                 {one, "x:", []string{"a:s1 store"}, finished, ""},
	} {
		t.Run(name, func(t *testing.T) {
			self, set, _ := strings.Cut(c.self, ":")
			got := c.shape.nextStep(self, set, surveyOf(c.nodes...), formedBuckets)
			require.Equal(t, c.want, got.action, got.why)
			require.Contains(t, got.why, c.why)
			require.Equal(t, c.why == "", got.why == "", got.why)
		})
	}
}

// formingSet is the truth about a replica set in a simulation.
type formingSet struct {
	holds   []bool // for each node, whether it has the set's data
	inStore bool
	known   []string
	buckets int
}

func (f *formingSet) hasData() bool { return slices.Contains(f.holds, true) }

// formingCluster lets nodes take their steps while each sees a random part of the others.
type formingCluster struct {
	t       *testing.T
	dice    *rand.Rand
	shape   Shape
	sets    map[string]*formingSet
	created map[string]int
}

func (c *formingCluster) set(name string) *formingSet {
	if c.sets[name] == nil {
		c.sets[name] = &formingSet{holds: make([]bool, c.shape.Members)}
	}
	return c.sets[name]
}

func (c *formingCluster) happens(chance float64) bool { return c.dice.Float64() < chance }

func (c *formingCluster) survey(faults float64) survey {
	v := survey{}
	for _, name := range c.shape.Names() {
		f, leaderless := c.set(name), c.happens(faults)
		var members []string
		for i := range f.holds {
			members = append(members, fmt.Sprint(name, "-", i))
		}
		for i, holds := range f.holds {
			r := report{name: members[i], set: name}
			switch {
			case c.happens(faults):
				continue
			case c.happens(faults):
				r.silent = true
			case holds && !leaderless && i == slices.Index(f.holds, true):
				r.hasData, r.master, r.inStore, r.members, r.known, r.buckets = true, true, f.inStore, members, f.known, f.buckets
			default:
				r.hasData = holds
			}
			v[name] = append(v[name], r)
		}
	}
	return v
}

// turn lets a random node take a step, which it may not survive.
func (c *formingCluster) turn(faults float64) {
	name, i := c.shape.Names()[c.dice.IntN(c.shape.ReplicaSets)], c.dice.IntN(c.shape.Members)
	f := c.set(name)
	a := c.shape.nextStep(fmt.Sprint(name, "-", i), name, c.survey(faults), formedBuckets).action
	if a != createStore && a != addSet {
		return
	}
	known := []string{name}
	for other, o := range c.sets {
		if o.inStore && o.hasData() {
			require.Equal(c.t, addSet, a, "a second store, although %s has data", other)
			require.NotEqual(c.t, name, other, "a replica set with data is added again")
			// Nothing tells of a replica set that is cut off before it has a bucket.
			require.False(c.t, o.buckets > 0 && slices.Contains(o.known, name), "a lost replica set is added again")
			known = append(known, other)
		}
	}
	if a == addSet {
		require.Zero(c.t, f.buckets, "a replica set that has lost buckets is added again")
	}
	if f.holds[i] = true; c.happens(3 * faults) {
		return
	}
	if c.created[name]++; a == createStore {
		for _, o := range c.sets {
			o.buckets = 0 // Nothing is left of an earlier store.
		}
		f.buckets = formedBuckets
	}
	f.holds, f.inStore, f.known = slices.Repeat([]bool{true}, c.shape.Members), true, known
}

// mingle lets one replica set of the store record another, or send it a bucket.
func (c *formingCluster) mingle() {
	names := c.shape.Names()
	name := names[c.dice.IntN(len(names))]
	switch from, to := c.set(names[c.dice.IntN(len(names))]), c.set(name); {
	case !from.inStore || !to.inStore:
	case c.happens(0.3):
		from.known = append(from.known, name)
	case from.buckets > 0:
		from.buckets--
		to.buckets++
	}
}

func (c *formingCluster) loseVolume() {
	f := c.set(c.shape.Names()[c.dice.IntN(c.shape.ReplicaSets)])
	if f.holds[c.dice.IntN(c.shape.Members)] = false; !f.hasData() {
		f.inStore, f.known = false, nil
	}
}

func newFormingCluster(t *testing.T, seed uint64) *formingCluster {
	dice := rand.New(rand.NewPCG(seed, 0))
	return &formingCluster{t, dice, Shape{1 + dice.IntN(3), 1 + dice.IntN(3)}, map[string]*formingSet{}, map[string]int{}}
}

func TestNextStep_createsEachReplicaSetExactlyOnce(t *testing.T) {
	tier.Declare(t, tier.NoRace)
	for seed := range uint64(100) {
		c := newFormingCluster(t, seed)
		for turn := range 600 {
			if turn == 100 {
				c.shape.ReplicaSets++
			}
			c.turn(max(0, 0.2-float64(turn)/1000))
			c.mingle()
		}
		for _, name := range c.shape.Names() {
			require.Equal(t, 1, c.created[name], "seed %d: %s", seed, name)
		}
	}
}

func TestNextStep_neverReplacesDataThatAnyNodeHasOrRemembers(t *testing.T) {
	afresh := 0
	for seed := range uint64(200) {
		c := newFormingCluster(t, seed)
		for range 300 {
			c.turn(0.05)
			if c.mingle(); c.happens(0.05) {
				c.loseVolume()
			}
		}
		if c.created[firstSet] > 1 {
			afresh++
		}
	}
	require.Positive(t, afresh, "no run lost all volumes")
}
