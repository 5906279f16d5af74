package router

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/balance"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/storage/storagerpc"
)

// replicaSet is a replica set, with what is known about it.
type replicaSet struct {
	name string
	// local is the storage of a replica set whose only member is in this process, otherwise nil.
	local storagerpc.Storage
	// master is the member that is believed to be the master, or nil.
	master  atomic.Pointer[member]
	members atomic.Pointer[[]*member]
	// noRoom is the last report of the master: only writes that free space should be made.
	noRoom atomic.Bool
	// shortage is its report of how many bytes should be deleted.
	shortage atomic.Uint64
	// changes is notified when the master changes, or when a member starts or stops answering. seq
	// counts these changes.
	changes notifier
	seq     atomic.Uint64
	// any is notified too. All replica sets share it; see Router.Changed.
	any *notifier

	verdict   majorityCheck
	hadMaster atomic.Bool // a member has named one, so it was created, even if no other replica set has recorded that yet
	// shared is the field of its engine.Kind.
	shared atomic.Bool

	mu         sync.Mutex
	vacant     time.Time // since when there has been no master that answers; zero while there is one
	term       uint64    // of the master; an older claim is ignored
	group      string    // of the master; term counts only within it
	generation uint64    // the latest that a member has reported
	metadata   uint64    // the last MetadataSum of the master
	// See Mastership.
	confirmed string
	placement *v1.PlacementRule

	registry *balance.Registry // may be nil
	all      *balance.Balancer
	tiers    atomic.Pointer[[]*balance.Balancer] // one per distance, nearest first
}

// oldTermTime is how long a master must be gone before one with an older term is believed. An election
// takes less, so a master that lost its place is not believed again.
const oldTermTime = 5 * time.Second

func newBalancer(name string, registry *balance.Registry) *balance.Balancer {
	b, err := balance.New(balance.Config{
		Name: name, Registry: registry, Accrual: balance.DefaultFailureAccrual(), FailFast: &balance.FailFast{},
		// A member is in several balancers, and has to update all of them when its discovery stream breaks.
		OnAdd:    func(n *balance.Node) { memberOf(n).addNode(n) },
		OnRemove: func(n *balance.Node) { memberOf(n).removeNode(n) },
	})
	if err != nil {
		panic(err) // the configuration does not depend on anything from outside
	}
	return b
}

func memberOf(n *balance.Node) *member {
	m, ok := n.Value().(*member)
	if !ok {
		panic(fmt.Sprintf("router: a node has the value %T", n.Value()))
	}
	return m
}

func newSet(name string, any *notifier, registry *balance.Registry) *replicaSet {
	s := &replicaSet{name: name, any: any, registry: registry, all: newBalancer(name, registry), vacant: time.Now()}
	// Readers dereference these pointers without a lock or a nil check.
	s.members.Store(new([]*member))
	s.tiers.Store(new([]*balance.Balancer))
	return s
}

// setMembers replaces the members. distance says how far each one's zone is.
func (s *replicaSet) setMembers(members []*member, distance func(*member) int) {
	s.members.Store(&members)
	endpoint := func(m *member) balance.Endpoint {
		return balance.Endpoint{Address: m.ID + "@" + m.Address, Value: m}
	}
	var all []balance.Endpoint
	near := map[int][]balance.Endpoint{}
	for _, m := range members {
		all = append(all, endpoint(m))
		d := distance(m)
		near[d] = append(near[d], endpoint(m))
	}
	update := func(b *balance.Balancer, e []balance.Endpoint) {
		if err := b.Update(e); err != nil {
			panic(fmt.Sprintf("router: the members of %s: %v", s.name, err)) // their ids are unique
		}
	}
	update(s.all, all)
	var distances []int
	for d := range near {
		distances = append(distances, d)
	}
	slices.SortFunc(distances, cmp.Compare)
	// All distances may have changed, so the tiers are built anew. The new ones are in place before
	// the old ones are closed, so that reads always find members.
	old := *s.tiers.Load()
	tiers := make([]*balance.Balancer, len(distances))
	for i, d := range distances {
		tiers[i] = newBalancer(fmt.Sprintf("%s/%d", s.name, d), s.registry)
		update(tiers[i], near[d])
	}
	s.tiers.Store(&tiers)
	for _, b := range old {
		update(b, nil)
		b.Close()
	}
	// New nodes of a balancer count as open until they are updated.
	for _, m := range members {
		m.showNodes()
	}
	s.mu.Lock()
	// The master may have got a new address, and is another *member then.
	was := s.master.Load()
	if was != nil && !slices.Contains(members, was) {
		was = s.member(was.ID)
	}
	s.setMaster(s.orOnly(was))
	s.mu.Unlock()
	s.changed()
}

// setMaster records the master, or nil if there is none. s.mu must be held.
func (s *replicaSet) setMaster(m *member) {
	switch {
	case m != nil:
		s.vacant = time.Time{}
	case s.vacant.IsZero():
		// Only the first report starts the clock. Otherwise repeated reports would keep postponing NO_MAJORITY.
		s.vacant = time.Now()
	}
	s.master.Store(m)
}

// masterless returns how long there has been no master.
func (s *replicaSet) masterless(now time.Time) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.vacant.IsZero() {
		return 0
	}
	return now.Sub(s.vacant)
}

func (s *replicaSet) close() {
	for _, b := range *s.tiers.Load() {
		b.Close()
	}
	s.all.Close()
}

// changed wakes the calls that wait for the replica set.
func (s *replicaSet) changed() {
	// The counter advances first, so that a call that wakes up is sure to see the change.
	s.seq.Add(1)
	s.changes.ring()
	s.any.ring()
}

// metadataIs records the master's MetadataSum, and reports a change to Router.Changed.
func (s *replicaSet) metadataIs(sum uint64) {
	s.mu.Lock()
	news := s.metadata != sum
	s.metadata = sum
	s.mu.Unlock()
	if news {
		s.any.ring()
	}
}

// member returns a member by its id, or nil.
func (s *replicaSet) member(id string) *member {
	for _, m := range *s.members.Load() {
		if m.ID == id {
			return m
		}
	}
	return nil
}

// heard updates the master with what a member reports.
func (s *replicaSet) heard(m *member, resp *v1.DiscoverResponse) {
	news := m.setUp(true, nil)
	if resp.GetGroup() != "" {
		s.shared.Store(resp.GetShared())
	}
	if resp.GetMaster() != "" {
		s.hadMaster.Store(true)
	}
	s.mu.Lock()
	was := s.master.Load()
	next := was
	// The name has been given to a new replica set, so nothing that is known about the former one applies.
	if g := resp.GetGeneration(); g > s.generation {
		s.generation, s.term, s.group = g, 0, ""
		next, news = nil, true
	}
	longGone := !s.vacant.IsZero() && time.Since(s.vacant) > oldTermTime
	// Reports of different members arrive in any order. The term decides which of them is newer:
	// there is at most one master per term.
	switch master, term := resp.GetMaster(), resp.GetTerm(); {
	case resp.GetGeneration() < s.generation:
		// The member belongs to a removed replica set, or has not applied its log yet. Its term may be
		// higher than the master's, and means nothing.
		if was == m {
			next = nil
		}
	case engine.Rivals(resp.GetGroup(), s.group) && !(longGone && master == m.ID):
		// A recovery has split the replica set in two. The router stays with the group that has
		// acknowledged its writes, for as long as that has a master.
		if was == m {
			next = nil
		}
	case master == m.ID:
		// The member itself knows best whether it is the master. Only a newer term contradicts it, and
		// that only as long as its master answers: it may have been that of a copy of the replica set
		// which somebody started beside it, and whose terms mean nothing here.
		if term >= s.term || longGone {
			next, s.term = m, term
		}
	case master != "" && term > s.term:
		// The others only repeat what they have heard, so they are believed only about a
		// newer term.
		if known := s.member(master); known != nil {
			next, s.term = known, term
		}
	case was == m && term >= s.term:
		// The member that was believed to be the master says that it is not.
		next = s.member(master) // nil if it knows of none
	}
	next = s.orOnly(next)
	// Each group counts its own terms, so the term starts afresh when the router follows another one.
	if next == m && resp.GetMaster() == m.ID && resp.GetGroup() != s.group && resp.GetGeneration() == s.generation {
		s.term, s.group = resp.GetTerm(), resp.GetGroup()
	}
	// If the master was lost and is back, it is the same member as before, but the time without a
	// master has to end.
	if next != was || next == m {
		s.setMaster(next)
	}
	s.mu.Unlock()
	if news || next != was {
		s.changed()
	}
}

// Generation returns the latest generation that any node of a replica set has reported; see storage.Storage.Generation.
func (r *Router) Generation(set string) uint64 {
	s := r.set(set)
	if s == nil {
		return 0
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.generation
}

// Kind returns the kind of a replica set's engine, or the zero value if that is not known.
func (r *Router) Kind(set string) (k engine.Kind) {
	if s := r.set(set); s != nil {
		k = s.kind()
	}
	return k
}

func (s *replicaSet) kind() engine.Kind { return engine.Kind{Shared: s.shared.Load()} }

// hint records that m has denied being the master, and which member it named instead. It reports
// whether there is another member to try at once.
func (s *replicaSet) hint(m *member, master string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	// The discovery streams were faster, and know better than this reply.
	if now := s.master.Load(); now != m {
		return now != nil // true if another master has been found in the meantime
	}
	next := s.member(master)
	if next == m {
		next = nil // it contradicts itself, which can happen during an election
	}
	s.setMaster(s.orOnly(next))
	return next != nil
}

// orOnly returns m or, if that is nil, the only member of a replica set of one: no other can be
// the master.
func (s *replicaSet) orOnly(m *member) *member {
	if members := *s.members.Load(); m == nil && len(members) == 1 {
		return members[0]
	}
	return m
}

// lost records that a member's discovery stream has ended. If the member was the master, it remains
// the first one to be called, but the time without a master begins.
func (s *replicaSet) lost(m *member, why error) {
	s.mu.Lock()
	if s.master.Load() == m && s.vacant.IsZero() {
		s.vacant = time.Now()
	}
	s.mu.Unlock()
	// Every failed reconnection ends up here. Waking the waiting calls each time would only make them spin.
	if m.setUp(false, why) {
		s.changed()
	}
}

// noMaster returns the error for a replica set without a master.
func (s *replicaSet) noMaster(b shard.BucketID) error {
	var last error
	for _, m := range *s.members.Load() {
		up, why := m.isUp()
		// Whether members answer makes the difference between an election, which passes, and nodes
		// or a network that somebody has to repair.
		if up {
			return &shard.Error{Code: shard.MissingMaster, Bucket: b, ReplicaSet: s.name,
				Reason: "its members answer, but none of them is the master; " + s.kind().WhatElects()}
		}
		if why != nil {
			last = why
		}
	}
	return &shard.Error{Code: shard.UnreachableReplicaSet, Bucket: b, ReplicaSet: s.name, Reason: "check its nodes and the network", Err: last}
}

// unreachableMaster returns the error for a master that could not be called.
func (s *replicaSet) unreachableMaster(b shard.BucketID, m *member, err error) error {
	return &shard.Error{Code: shard.UnreachableMaster, Bucket: b, ReplicaSet: s.name, Master: m.ID, Reason: "nothing was done", Err: err}
}

// pick chooses a member for a read among those that have not been tried, and returns false if none
// is left. The caller must call Done on the result.
func (s *replicaSet) pick(mode Mode, tried []*balance.Node) (balance.Pick, bool) {
	if mode == CallBRO || mode == CallBRE {
		return s.pickFrom(s.all, mode, tried, false)
	}
	// Healthy members come first, the nearest before the others. If there is none, any member is
	// better than an error: it may have recovered.
	for _, any := range [...]bool{false, true} {
		for _, b := range *s.tiers.Load() {
			if p, ok := s.pickFrom(b, mode, tried, !any); ok {
				return p, true
			}
		}
	}
	return balance.Pick{}, false
}

func (s *replicaSet) pickFrom(b *balance.Balancer, mode Mode, tried []*balance.Node, healthy bool) (balance.Pick, bool) {
	// In the other modes the master is called separately, before or after the replicas.
	if mode != CallBRO {
		if m := s.master.Load(); m != nil {
			tried = m.appendNodes(tried)
		}
	}
	p, err := b.PickAvoiding(tried)
	if err != nil {
		return p, false
	}
	// PickAvoiding returns a member that was to be avoided if it finds no other.
	if n := p.Node(); slices.Contains(tried, n) || healthy && n.Status() != balance.Open {
		p.Done(balance.Ignored)
		return p, false
	}
	return p, true
}

// appendNodes appends the member's nodes in all balancers to nodes. It copies the slice, which the
// caller may share.
func (m *member) appendNodes(nodes []*balance.Node) []*balance.Node {
	m.mu.Lock()
	defer m.mu.Unlock()
	return append(slices.Clip(nodes), m.nodes...)
}

// verdict returns what the outcome of a call means for the health of the member.
func verdict(ctx context.Context, err error) balance.Outcome {
	switch gone, _ := unreachable(err); {
	case err == nil:
		return balance.Success
	// The caller has given up. That says nothing about the member.
	case ctx.Err() != nil:
		return balance.Ignored
	case gone:
		return balance.Unreachable
	}
	var e *shard.Error
	if errors.As(err, &e) {
		switch e.Code {
		case shard.Overloaded, shard.StorageIsDisabled, shard.StoreClosed:
			return balance.Refused
		case shard.StoreFailed, shard.OutOfSync:
			return balance.Failure
		}
	}
	// An error of the function, or one about the bucket, is an answer of a healthy member.
	return balance.Success
}
