package admin

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/membership"
	"github.com/switchyard-dev/switchyard/internal/shard/rebalancer"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
)

// Wanted is what an operator says about the store to be made.
type Wanted struct {
	// ReplicaSets is how many there must be, Members how many each must have; 0: not checked.
	ReplicaSets, Members int
	// Weights of the replica sets that have another one than 1.
	Weights map[string]float64
}

// Found is what a replica set says of itself before it is made.
type Found struct {
	// Members are the nodes that are set up for it.
	Members []membership.Node
	// Master is empty before they have formed a group.
	Master string
	// ClusterID is that for which it was made, empty before.
	ClusterID string
	// Known are the replica sets that it knows.
	Known []string
	// Functions are the users' functions that each node has.
	Functions map[string][]string
	// Weight of one that was made.
	Weight float64
	// Buckets are those that are here in any state.
	Buckets []shard.BucketID
}

// Planned is what is to be made of a replica set.
type Planned struct {
	Name string
	// Members are all that it gets.
	Members []engine.Member
	Weight  float64
	Buckets []shard.BucketID
	// Done: it is made already.
	Done bool
	// Placement is the first rule of a new store, or nil.
	Placement *v1.PlacementRule
}

// group puts the nodes with storage together by their replica sets, and checks that they can be
// members.
func group(nodes []membership.Node) (map[string][]membership.Node, error) {
	sets := map[string][]membership.Node{}
	addresses := map[string]string{}
	for _, n := range nodes {
		if !n.Roles.Has(membership.Storage) {
			continue
		}
		switch other := addresses[n.InternalAddress]; {
		case n.ReplicaSet == "":
			return nil, misconfigured("", "node %s has the storage role but no replica set; set cluster.replica_set", n.Name)
		case n.InternalAddress == "":
			return nil, misconfigured(n.ReplicaSet, "node %s does not publish an address for other nodes; set cluster.advertise", n.Name)
		case other != "":
			return nil, misconfigured(n.ReplicaSet, "nodes %s and %s both publish the address %s to other nodes", other, n.Name, n.InternalAddress)
		case n.Member != "" && n.Member != n.Name:
			return nil, misconfigured(n.ReplicaSet, "node %s has the data of member %s; a member must have the name of its node", n.Name, n.Member)
		}
		addresses[n.InternalAddress] = n.Name
		sets[n.ReplicaSet] = append(sets[n.ReplicaSet], n)
	}
	return sets, nil
}

// checkWanted compares the sets with what the operator expects.
func checkWanted(w Wanted, sets map[string][]membership.Node) error {
	names := slices.Sorted(maps.Keys(sets))
	for name, weight := range w.Weights {
		if _, ok := sets[name]; !ok {
			return noSet(name, names)
		}
		if err := checkWeight(name, weight); err != nil {
			return err
		}
	}
	switch {
	case w.ReplicaSets < 0 || w.Members < 0:
		return misconfigured("", "the expected numbers must not be negative, but are %d replica sets of %d members", w.ReplicaSets, w.Members)
	case len(sets) == 0:
		return misconfigured("", "no node with the storage role is running")
	case w.ReplicaSets != 0 && len(sets) != w.ReplicaSets:
		return misconfigured("", "expected %d replica sets, but found %d: %s; see: switchyard cluster members", w.ReplicaSets, len(sets), strings.Join(names, ", "))
	}
	for _, name := range names {
		if err := checkMembers(name, sets[name], w.Members); err != nil {
			return err
		}
	}
	return nil
}

func checkMembers(name string, nodes []membership.Node, want int) error {
	if want != 0 && len(nodes) != want {
		return misconfigured(name, "expected %d members in each replica set, but found %d: %s", want, len(nodes), strings.Join(nodeNames(nodes), ", "))
	}
	if len(nodes) > engine.MaxMembers {
		return misconfigured(name, "%d nodes are configured for it, but it can have at most %d members: %s", len(nodes), engine.MaxMembers, strings.Join(nodeNames(nodes), ", "))
	}
	return nil
}

func checkWeight(set string, weight float64) error {
	_, err := rebalancer.Target([]rebalancer.Set{{Name: set, Weight: weight}})
	return err
}

func nodeNames(nodes []membership.Node) []string {
	names := make([]string, len(nodes))
	for i, n := range nodes {
		names[i] = n.Name
	}
	slices.Sort(names)
	return names
}

func newMembers(nodes []membership.Node) []engine.Member {
	out := make([]engine.Member, len(nodes))
	for i, n := range nodes {
		out[i] = engine.Member{ID: n.Name, Address: n.InternalAddress, Voter: true}
	}
	slices.SortFunc(out, func(a, b engine.Member) int { return cmp.Compare(a.ID, b.ID) })
	return out
}

// speaker returns the node that speaks for a replica set whose nodes said this: its master, or none when no
// node is part of a group. Without a master, a node that has data of a group makes it NON_EMPTY. Its
// buckets cannot be known then: they may be in the part of the log that is not applied before there is a master.
func speaker(set string, said map[string]*v1.StorageInfoResponse) (string, error) {
	r := router.RemainsOf(said)
	if len(r.Holders) == 0 && len(r.Damaged) > 0 {
		return "", &shard.Error{Code: shard.NonEmpty, ReplicaSet: set, Reason: "the data on " + strings.Join(r.Damaged, " and ") + " is damaged; " + router.WhatHelpsDamaged}
	}
	if len(r.Holders) == 0 {
		return "", nil
	}
	var master *v1.StorageInfoResponse
	for _, info := range said {
		if engine.State(info.GetEngineState()) == engine.Master && info.GetTerm() >= master.GetTerm() {
			master = info
		}
	}
	nonEmpty := func(format string, args ...any) error {
		return &shard.Error{Code: shard.NonEmpty, ReplicaSet: set, Reason: fmt.Sprintf(format, args...)}
	}
	who := strings.Join(r.Holders, ", ")
	switch {
	case master == nil && !r.Electable():
		return "", nonEmpty("it has data on %s but has lost its majority: %s. Nothing was changed; %s", who, r, router.WhatHelps)
	case master == nil:
		return "", nonEmpty("it has data on %s but currently no master. If its creation was interrupted, run the same command again when it has a master", who)
	}
	for _, id := range r.Holders {
		if !slices.ContainsFunc(master.GetMembers(), func(m *v1.StorageMember) bool { return m.GetId() == id }) {
			return "", nonEmpty("node %s has data but is not in the same group as master %s; if you do not need this data, start the node with an empty data directory, then repeat this command", id, master.GetMember())
		}
	}
	return master.GetMember(), nil
}

// missing is the error when the nodes are not those that are wanted: a store that exists is named as such.
func missing(wrong error, found map[string]Found) error {
	for _, name := range slices.Sorted(maps.Keys(found)) {
		if found[name].ClusterID != "" {
			return &shard.Error{Code: shard.NonEmpty, ReplicaSet: name, Reason: fmt.Sprintf("it is already part of cluster %s; to continue an interrupted bootstrap, all nodes must be running: %v", found[name].ClusterID, wrong)}
		}
	}
	return wrong
}

// Plan says what is to be made of replica sets: which members each gets, and which of the buckets
// 1 to count. A replica set that has buckets keeps them; those that nobody has are dealt out among
// the sets that are not made yet, by their weights. NON_EMPTY when the store exists.
func Plan(clusterID string, count uint32, w Wanted, found map[string]Found) ([]Planned, error) {
	names := slices.Sorted(maps.Keys(found))
	free, err := unowned(clusterID, count, names, found)
	if err != nil {
		return nil, err
	}
	done := 0
	for _, name := range names {
		if found[name].ClusterID != "" {
			done++
		}
	}
	if done > 0 {
		if err := resumable(names, found, done, len(free)); err != nil {
			return nil, err
		}
	}
	plans := make([]Planned, len(names))
	var open []rebalancer.Set // that are not made yet
	var index []int
	for i, name := range names {
		f := found[name]
		plans[i] = Planned{Name: name, Members: newMembers(f.Members), Weight: 1, Buckets: f.Buckets, Done: f.ClusterID != ""}
		if weight, ok := w.Weights[name]; ok {
			plans[i].Weight = weight
		}
		if plans[i].Done {
			plans[i].Weight = f.Weight
			continue
		}
		if len(f.Buckets) > 0 {
			continue // it was cut short after them, or ran by itself: it keeps them and gets no more
		}
		open, index = append(open, rebalancer.Set{Name: name, Weight: plans[i].Weight}), append(index, i)
	}
	switch {
	case len(free) == 0:
		return plans, nil
	case len(open) == 0:
		return nil, &shard.Error{Code: shard.NonEmpty, Reason: fmt.Sprintf("%d buckets are not on any replica set, and there is no empty replica set to create them on", len(free))}
	}
	// All that are free count as the first one's, so that all of them are placed.
	open[0].Counts[shard.Active] = len(free)
	shares, err := rebalancer.Target(open)
	if err != nil {
		return nil, err
	}
	for k, i := range index {
		plans[i].Buckets = free[:shares[k]:shares[k]]
		free = free[shares[k]:]
	}
	return plans, nil
}

// unowned returns the buckets that no set has. It is an error when two have one, or when one is of another
// cluster.
func unowned(clusterID string, count uint32, names []string, found map[string]Found) (free []shard.BucketID, err error) {
	owner := make([]string, count+1)
	for _, name := range names {
		f := found[name]
		if f.ClusterID != "" && f.ClusterID != clusterID {
			return nil, misconfigured(name, "it was created for cluster %s, not for %s", f.ClusterID, clusterID)
		}
		for _, b := range f.Buckets {
			if owner[b] != "" && f.ClusterID == "" {
				return nil, &shard.Error{Code: shard.NonEmpty, Bucket: b, ReplicaSet: name, Reason: fmt.Sprintf("%s also has this bucket; a new replica set must be empty", owner[b])}
			}
			owner[b] = name
		}
	}
	for b := uint32(1); b <= count; b++ {
		if owner[b] == "" {
			free = append(free, shard.BucketID(b))
		}
	}
	return free, nil
}

// resumable says whether what is there is a bootstrap that was cut short, which may go on.
func resumable(names []string, found map[string]Found, done, free int) error {
	var others []string
	for _, name := range names {
		if found[name].ClusterID == "" {
			others = append(others, name)
			continue
		}
		// One that is known and not here may have buckets that seem to be free.
		for _, known := range found[name].Known {
			if _, ok := found[known]; !ok {
				return &shard.Error{Code: shard.NonEmpty, ReplicaSet: name, Reason: fmt.Sprintf("it knows replica set %s, but none of its nodes is running", known)}
			}
		}
	}
	switch {
	case len(others) == 0:
		return &shard.Error{Code: shard.NonEmpty, Reason: fmt.Sprintf("all %d replica sets are already part of the cluster", done)}
	case free == 0 && !planned(others, names, found):
		return &shard.Error{Code: shard.NonEmpty, Reason: "all buckets already exist; add new replica sets with: switchyard cluster add-set " + others[0]}
	case !planned(others, names, found):
		return &shard.Error{Code: shard.NonEmpty, Reason: fmt.Sprintf("replica set %s was not part of the interrupted bootstrap; stop its nodes, finish the bootstrap, and then add it", others[0])}
	}
	return nil
}

// planned says that every set that was made knows all the others: they were in its plan.
func planned(others, names []string, found map[string]Found) bool {
	for _, name := range names {
		if found[name].ClusterID == "" {
			continue
		}
		for _, other := range others {
			if !slices.Contains(found[name].Known, other) {
				return false
			}
		}
	}
	return true
}

func (p Planned) message() *v1.PlannedReplicaSet {
	out := &v1.PlannedReplicaSet{Name: p.Name, Weight: p.Weight, Buckets: spansOf(slices.Clone(p.Buckets)), BucketCount: uint32(len(p.Buckets)), Done: p.Done}
	for _, m := range p.Members {
		out.Members = append(out.Members, &v1.StorageMember{Id: m.ID, Address: m.Address, Voter: m.Voter})
	}
	return out
}
