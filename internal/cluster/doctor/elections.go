package doctor

import (
	"maps"
	"slices"
	"time"
)

// These are the limits of the alert SwitchyardFrequentElections.
const (
	manyElections  = 5
	electionPeriod = 30 * time.Minute
	lastElection   = 4 * time.Minute
)

func judgeElections(r *report, f Facts) string {
	const advice = "look for pauses, a lack of CPU and slow disks, or raise cluster.detection; see docs/runbooks.md#frequent-elections"
	bySet := map[string]int{}
	goesOn := map[string]bool{}
	for _, m := range f.answered() {
		for _, at := range m.Node.failovers() {
			if m.Node.Time.Sub(at) <= electionPeriod {
				bySet[m.ReplicaSet]++
			}
			if m.Node.Time.Sub(at) <= lastElection {
				goesOn[m.ReplicaSet] = true
			}
		}
	}
	for _, set := range slices.Sorted(maps.Keys(bySet)) {
		if n := bySet[set]; n >= manyElections {
			found := r.add(Warning, "", advice, "replica set %s has elected a master at least %d times in %.0f minutes", set, n, electionPeriod.Minutes())
			if goesOn[set] {
				found.is(FrequentElections).in(set)
			}
		}
	}
	known := slices.ContainsFunc(f.answered(), func(m Member) bool { return len(m.Node.Elected) > 0 })
	return when(known, "masters rarely change")
}

// failovers returns the elections that no hand-over has caused, as far as the node can tell.
func (n *Node) failovers() []time.Time {
	if n.Failovers == nil {
		return n.Elected
	}
	return n.Failovers
}
