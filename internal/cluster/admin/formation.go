package admin

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// Shape is the cluster that the nodes form by themselves: the replica sets s1, s2 and so on, each with the same
// number of members. The zero Shape leaves that to an operator.
type Shape struct{ ReplicaSets, Members int }

// firstSet is the replica set that creates the store.
const firstSet = "s1"

// Names returns the names of the replica sets, in the order in which they are created.
func (s Shape) Names() []string {
	names := make([]string, s.ReplicaSets)
	for i := range names {
		names[i] = "s" + strconv.Itoa(i+1)
	}
	return names
}

// report is what a running storage node says of itself.
type report struct {
	name, set string
	silent    bool // It did not answer, so it may have data.
	hasData   bool // of any group, even if it is damaged or unreadable
	master    bool
	// Only a master is sure of the rest.
	term           uint64
	inStore        bool // Its replica set is a complete part of the store.
	members        []string
	known, removed []string // replica sets
	buckets        int      // that it owns
}

// action is what a node does to form its cluster.
type action int

const (
	wait        action = iota
	createStore        // on firstSet, with all buckets
	addSet             // its own
	joinSet
	finished
)

// step is the next action of a node. why is empty if the node has nothing to add to its usual status.
type step struct {
	action action
	why    string
}

func waitFor(format string, args ...any) step { return step{wait, fmt.Sprintf(format, args...)} }

// survey has the reports of each replica set, in the order of the nodes' names.
type survey map[string][]report

// nextStep decides what a node does to give its cluster the shape. set is empty if the node has no storage.
//
// A node acts only for its own replica set, and only the first node by name creates it, so no two compete. The store
// is created on one replica set, and the others are added to it. A replica set therefore never knows of another that
// has yet to be created: one that is known and empty has lost its data.
func (s Shape) nextStep(self, set string, sets survey, bucketCount int) step {
	if set == "" {
		if len(sets.store()) > 0 {
			return step{action: finished}
		}
		return s.beforeStore(self, sets)
	}
	switch master, ok := sets.master(set); {
	case ok && master.inStore:
		return s.inSet(self, master, sets[set])
	case !ok && sets.hasData(set):
		return step{action: wait} // Only an election can tell what the data is.
	case len(sets.store()) > 0:
		return s.besideStore(self, set, sets, bucketCount)
	}
	return s.beforeStore(self, sets)
}

// inSet decides for a node whose replica set exists.
func (s Shape) inSet(self string, master report, nodes []report) step {
	i := slices.IndexFunc(nodes, func(r report) bool { return r.name == self && !r.silent })
	switch {
	case slices.Contains(master.members, self):
		return step{action: finished} // The master refills a member that has lost its data.
	case i < 0:
		return waitFor("waiting for this node's own store")
	case nodes[i].hasData:
		return step{action: finished} // An operator has removed it.
	case len(master.members) >= s.Members:
		return waitFor("replica set %[1]s already has its members: %[2]s; to add this node anyway, run: switchyard shard add-member %[1]s %[3]s",
			master.set, strings.Join(master.members, ", "), self)
	}
	return step{joinSet, "joining replica set " + master.set}
}

// beforeStore decides while no master says that the store exists.
func (s Shape) beforeStore(self string, sets survey) step {
	for _, name := range slices.Sorted(maps.Keys(sets)) {
		// The first set has a master before it has the store, if its creation was interrupted.
		if _, led := sets.master(name); sets.hasData(name) && (name != firstSet || !led) {
			return waitFor("replica set %s has data, so no new store is created; waiting for it to serve", name)
		}
	}
	for _, name := range slices.Concat(s.Names(), slices.Sorted(maps.Keys(sets))) {
		if lack := s.lack(name, sets[name]); lack != "" {
			return waitFor("the store is created only when all nodes are present and empty: %s", lack)
		}
	}
	if first := sets[firstSet][0].name; first != self {
		return waitFor("waiting for %s to create the store", first)
	}
	return step{createStore, "creating the store"}
}

// besideStore decides for a node whose replica set is not part of the existing store.
func (s Shape) besideStore(self, set string, sets survey, bucketCount int) step {
	var known, removed []string
	buckets := 0
	for _, master := range sets.store() {
		known, removed, buckets = append(known, master.known...), append(removed, master.removed...), buckets+master.buckets
	}
	switch {
	case slices.Contains(removed, set):
		return waitFor("replica set %[1]s was removed from the store; stop its nodes, or add it again with: switchyard cluster add-set %[1]s", set)
	case slices.Contains(known, set):
		return waitFor("replica set %s is part of the store, but none of its running nodes has data; start the nodes that have it, or restore a backup", set)
	}
	names := s.Names()
	for _, name := range without(slices.Concat(known, names[:max(slices.Index(names, set), 0)]), removed...) {
		if master, _ := sets.master(name); !master.inStore {
			return waitFor("replica set %s is added once %s is part of the store and has a master", set, name)
		}
	}
	// A replica set can get buckets a moment before the others have recorded its name.
	if buckets < bucketCount {
		return waitFor("replica set %s is not added while %d buckets are unaccounted for, because it may have had them", set, bucketCount-buckets)
	}
	if lack := s.lack(set, sets[set]); lack != "" {
		return waitFor("a replica set is added only when all its nodes are present and empty: %s", lack)
	}
	if first := sets[set][0].name; first != self {
		return waitFor("waiting for %s to add replica set %s", first, set)
	}
	return step{addSet, "adding replica set " + set}
}

// lack says why the nodes of a replica set cannot all be vouched for, or nothing.
func (s Shape) lack(set string, nodes []report) string {
	var names []string
	for _, r := range nodes {
		if r.silent {
			return r.name + " does not answer"
		}
		names = append(names, r.name)
	}
	switch {
	case len(nodes) == s.Members || !slices.Contains(s.Names(), set):
		return ""
	case len(nodes) == 0:
		return fmt.Sprintf("no node of replica set %s was found", set)
	}
	return fmt.Sprintf("replica set %s needs exactly %d nodes and has %d (%s)", set, s.Members, len(nodes), strings.Join(names, ", "))
}

// master returns the report of a replica set's master. Of two that claim to be it, the later one is right.
func (v survey) master(set string) (master report, ok bool) {
	for _, r := range v[set] {
		if r.master && r.term >= master.term {
			master, ok = r, true
		}
	}
	return master, ok
}

func (v survey) hasData(set string) bool {
	return slices.ContainsFunc(v[set], func(r report) bool { return r.hasData })
}

// store returns the masters that are part of the store.
func (v survey) store() (masters []report) {
	for _, name := range slices.Sorted(maps.Keys(v)) {
		if master, _ := v.master(name); master.inStore {
			masters = append(masters, master)
		}
	}
	return masters
}
