package node

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/switchyard-dev/switchyard/internal/cluster/admin"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/membership"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// topology gives the router the replica sets of all storage nodes that the membership has seen. A node that vanishes
// stays listed, because its replica set still counts on it, unless that is no part of the store. One that returns at another address is updated.
type topology struct {
	members   *membership.Membership
	sub       *membership.Subscription
	metadata  *membership.Subscription
	stop      chan struct{}
	done      chan struct{}
	onRemoved func(set string)

	mu      sync.Mutex
	nodes   map[string]membership.Node // with storage, as last seen
	removed map[string]uint64          // versions of the entries that replica sets were removed
	sets    []router.Set
	changed chan struct{}
}

func newTopology(m *membership.Membership, onRemoved func(set string)) *topology {
	t := &topology{
		members: m, onRemoved: onRemoved, sub: m.Subscribe(0), metadata: m.SubscribeEntries(), stop: make(chan struct{}), done: make(chan struct{}),
		nodes: map[string]membership.Node{}, removed: map[string]uint64{}, changed: make(chan struct{}),
	}
	t.look()
	go t.run()
	return t
}

func (t *topology) Sets() ([]router.Set, <-chan struct{}) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.sets, t.changed
}

// address is where a node was last seen, "" if it never was.
func (t *topology) address(node string) string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.nodes[node].InternalAddress
}

// addresses returns where the nodes of a replica set were last seen, by name.
func (t *topology) addresses(set string) map[string]string {
	t.mu.Lock()
	defer t.mu.Unlock()
	all := make(map[string]string)
	for name, n := range t.nodes {
		if n.ReplicaSet == set {
			all[name] = n.InternalAddress
		}
	}
	return all
}

// forget removes the nodes of a replica set that are no longer alive.
func (t *topology) forget(set string) {
	t.forgetIf(func(n membership.Node) bool { return n.ReplicaSet == set })
}

// forgetIf removes those nodes that are no longer alive for which gone is true.
func (t *topology) forgetIf(gone func(membership.Node) bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	view := t.members.View()
	for name, n := range t.nodes {
		if _, alive := view.Node(name); gone(n) && !alive {
			delete(t.nodes, name)
		}
	}
	t.arrangeLocked()
}

// missing returns the replica sets of the nodes that are no longer alive.
func (t *topology) missing() (sets []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	view := t.members.View()
	for name, n := range t.nodes {
		if _, alive := view.Node(name); !alive {
			sets = append(sets, n.ReplicaSet)
		}
	}
	return sets
}

// forgetOutsiders drops the stopped nodes of replica sets that were never added. Whatever needs an answer from every
// replica set, such as a doubling, would otherwise wait for them until this node restarts. The same goes for nodes
// that have left a replica set with shared rows.
func (t *topology) forgetOutsiders(ctx context.Context, r *router.Router) {
	for pace.Sleep(ctx, outsiderPause) {
		// A replica set with buckets is no outsider, and asking all members costs more than looking at the routes.
		missing := t.missing()
		for b := shard.BucketID(1); len(missing) > 0 && uint32(b) <= r.BucketCount(); b++ {
			if set, err := r.Route(b); err == nil {
				missing = slices.DeleteFunc(missing, func(name string) bool { return name == set && r.Kind(set).KeepsStoppedMembers() })
			}
		}
		if len(missing) > 0 {
			info := r.Info(ctx)
			for _, set := range info.Outsiders {
				t.forget(set)
			}
			for _, set := range info.ReplicaSets {
				t.forgetIf(func(n membership.Node) bool { return slices.Contains(set.Departed, n.Name) })
			}
		}
	}
}

// outsiderPause is the time between two looks for such nodes.
const outsiderPause = 2 * time.Second

func (t *topology) close() {
	close(t.stop)
	<-t.done
	t.sub.Close()
	t.metadata.Close()
}

func (t *topology) run() {
	defer close(t.done)
	for {
		select {
		case <-t.sub.C():
			t.look()
		case <-t.metadata.C():
			t.lookForRemoved()
		case <-t.stop:
			return
		}
	}
}

// lookForRemoved forgets replica sets that were removed through another node. It handles each removal once, because
// the name may be reused.
func (t *topology) lookForRemoved() {
	for _, f := range t.members.Entries() {
		set, ok := admin.RemovedSet(f)
		if !ok {
			continue
		}
		t.mu.Lock()
		old := t.removed[set]
		t.removed[set] = f.Version
		t.mu.Unlock()
		if f.Version > old {
			t.forget(set)
			t.onRemoved(set)
		}
	}
}

// look updates the topology from the membership.
func (t *topology) look() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, n := range t.members.View().Nodes() {
		switch {
		case n.Roles.Has(membership.Storage) && n.ReplicaSet != "" && n.InternalAddress != "":
			t.nodes[n.Name] = n
		default: // a storage node that is none any more
			delete(t.nodes, n.Name)
		}
	}
	t.arrangeLocked()
}

// arrangeLocked groups the nodes into replica sets.
func (t *topology) arrangeLocked() {
	bySet := map[string][]router.Member{}
	for _, n := range t.nodes {
		bySet[n.ReplicaSet] = append(bySet[n.ReplicaSet], router.Member{ID: n.Name, Address: n.InternalAddress, Zone: n.Zone})
	}
	sets := make([]router.Set, 0, len(bySet))
	for name, members := range bySet {
		slices.SortFunc(members, func(a, b router.Member) int { return cmp.Compare(a.ID, b.ID) })
		sets = append(sets, router.Set{Name: name, Members: members})
	}
	slices.SortFunc(sets, func(a, b router.Set) int { return cmp.Compare(a.Name, b.Name) })
	if slices.EqualFunc(sets, t.sets, func(a, b router.Set) bool { return a.Name == b.Name && slices.Equal(a.Members, b.Members) }) {
		return
	}
	t.sets = sets
	close(t.changed)
	t.changed = make(chan struct{})
}
