package reach

import (
	"cmp"
	"slices"
)

// manyLinks is the number of broken links that isolates a node in a cluster of any size. It limits how many others one node can
// take off the ring, and fits a Set.
const manyLinks = MaxNames / 2

// Ring returns the matching nodes that should own partitions, of nodes that are in the order of their names. It is empty only if
// there are no matching nodes.
func Ring(nodes []Node) []string {
	all := connected(nodes)
	rested := slices.DeleteFunc(slices.Clone(all), func(name string) bool { return find(nodes, name).Resting })
	if len(rested) == 0 {
		return all
	}
	return rested
}

// connected is Ring as of the links alone.
//
// An owner must be callable by all nodes, and able to call the other owners and any storage node, which may become a master. So a
// broken link usually costs both its ends their place. But a node with mostly broken links cannot be helped, and would take all
// others with it. It is isolated first, and its links count against nobody else.
func connected(nodes []Node) (names []string) {
	g := newGraph(nodes)
	for g.isolateWorst() {
	}
	var kept []int
	for i, n := range nodes {
		if n.Matching && g.fit(i) {
			kept = append(kept, i)
		}
	}
	if len(kept) == 0 {
		kept = g.leastUnfit()
	}
	for _, i := range kept {
		names = append(names, nodes[i].Name)
	}
	return names
}

// graph has the broken links between nodes, which it knows by their indexes.
type graph struct {
	nodes []Node
	// from and to have the nodes that cannot call a node, and those that it cannot call. Isolated ones are left out.
	from, to [][]int
	isolated []bool
}

func newGraph(nodes []Node) *graph {
	g := &graph{nodes: nodes, from: make([][]int, len(nodes)), to: make([][]int, len(nodes)), isolated: make([]bool, len(nodes))}
	for callee, n := range nodes {
		if n.MissedBy == "" {
			continue
		}
		for caller, other := range nodes {
			if caller != callee && n.MissedBy.Has(other.Name) {
				g.from[callee] = append(g.from[callee], caller)
				g.to[caller] = append(g.to[caller], callee)
			}
		}
	}
	return g
}

// lost counts the serving nodes with which a node cannot exchange calls.
func (g *graph) lost(i int) int {
	others := slices.Compact(slices.Sorted(slices.Values(slices.Concat(g.from[i], g.to[i]))))
	return len(slices.DeleteFunc(others, func(other int) bool { return !g.nodes[other].Serves() }))
}

// isolateWorst isolates one of the nodes that have lost more than half of the other serving nodes, if there is any.
func (g *graph) isolateWorst() bool {
	serving := 0
	for i, n := range g.nodes {
		serving += count(n.Serves() && !g.isolated[i])
	}
	var found []int
	for i, n := range g.nodes {
		others := serving - count(n.Serves())
		if !g.isolated[i] && g.lost(i) >= min(others/2+1, manyLinks) {
			found = append(found, i)
		}
	}
	if len(found) == 0 {
		return false
	}
	// Of the two ends of a link, one with rows is of more use, and after that the one that can be called.
	worst := slices.MaxFunc(found, func(a, b int) int {
		return cmp.Or(
			cmp.Compare(g.lost(a), g.lost(b)),
			cmp.Compare(count(g.nodes[b].Storage), count(g.nodes[a].Storage)),
			cmp.Compare(len(g.from[a]), len(g.from[b])),
		)
	})
	g.isolated[worst] = true
	isWorst := func(i int) bool { return i == worst }
	for i := range g.nodes {
		g.from[i] = slices.DeleteFunc(g.from[i], isWorst)
		g.to[i] = slices.DeleteFunc(g.to[i], isWorst)
	}
	return true
}

// fit reports whether a node has all the links that an owner needs. It need not call one that is only an owner, since that
// leaves the ring.
func (g *graph) fit(i int) bool {
	return !g.isolated[i] && len(g.from[i]) == 0 && !slices.ContainsFunc(g.to[i], func(callee int) bool { return g.nodes[callee].Storage })
}

// leastUnfit returns the matching nodes with the fewest broken links, as far as they can call each other. Links in
// both directions count, as they do in the choice of a master, which an owner has to call.
func (g *graph) leastUnfit() (kept []int) {
	compare := func(a, b int) int {
		return cmp.Or(
			cmp.Compare(count(g.isolated[a]), count(g.isolated[b])),
			cmp.Compare(g.lost(a), g.lost(b)),
			cmp.Compare(len(g.from[a]), len(g.from[b])),
			cmp.Compare(len(g.to[a]), len(g.to[b])),
		)
	}
	for i, n := range g.nodes {
		cutOff := func(k int) bool { return n.MissedBy.Has(g.nodes[k].Name) || g.nodes[k].MissedBy.Has(n.Name) }
		switch {
		case !n.Matching:
		case len(kept) == 0 || compare(i, kept[0]) < 0:
			kept = []int{i}
		case compare(i, kept[0]) == 0 && !slices.ContainsFunc(kept, cutOff):
			kept = append(kept, i)
		}
	}
	return kept
}

func count(b bool) int {
	if b {
		return 1
	}
	return 0
}
