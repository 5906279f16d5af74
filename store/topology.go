package store

import (
	"cmp"
	"slices"
	"sync"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
)

// topology tells routers which replica sets there are, as far as nodes have told the client.
type topology struct {
	mu      sync.Mutex
	sets    []router.Set
	changed chan struct{}
}

func (t *topology) Sets() ([]router.Set, <-chan struct{}) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.sets, t.changed
}

// learn takes over what a node says.
func (t *topology) learn(s *v1.DescribeStoreResponse) {
	t.mu.Lock()
	defer t.mu.Unlock()
	sets := learned(t.sets, s)
	if slices.EqualFunc(sets, t.sets, func(a, b router.Set) bool { return a.Name == b.Name && slices.Equal(a.Members, b.Members) }) {
		return
	}
	t.sets = sets
	close(t.changed)
	t.changed = make(chan struct{})
}

// members returns the addresses of all members.
func (t *topology) members() []string {
	sets, _ := t.Sets()
	var all []string
	for _, s := range sets {
		for _, m := range s.Members {
			all = append(all, m.Address)
		}
	}
	return all
}

// complete says that a node knows where every bucket is. One that has just started, or is cut off
// from others, does not.
func complete(s *v1.DescribeStoreResponse) bool {
	return s.GetUnknown() == 0 && s.GetUnreachable() == 0 && s.GetReadWrite()+s.GetReadOnly() > 0
}

// learned returns the replica sets that there are after a node has said s, in the order of their
// names. What the node does not name may still be there: a replica set is forgotten only when the
// others have all buckets, and a member only when the replica set's master does not know it.
func learned(known []router.Set, s *v1.DescribeStoreResponse) []router.Set {
	var sets []router.Set
	for _, told := range s.GetReplicaSets() {
		set := router.Set{Name: told.GetName()}
		for _, m := range told.GetMembers() {
			if m.GetAddress() != "" {
				set.Members = append(set.Members, router.Member{ID: m.GetId(), Address: m.GetAddress(), Zone: m.GetZone()})
			}
		}
		if i := slices.IndexFunc(known, func(k router.Set) bool { return k.Name == set.Name }); i >= 0 && told.GetMaster() == "" {
			for _, m := range known[i].Members {
				if !slices.ContainsFunc(set.Members, func(n router.Member) bool { return n.ID == m.ID }) {
					set.Members = append(set.Members, m)
				}
			}
		}
		slices.SortFunc(set.Members, func(a, b router.Member) int { return cmp.Compare(a.ID, b.ID) })
		sets = append(sets, set)
	}
	if !complete(s) {
		for _, k := range known {
			if !slices.ContainsFunc(sets, func(n router.Set) bool { return n.Name == k.Name }) {
				sets = append(sets, k)
			}
		}
	}
	slices.SortFunc(sets, func(a, b router.Set) int { return cmp.Compare(a.Name, b.Name) })
	return sets
}
