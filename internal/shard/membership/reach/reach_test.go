package reach

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// cluster makes nodes from letters: f and g are frontends, m and n only match, s only stores, and the others do all. A link "ab"
// says that a cannot call b.
func cluster(names, links string) (nodes []Node) {
	for name := range strings.SplitSeq(names, "") {
		n := Node{Name: name, Matching: !strings.Contains("fgs", name), Storage: !strings.Contains("fgmn", name)}
		for link := range strings.FieldsSeq(links) {
			if link[1:] == name {
				n.MissedBy += SetOf(link[:1])
			}
		}
		nodes = append(nodes, n)
	}
	return nodes
}

func TestRing_leavesOutTheWorstConnected(t *testing.T) {
	for name, c := range map[string]struct{ nodes, links, want string }{
		"no broken link":                       {"abcfs", "", "abc"},
		"a node that nobody can call":          {"abc", "ba ca", "bc"},
		"a node that can call nobody":          {"abc", "ab ac", "bc"},
		"one link":                             {"abc", "ab", "c"},
		"one link in both directions":          {"abcde", "ab ba", "cde"},
		"two links of one node in five":        {"abcde", "ab ac", "de"},
		"three of them":                        {"abcde", "ab ac da", "bcde"},
		"an isolated node and another link":    {"abcde", "ba ca da ea bc", "de"},
		"two nodes":                            {"ab", "ab", "a"},
		"two nodes, of which one has the rows": {"am", "ma", "a"},
		"a link to a node that only matches":   {"abm", "am", "ab"},
		"a link to a node that only stores":    {"abs", "as", "b"},
		"frontends that cannot call a node":    {"abcfg", "fa ga", "bc"},
		"a frontend that can call nobody":      {"abcf", "fa fb fc", "abc"},
		"one that can call no matching node":   {"abfgs", "fa gb", "ab"},
		"a broken link at every node":          {"abcd", "ab ba cd dc", "ac"},
		"and two at one that all can call":     {"abcde", "ab ae cd dc", "be"},
		"a link of a node that is gone":        {"abc", "da", "abc"},
		"many links in a large cluster":        {"ABCDEFGHIJKLMNOPQRST", "AB AC AD AE AF AG AH AI", "BCDEFGHIJKLMNOPQRST"},
		"no matching node":                     {"fs", "fs", ""},
	} {
		require.Equal(t, c.want, strings.Join(Ring(cluster(c.nodes, c.links)), ""), name)
	}
}

func TestRing_isNeverEmptyAndItsNodesCanCallEachOther(t *testing.T) {
	all := strings.Fields("ab am as ba bm bs ma mb ms sa sb sm")
	for choice := range 1 << len(all) {
		var links []string
		for i, link := range all {
			if choice&(1<<i) != 0 {
				links = append(links, link)
			}
		}
		ring := Ring(cluster("abms", strings.Join(links, " ")))
		require.NotEmpty(t, ring, links)
		for _, link := range links {
			require.False(t, slices.Contains(ring, link[:1]) && slices.Contains(ring, link[1:]), "%v has %v", ring, links)
		}
	}
}

func TestRing_takesARestingNodeOnlyForLackOfABetterOne(t *testing.T) {
	nodes := cluster("abc", "")
	nodes[0].Resting = true
	require.Equal(t, []string{"b", "c"}, Ring(nodes))
	nodes[1].MissedBy = SetOf("c")
	require.Equal(t, []string{"a"}, Ring(nodes))
}

// tracked is the tracker of node a in a cluster of three.
type tracked struct {
	Tracker
	nodes []Node
	now   time.Time
}

func newTracked() *tracked {
	return &tracked{Tracker: Tracker{Name: "a", Silence: 2 * time.Second}, nodes: cluster("abc", ""), now: time.Unix(1000, 0)}
}

// run lets some nodes claim for a while that they cannot call a, and returns the rings of that time.
func (t *tracked) run(claimants string, d time.Duration) (rings []string) {
	for i, n := range t.nodes {
		t.nodes[i].Missed = ""
		if strings.Contains(claimants, n.Name) {
			t.nodes[i].Missed = SetOf("a")
		}
	}
	for end := t.now.Add(d); t.now.Before(end); t.now = t.now.Add(100 * time.Millisecond) {
		t.nodes[0].Report = t.Observe(t.nodes, nil, t.now)
		rings = append(rings, strings.Join(Ring(t.nodes), ""))
	}
	return slices.Compact(rings)
}

func TestTracker_confirmsNoClaimThatIsSoonWithdrawn(t *testing.T) {
	a := newTracked()
	a.run("", time.Second)
	a.now = a.now.Add(time.Minute) // It is paused.
	require.Equal(t, []string{"abc"}, a.run("bc", 900*time.Millisecond))
	require.Equal(t, []string{"abc"}, a.run("", time.Minute))
	require.True(t, a.Settled())
}

func TestTracker_confirmsClaimsTogether(t *testing.T) {
	a := newTracked()
	require.Equal(t, []string{"abc"}, a.run("b", 900*time.Millisecond))
	require.False(t, a.Settled())
	require.Equal(t, []string{"abc", "bc"}, a.run("bc", 1100*time.Millisecond))
}

func TestTracker_confirmsClaimsThatNeverStandStill(t *testing.T) {
	a := newTracked()
	for range 5 {
		a.run("b", 500*time.Millisecond)
		a.run("bc", 500*time.Millisecond)
	}
	require.True(t, a.nodes[0].MissedBy.Has("b"))
}

func TestTracker_keepsANodeOffTheRingWhileItsLinksComeAndGo(t *testing.T) {
	a := newTracked()
	a.run("bc", 5*time.Second)
	for range 5 {
		require.Equal(t, []string{"bc"}, a.run("", 20*time.Second))
		require.Equal(t, []string{"bc"}, a.run("bc", 2*time.Second))
	}
	require.Equal(t, []string{"bc", "abc"}, a.run("", 32*time.Second))
	require.True(t, a.Settled())
	require.Zero(t, a.nodes[0].Report)
}
