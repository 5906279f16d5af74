package router

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/storage/storagerpc"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

const (
	// The pause before a discovery stream is opened again grows from firstRewatch to lastRewatch.
	firstRewatch = 50 * time.Millisecond
	lastRewatch  = 500 * time.Millisecond
	// retireTime is how long calls in flight to a former member may take to end.
	retireTime = 10 * time.Second
	// discoveryTime limits how long a discovery round waits for a replica set.
	discoveryTime = 2 * time.Second
	// here is the distance of a member in this process: nothing is nearer.
	here = math.MinInt
)

// follow makes the router's replica sets and members those of the topology.
func (r *Router) follow(sets []Set) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	// After Close, nothing would end the streams that are opened here.
	if r.ctx.Err() != nil {
		return nil
	}
	old := r.all()
	var now []*replicaSet
	for _, s := range old {
		if s.local != nil {
			now = append(now, s)
		}
	}
	if err := checkSets(sets, now); err != nil {
		return err
	}
	for _, t := range sets {
		i := slices.IndexFunc(old, func(s *replicaSet) bool { return s.name == t.Name })
		s := (*replicaSet)(nil)
		if i >= 0 {
			s = old[i]
		} else {
			s = newSet(t.Name, &r.changed, r.opts.Balancers)
		}
		now = append(now, s)
		if err := r.followMembers(s, t.Members); err != nil {
			// The others are kept, or calls to them would fail because of an address that they
			// do not use.
			for _, s := range old {
				if !slices.Contains(now, s) {
					now = append(now, s)
				}
			}
			r.sets.Store(&now)
			return err
		}
	}
	// Calls find the new replica sets before the old ones are closed.
	r.sets.Store(&now)
	for _, s := range old {
		if !slices.Contains(now, s) {
			r.opts.Logger.Info("the replica set is no longer in the topology", "replicaset", s.name)
			for b := range r.routes {
				// Only routes to the removed replica set are cleared. A bucket may have been found
				// elsewhere already.
				r.routes[b].CompareAndSwap(s, nil)
			}
			for _, m := range *s.members.Load() {
				r.drop(m)
			}
			s.close()
		}
	}
	r.changed.ring()
	return nil
}

// checkSets checks that names and ids are unique, and that no name is one of the replica sets in
// this process.
func checkSets(sets []Set, whole []*replicaSet) error {
	names := map[string]bool{}
	for _, s := range whole {
		names[s.name] = true
	}
	for _, s := range sets {
		if s.Name == "" || names[s.Name] {
			return &shard.Error{Code: shard.InvalidConfig, ReplicaSet: s.Name, Reason: "the name is listed twice or empty"}
		}
		names[s.Name] = true
		// Masters are announced by ID, and the balancers panic on an endpoint that is listed twice.
		ids := map[string]bool{}
		for _, m := range s.Members {
			if m.ID == "" || ids[m.ID] {
				return &shard.Error{Code: shard.InvalidConfig, ReplicaSet: s.Name, Reason: fmt.Sprintf("the member ID %q is listed twice or empty", m.ID)}
			}
			ids[m.ID] = true
		}
	}
	return nil
}

// followMembers gives a replica set these members. r.mu must be held.
func (r *Router) followMembers(s *replicaSet, members []Member) error {
	old := *s.members.Load()
	var now []*member
	var fresh []*member
	for _, want := range members {
		// A member that has not changed keeps its connection and the calls in flight on it.
		i := slices.IndexFunc(old, func(m *member) bool { return m.Member == want })
		if i >= 0 {
			now = append(now, old[i])
			continue
		}
		m, err := r.newMember(s, want)
		if err != nil {
			// Nothing has been changed yet, so nothing but the new connections has to be undone.
			for _, m := range fresh {
				_ = m.conn.close()
			}
			return err
		}
		now = append(now, m)
		fresh = append(fresh, m)
	}
	// Setting the same members again would build new balancers, which know nothing about latencies
	// and health.
	if len(fresh) == 0 && len(now) == len(old) {
		return nil
	}
	s.setMembers(now, func(m *member) int {
		if m.local != nil {
			return here
		}
		return r.opts.ZoneDistance(r.opts.Zone, m.Zone)
	})
	// By now, no new call chooses these members, and those in flight get some time to end.
	for _, m := range old {
		if !slices.Contains(now, m) {
			r.drop(m)
		}
	}
	for _, m := range fresh {
		ctx, cancel := context.WithCancel(r.ctx)
		r.watchers[m] = cancel
		r.wg.Add(1)
		go r.watch(ctx, s, m)
	}
	return nil
}

func (r *Router) newMember(s *replicaSet, want Member) (*member, error) {
	// A member in this process is called directly, which saves encoding and a trip through the network stack.
	if l := r.opts.Local; l != nil && l.Storage().ReplicaSet() == s.name && l.Member() == want.ID {
		return &member{Member: want, conn: direct{l}, local: l.Storage()}, nil
	}
	c, err := storagerpc.NewClient(want.Address, storagerpc.ClientOptions{
		ClusterID: r.opts.ClusterID, BucketCount: r.count, ReplicaSet: s.name,
		DialOptions: r.opts.Dial, Secure: r.opts.Secure,
		MaxCalls: r.opts.MaxCalls, MaxBytes: r.opts.MaxBytes,
		ConnectTimeout: r.opts.ConnectTimeout, Silence: r.opts.Silence,
	})
	if err != nil {
		return nil, err
	}
	return &member{Member: want, conn: remote{c}}, nil
}

// drop ends the discovery stream of a member, and its connection once its calls have ended. r.mu
// must be held.
func (r *Router) drop(m *member) {
	if stop := r.watchers[m]; stop != nil {
		stop()
		delete(r.watchers, m)
	}
	r.wg.Add(1)
	// The caller holds r.mu, and must not wait for calls in flight.
	go func() {
		defer r.wg.Done()
		ctx, cancel := context.WithTimeout(r.ctx, retireTime)
		defer cancel()
		_ = m.conn.retire(ctx)
	}()
}

// followTopology follows the topology as it changes.
func (r *Router) followTopology(changed <-chan struct{}) {
	defer r.wg.Done()
	// A static topology has no channel, so there is nothing to follow.
	for changed != nil {
		select {
		case <-changed:
		case <-r.ctx.Done():
			return
		}
		var sets []Set
		sets, changed = r.opts.Topology.Sets()
		if err := r.follow(sets); err != nil {
			// There is no caller to return the error to, and the next change may correct the topology.
			r.opts.Logger.Error("invalid topology", "err", err)
		}
	}
}

// watch keeps a discovery stream to a member, and opens it again when it breaks.
func (r *Router) watch(ctx context.Context, s *replicaSet, m *member) {
	defer r.wg.Done()
	pause := pace.Jittered(firstRewatch, lastRewatch)
	for {
		err := m.conn.watch(ctx, func(resp *v1.DiscoverResponse) error {
			if err := r.agrees(s, resp); err != nil {
				return err
			}
			// The member works, so the next interruption is probably short.
			pause.Reset()
			// Even without discovery the stream is needed, because it tells the router which members are up and which one
			// is the master.
			if r.undiscovering.Load() {
				r.hearMaster(s, m, resp)
			} else {
				r.hear(s, m, resp)
			}
			r.lookPastFence(resp)
			return nil
		})
		if ctx.Err() != nil {
			return
		}
		// Only the first failure is logged, not each attempt while the member is down.
		if up, _ := m.isUp(); up {
			r.opts.Logger.Warn("a replica set member is not responding", "replicaset", s.name, "member", m.ID, "address", m.Address, "err", err)
		} else if errors.Is(err, shard.InvalidConfig) && pause.First() {
			r.opts.Logger.Error("a replica set member is unusable", "replicaset", s.name, "member", m.ID, "address", m.Address, "err", err)
		}
		s.lost(m, err)
		if m.local != nil {
			return // the node is stopping
		}
		// When a node restarts, all routers lose it at the same moment. Random pauses keep them
		// from returning at the same moment, too.
		if !pause.Sleep(ctx) {
			return
		}
	}
}

// agrees checks that a member belongs to this cluster. A server checks the router in the same way,
// but not before it knows its own cluster.
func (r *Router) agrees(s *replicaSet, resp *v1.DiscoverResponse) error {
	// With another count, the same key hashes to another bucket, and rows would be written where no reader looks.
	if n := resp.GetBucketCount(); n != r.count {
		return &shard.Error{Code: shard.InvalidConfig, ReplicaSet: s.name, Reason: "its bucket_count differs from that of the router", Err: differ(r.count, n)}
	}
	// The ID is empty until the store is bootstrapped, and bootstrapping itself needs a router.
	if id := resp.GetClusterId(); id != "" && r.opts.ClusterID != "" && id != r.opts.ClusterID {
		return &shard.Error{Code: shard.InvalidConfig, ReplicaSet: s.name, Reason: "it belongs to a different cluster than the router", Err: differ(r.opts.ClusterID, id)}
	}
	return nil
}

// hear records what a member reports: who the master is and, from the master, which buckets it has.
func (r *Router) hear(s *replicaSet, m *member, resp *v1.DiscoverResponse) {
	if r.hearMaster(s, m, resp) && (resp.GetFull() || len(resp.GetRanges()) > 0) {
		r.addWaiter(s, resp)
		// Listeners read the routes when they wake, so these are updated first.
		r.rerouted.ring()
	}
}

// hearMaster is hear without the buckets. It reports whether the member is the master.
func (r *Router) hearMaster(s *replicaSet, m *member, resp *v1.DiscoverResponse) bool {
	s.heard(m, resp)
	// A former master does not know yet that its buckets may have moved. Only the present
	// one counts.
	if s.master.Load() != m {
		return false
	}
	if resp.GetMaster() == m.ID {
		s.confirm(m, resp.GetPlacement())
	}
	s.metadataIs(resp.GetMetadataSum())
	s.noRoom.Store(resp.GetNoRoom())
	s.shortage.Store(resp.GetShortageBytes())
	return true
}

// lookPastFence asks all replica sets for their buckets if a discovery stream reports a fence. Routes may lead to
// the fenced replica set, and the real owners have no news to report.
func (r *Router) lookPastFence(resp *v1.DiscoverResponse) {
	// Only fenced buckets are RECEIVING from nobody.
	fenced := func(g *v1.BucketRange) bool { return shard.State(g.GetState()) == shard.Receiving && g.GetPeer() == "" }
	if slices.ContainsFunc(resp.GetRanges(), fenced) {
		r.wg.Go(func() { _ = r.Discover(r.ctx) }) // replica sets that are silent report when they return
	}
}

// addWaiter records which buckets a replica set has.
func (r *Router) addWaiter(s *replicaSet, resp *v1.DiscoverResponse) {
	r.mu.Lock()
	defer r.mu.Unlock()
	// The replica set may have been removed while its report was on the way. A route to it would
	// never be cleared again.
	if !slices.Contains(r.all(), s) {
		return
	}
	if resp.GetFull() {
		// A full report omits the buckets that are not there.
		b := uint32(1)
		for _, g := range resp.GetRanges() {
			r.placeRange(s, b, min(g.GetFirst()-1, r.count), shard.Absent, "", false)
			b = max(b, g.GetLast()+1)
		}
		r.placeRange(s, b, r.count, shard.Absent, "", false)
	}
	for _, g := range resp.GetRanges() {
		if g.GetFirst() < 1 || g.GetLast() > r.count {
			continue
		}
		r.placeRange(s, g.GetFirst(), g.GetLast(), shard.State(g.GetState()), g.GetPeer(), !resp.GetFull())
	}
}

// placeRange records the state of neighbouring buckets at a replica set. changed means that the
// state is new there. Otherwise it is news only if the router did not know it.
func (r *Router) placeRange(s *replicaSet, first, last uint32, state shard.State, peer string, changed bool) {
	if first > last {
		return
	}
	to := (*replicaSet)(nil)
	owned := state.CanRead()
	switch {
	case owned:
		to = s
	case state != shard.Receiving && peer != "":
		to = r.set(peer)
	}
	// An owner is always believed. A replica set that does not have a bucket can only correct a
	// route that leads to itself: where else the bucket is, others know better.
	for b := first; b <= last; b++ {
		was := r.routes[b].Load()
		next := was
		switch {
		case owned:
			next = s
		case state == shard.Receiving:
			if was == nil {
				next = s // calls that go there wait until the move has ended
			}
		case was == s:
			next = to
		}
		if next != was {
			r.routes[b].Store(next)
		}
		// Waiting calls try again. This includes those that wait for a state to change, without
		// a new place.
		if next != was || changed {
			r.seqs[b].Add(1)
			r.waits.ring(shard.BucketID(b))
		}
	}
}

// moved records that a replica set has denied having a bucket, and where the bucket went, if known.
func (r *Router) moved(b shard.BucketID, s *replicaSet, destination string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	var to *replicaSet
	// A replica set that names itself has contradicted itself, so the bucket has to be
	// searched for.
	if destination != s.name {
		to = r.set(destination)
	}
	// The route may have been corrected in the meantime, and the new one must not be lost.
	if r.routes[b].CompareAndSwap(s, to) {
		r.seqs[b].Add(1)
		r.rerouted.ring()
	}
}

// discoveryRound lets callers share a round of questions to all replica sets.
type discoveryRound struct {
	mu  sync.Mutex
	now *discoveryRounds // the current round, or nil
	n   int              // number of rounds so far
}

type discoveryRounds struct {
	done            chan struct{}
	asked, answered int
}

// discoverAll asks all replica sets which buckets they have, and returns how many were asked and
// how many answered. Callers that come during a round share it.
func (r *Router) discoverAll(ctx context.Context) (asked, answered int) {
	w := r.startDiscovery()
	select {
	case <-w.done:
		return w.asked, w.answered
	case <-ctx.Done():
		return 0, 0
	}
}

// startDiscovery returns the current round, and begins one if there is none. r.mu must not be held.
func (r *Router) startDiscovery() *discoveryRounds {
	r.discovering.mu.Lock()
	defer r.discovering.mu.Unlock()
	w := r.discovering.now
	if w == nil {
		w = &discoveryRounds{done: make(chan struct{})}
		r.discovering.now = w
		r.discovering.n++
		r.mu.Lock()
		// Close waits for r.wg, so nothing may be added to it after its context has ended.
		if r.ctx.Err() != nil {
			close(w.done)
		} else {
			r.wg.Add(1)
			go r.runDiscovery(w)
		}
		r.mu.Unlock()
	}
	return w
}

func (r *Router) runDiscovery(w *discoveryRounds) {
	defer r.wg.Done()
	ctx, cancel := context.WithTimeout(r.ctx, discoveryTime)
	defer cancel()
	sets := r.all()
	// The buffer lets slow goroutines end after nobody waits for them any more.
	answers := make(chan bool, len(sets))
	for _, s := range sets {
		go func() { answers <- r.ask(ctx, s) }()
	}
	w.asked = len(sets)
	for range sets {
		if <-answers {
			w.answered++
		}
	}
	r.discovering.mu.Lock()
	// Later callers begin a round of their own: what this one has found may already be out of
	// date for them.
	r.discovering.now = nil
	r.discovering.mu.Unlock()
	close(w.done)
}

// ask asks all members of a replica set in parallel, and reports whether the master has answered.
func (r *Router) ask(ctx context.Context, s *replicaSet) bool {
	if s.local != nil {
		return true // look has already searched it
	}
	members := *s.members.Load()
	// The first answer of the master is enough. The buffer lets the other goroutines end later.
	answers := make(chan bool, len(members))
	// Who the master is may be just what the router does not know, so all members are asked.
	for _, m := range members {
		go func() {
			resp, err := m.conn.discover(ctx)
			if err == nil {
				err = r.agrees(s, resp)
			}
			if err != nil {
				answers <- false
				return
			}
			r.hear(s, m, resp)
			answers <- resp.GetFull()
		}()
	}
	for range members {
		if <-answers {
			return true // the other replies are still recorded when they arrive
		}
	}
	return false
}
