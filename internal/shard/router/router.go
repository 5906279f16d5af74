package router

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/storage/storagerpc"
	"github.com/switchyard-dev/switchyard/retry"
)

// Router sends calls to replica sets. All methods may be called from any goroutine.
type Router struct {
	opts  Options
	count uint32
	// routes is the replica set of each bucket, as far as known. seqs counts the news about each
	// bucket, so that a call can tell whether there was any since its last try.
	routes []atomic.Pointer[replicaSet]
	seqs   []atomic.Uint32
	waits  queues

	callRetrier, mapRetrier, adminRetrier *retry.Retrier

	// sets are all replica sets, in the order in which they became known. The slice is replaced,
	// never changed.
	sets    atomic.Pointer[[]*replicaSet]
	changed notifier

	mu       sync.Mutex // serialises changes of sets and, with news of buckets, of routes
	watchers map[*member]context.CancelFunc

	discovering discoveryRound

	undiscovering atomic.Bool // see SetDiscovery
	rerouted      notifier

	ctx    context.Context // ended by Close
	cancel context.CancelFunc
	wg     sync.WaitGroup
}

// New makes a router, which must be closed. With a topology, it finds the buckets in the
// background, and calls that come earlier wait.
func New(opts Options) (*Router, error) {
	if err := opts.setDefaults(); err != nil {
		return nil, err
	}
	count, err := opts.bucketCount()
	if err != nil {
		return nil, err
	}
	r := &Router{opts: opts, count: count, routes: make([]atomic.Pointer[replicaSet], count+1), seqs: make([]atomic.Uint32, count+1), watchers: map[*member]context.CancelFunc{}}
	r.sets.Store(new([]*replicaSet))
	r.callRetrier, r.mapRetrier, r.adminRetrier = opts.retrier("store"), opts.retrier("store_map"), opts.retrier("store_admin")
	r.ctx, r.cancel = context.WithCancel(context.Background())
	for _, st := range opts.ReplicaSets {
		if err := r.addWhole(st); err != nil {
			return nil, err
		}
	}
	// Replica sets in this process need no discovery stream: their states can simply be read.
	for _, s := range r.all() {
		r.lookInto(s)
	}
	if opts.Topology != nil {
		// The topology as it is now is used before New returns, so that the first calls know
		// whom to ask.
		sets, changed := opts.Topology.Sets()
		if err := r.follow(sets); err != nil {
			r.Close()
			return nil, err
		}
		if changed != nil {
			r.wg.Add(1)
			go r.followTopology(changed)
		}
	}
	return r, nil
}

// addWhole adds a replica set whose only member is in this process.
func (r *Router) addWhole(st ReplicaSet) error {
	name := st.ReplicaSet()
	if slices.Contains(r.RouteAll(), name) {
		return &shard.Error{Code: shard.InvalidConfig, ReplicaSet: name, Reason: "the name is listed twice"}
	}
	// The server gives calls in this process the same behaviour as calls over the network, without
	// the network.
	srv, err := storagerpc.NewServer(storagerpc.ServerOptions{Storage: st, Member: name})
	if err != nil {
		return err
	}
	s := newSet(name, &r.changed, r.opts.Balancers)
	s.local = st
	s.shared.Store(st.Status().Shared)
	m := &member{Member: Member{ID: name}, conn: direct{srv}, local: st, up: true}
	s.setMembers([]*member{m}, func(*member) int { return 0 })
	sets := append(slices.Clone(r.all()), s)
	r.sets.Store(&sets)
	return nil
}

// Close ends the background work and the connections. Calls in flight fail.
func (r *Router) Close() {
	r.cancel()
	r.mu.Lock()
	sets := r.all()
	// follow checks the context under the same lock, so it cannot add replica sets after this.
	r.sets.Store(new([]*replicaSet))
	for _, stop := range r.watchers {
		stop()
	}
	r.mu.Unlock()
	for _, s := range sets {
		for _, m := range *s.members.Load() {
			_ = m.conn.close()
		}
		s.close()
	}
	r.wg.Wait()
}

func (r *Router) all() []*replicaSet { return *r.sets.Load() }

// set returns a replica set by its name, or nil.
func (r *Router) set(name string) *replicaSet {
	for _, s := range r.all() {
		if s.name == name {
			return s
		}
	}
	return nil
}

// BucketCount returns the cluster's number of buckets.
func (r *Router) BucketCount() uint32 { return r.count }

// Route returns the name of the replica set that has a bucket, as far as this router knows.
// NO_ROUTE_TO_BUCKET: it does not know.
func (r *Router) Route(b shard.BucketID) (string, error) {
	if err := r.check(b); err != nil {
		return "", err
	}
	s := r.routes[b].Load()
	if s == nil {
		if s = r.look(b); s == nil {
			return "", &shard.Error{Code: shard.NoRouteToBucket, Bucket: b}
		}
	}
	return s.name, nil
}

// RouteAll returns the names of all replica sets, in the order in which they became known.
func (r *Router) RouteAll() []string {
	sets := r.all()
	names := make([]string, len(sets))
	for i, s := range sets {
		names[i] = s.name
	}
	return names
}

// Changed returns a channel that is closed when something other than the place of a bucket changes:
// a replica set is added or removed, its master or its members change, or a member starts or stops
// answering. It is also closed when a master reports new metadata (weight, lock, known replica
// sets, rebalancing) or another number of pinned buckets.
func (r *Router) Changed() <-chan struct{} { return r.changed.wait() }

func (r *Router) check(b shard.BucketID) error {
	if b < 1 || uint32(b) > r.count {
		return &shard.Error{Code: shard.NoRouteToBucket, Bucket: b, Err: shard.OutOfRange(r.count)}
	}
	return nil
}

// NoRoom reports whether the disks of the replica set that has a bucket are nearly full, so that
// only writes that free space should be made. It uses what the router knows, and is cheap.
func (r *Router) NoRoom(b shard.BucketID) bool {
	if r.check(b) != nil {
		return false
	}
	s := r.routes[b].Load()
	if s == nil {
		return false
	}
	// A storage in this process has no discovery stream that would report it.
	if s.local != nil {
		return s.local.NoRoom()
	}
	return s.noRoom.Load()
}

// Shortages returns how many bytes of dispensable data should be deleted, for each replica set that is low on space.
func (r *Router) Shortages() map[string]uint64 {
	all := map[string]uint64{}
	for _, s := range r.all() {
		bytes := s.shortage.Load()
		if s.local != nil {
			bytes = s.local.Shortage()
		}
		if bytes > 0 {
			all[s.name] = bytes
		}
	}
	return all
}

// look searches the replica sets in this process for a bucket, and records where it is.
func (r *Router) look(b shard.BucketID) *replicaSet {
	for _, s := range r.all() {
		if s.local == nil {
			continue
		}
		// A RECEIVING bucket counts too: a call made there waits until the move has ended one way
		// or the other.
		if state, _ := s.local.BucketState(b); state.CanRead() || state == shard.Receiving {
			r.routes[b].Store(s)
			return s
		}
	}
	return nil
}

// lookInto records which buckets a replica set in this process has.
func (r *Router) lookInto(s *replicaSet) {
	for b := shard.BucketID(1); uint32(b) <= r.count; b++ {
		if r.routes[b].Load() == nil {
			// A bucket that is still arriving counts too: it is about to be here, and a wrong guess is corrected by a retry.
			if state, _ := s.local.BucketState(b); state.CanRead() || state == shard.Receiving {
				r.routes[b].Store(s)
			}
		}
	}
}

// HasMaster reports whether at least one replica set has a master that answers, as far as this
// router knows.
func (r *Router) HasMaster() bool {
	return slices.ContainsFunc(r.all(), (*replicaSet).masterAnswers)
}

// HasMasterOf is like HasMaster for one replica set.
func (r *Router) HasMasterOf(name string) bool {
	return slices.ContainsFunc(r.all(), func(s *replicaSet) bool { return s.name == name && s.masterAnswers() })
}

func (s *replicaSet) masterAnswers() bool {
	if s.local != nil {
		return true
	}
	m := s.master.Load()
	if m == nil {
		return false
	}
	// A master that was lost remains the first member to be called, so it has to answer to
	// count here.
	up, _ := m.isUp()
	return up
}
