package balance

import (
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/switchyard-dev/switchyard/internal/base/advice"
)

// never is a wake-up that is not planned.
const never = math.MaxInt64

// Balancer selects an endpoint for each request. Use New to create one.
type Balancer struct {
	config Config

	// What Pick and Done need of the configuration.
	effort    int
	metric    metric
	timed     bool // metric.timed()
	bias, tau float64
	timedPick bool // every Pick needs the time
	timedDone bool // every Done needs the time
	judges    bool // outcomes matter for health
	heaps     *heaps
	band      *band

	dist     atomic.Pointer[distributor]
	all      atomic.Pointer[[]*Node]
	nextWake atomic.Int64 // the earliest end of an ejection or probation
	nextPing atomic.Int64
	several  atomic.Bool // the set has more than one address
	closed   atomic.Bool

	pending atomic.Pointer[[]Endpoint] // the newest set not applied yet
	dirty   atomic.Bool                // statuses changed since the last rebuild
	review  atomic.Bool                // a probation may be over

	mu         sync.Mutex // serialises changes of what follows and of dist
	listed     []Endpoint // the last set that was applied
	nodes      []*Node    // in the order given, then those on probation
	byID       map[identity]*Node
	peer       Peer
	inWindow   map[*Node]bool
	ordered    []*Node // in the common order
	vectorHash uint64
	past       struct { // of endpoints that were removed
		idle    uint64
		results [outcomes]uint64
	}

	hookMu                               sync.Mutex
	count                                healthCounters
	adds, removes, updates, peersChanged atomic.Uint64
}

// distributor is an immutable choice among nodes.
type distributor interface {
	// draw chooses a node, of whatever status; nil if there is none. It reads
	// randomness from the balancer.
	draw(now time.Duration) *Node
	// entries are the nodes that draw may return. Not to be changed.
	entries() []entry
}

// New creates a balancer without endpoints. If a value in the configuration is
// out of range, the error names the field.
func New(config Config) (*Balancer, error) {
	if err := config.Check(); err != nil {
		return nil, err
	}
	for _, text := range config.Warnings() {
		advice.Give(text, config.Name)
	}
	c := config.withDefaults()
	b := &Balancer{
		config: c,
		effort: int(max(c.Panic, 0)),
		metric: metrics[c.Load],
		bias:   c.SuccessBias,
		tau:    float64(c.Decay),
		judges: c.Accrual != nil || c.FailFast != nil,
		byID:   map[identity]*Node{},
	}
	b.nextWake.Store(never)
	b.nextPing.Store(math.MinInt64)
	switch p := c.Policy.(type) {
	case Heap:
		b.effort = 0
		b.heaps = newHeaps(b)
	case RoundRobin:
		b.effort = 5
		b.metric = leastLoaded{} // it has no use for one
	case Aperture:
		b.peer = p.Peer
		b.band = newBand(p)
	}
	b.timed = b.metric.timed()
	b.timedDone = b.timed || b.bias > 0 || b.band != nil && b.band.window == 0
	b.timedPick = b.timed || b.bias > 0 || b.band != nil
	b.all.Store(&[]*Node{})
	b.store(empty{})
	if c.Registry != nil {
		c.Registry.add(b)
	}
	return b, nil
}

type empty struct{}

func (empty) draw(time.Duration) *Node { return nil }
func (empty) entries() []entry         { return nil }

func (b *Balancer) store(d distributor) { b.dist.Store(&d) }

// Name returns the name from the configuration.
func (b *Balancer) Name() string { return b.config.Name }

// Update replaces the set of endpoints. Endpoints that were already in the set
// keep their nodes. Requests to removed endpoints can finish. If an endpoint is
// invalid, the error names it and the set does not change.
//
// Updates are applied one at a time. If several are waiting, only the latest
// one is applied, and all of them return when this is done.
func (b *Balancer) Update(endpoints []Endpoint) error {
	if err := checkEndpoints(endpoints); err != nil {
		return err
	}
	endpoints = slices.Clone(endpoints)
	b.pending.Store(&endpoints)
	b.locked(func() {
		if next := b.pending.Swap(nil); next != nil && !b.closed.Load() {
			b.updates.Add(1)
			b.apply(*next)
		}
	})
	if b.closed.Load() {
		return ErrClosed
	}
	return nil
}

// locked runs f under the lock, and then what others could not do meanwhile.
func (b *Balancer) locked(f func()) {
	func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		f()
	}()
	b.settle()
}

// apply makes endpoints the current ones. Those that were there before keep their statistics. b.mu must
// be held.
func (b *Balancer) apply(endpoints []Endpoint) {
	b.listed = endpoints
	next := make([]*Node, 0, len(endpoints))
	byID := make(map[identity]*Node, len(endpoints))
	byAddress := make(map[string]*Node, len(b.nodes))
	for _, n := range b.nodes {
		byAddress[n.Address()] = n
	}
	var added []*Node
	changed := false
	for _, e := range endpoints {
		if e.Weight == 0 {
			e.Weight = 1
		}
		n := b.byID[e.id()]
		if n == nil {
			n = b.newNode(e, byAddress[e.Address])
			byAddress[e.Address] = n
			added = append(added, n)
		} else if n.weight != e.Weight {
			n.weight = e.Weight
			changed = true
		}
		n.probationEnd.Store(never)
		byID[e.id()] = n
		next = append(next, n)
	}
	var removed []*Node
	for _, n := range b.nodes {
		switch id := n.endpoint.id(); {
		case byID[id] != nil:
		case b.staysOnProbation(n):
			byID[id] = n
			next = append(next, n)
		default:
			removed = append(removed, n)
		}
	}
	if len(added) == 0 && len(removed) == 0 && !changed {
		return
	}
	b.nodes, b.byID = next, byID
	b.orderNodes()
	// Pings and Nodes must not find a node before the hook has prepared it.
	for _, n := range added {
		b.hook(b.config.OnAdd, n)
	}
	b.all.Store(&next)
	b.several.Store(slices.ContainsFunc(next, func(n *Node) bool { return !n.sameAddress(next[0]) }))
	b.adds.Add(uint64(len(added)))
	b.removes.Add(uint64(len(removed)))
	b.rebuild()
	// A removed node may still have requests under way. Whoever sets the flag sees whether there are any; if
	// so, the end of the last one calls drained. Its results move to the totals, which must never decrease.
	for _, n := range removed {
		old := n.word.Or(flagRemoved)
		b.past.idle += n.zero.Load()
		for i := range n.results {
			b.past.results[i] += n.results[i].Load()
		}
		b.hook(b.config.OnRemove, n)
		if old&loadMask == 0 {
			b.drained(n)
		}
	}
}

// newNode creates a node. replica is another node with the same address, or nil.
func (b *Balancer) newNode(e Endpoint, replica *Node) *Node {
	n := &Node{b: b, endpoint: e, weight: e.Weight, token: uint32(b.config.Rand() >> 32)}
	n.health.link = Open
	n.probationEnd.Store(never)
	if replica != nil {
		n.join(replica)
		return n
	}
	n.mu, n.health.verdict = new(sync.Mutex), &verdict{replicas: []*Node{n}}
	if b.judges {
		now := b.config.Clock()
		if b.config.Accrual != nil {
			n.health.policy = b.config.Accrual(b.config.Rand)
			n.health.policy.Revived(now)
		}
		n.tidy(now)
	}
	return n
}

// orderNodes finds the order that all clients agree on.
func (b *Balancer) orderNodes() {
	b.ordered = slices.Clone(b.nodes)
	if a, ok := b.config.Policy.(Aperture); ok && !a.KeepOrder {
		slices.SortFunc(b.ordered, func(x, y *Node) int { return compareIdentity(x.endpoint.id(), y.endpoint.id()) })
	} else if ok {
		slices.SortStableFunc(b.ordered, func(x, y *Node) int { return x.endpoint.Replica - y.endpoint.Replica })
	}
	hash := uint64(14695981039346656037)
	for i, n := range b.ordered {
		n.order = i
		hash = (hash ^ addressHash(n.endpoint.Address)) * 1099511628211
	}
	b.vectorHash = hash
}

// rebuild makes a new distributor. b.mu must be held.
func (b *Balancer) rebuild() {
	b.dirty.Store(false)
	b.count.rebuilds.Add(1)
	if b.heaps != nil {
		b.heaps.rebuild()
		return
	}
	if len(b.nodes) == 0 {
		b.store(empty{})
		return
	}
	switch p := b.config.Policy.(type) {
	case P2C:
		if p.WeightClasses {
			b.store(b.byClass(b.newP2C))
		} else {
			b.store(b.newP2C(b.nodes))
		}
	case RoundRobin:
		b.store(b.byClass(b.newRoundRobin))
	case Aperture:
		if b.peer.known() {
			b.store(b.newRing(p))
		} else {
			b.store(b.newWindow(p))
		}
		b.warm(p)
	}
}

// statusChanged is called after a node's status has changed, without locks.
func (b *Balancer) statusChanged(n *Node) {
	if n.onProbation() {
		defer b.reviewProbation()
	}
	switch b.config.Policy.(type) {
	case P2C:
		return
	case Heap:
		b.heaps.statusChanged(n)
		return
	case Aperture:
		// The deterministic aperture does not depend on statuses.
		if _, ok := (*b.dist.Load()).(*ring); ok {
			return
		}
	}
	b.dirty.Store(true)
	b.settle()
}

// settle ends probations and rebuilds if statuses have changed. If somebody else
// holds the lock, they will do it.
func (b *Balancer) settle() {
	for b.dirty.Load() || b.review.Load() {
		if !b.mu.TryLock() {
			return
		}
		func() {
			defer b.mu.Unlock()
			if b.review.Swap(false) {
				b.apply(b.listed)
			}
			if b.dirty.Swap(false) && !b.closed.Load() {
				b.rebuild()
			}
		}()
	}
}

// hook calls one of the caller's functions.
func (b *Balancer) hook(f func(*Node), n *Node) {
	if f == nil {
		return
	}
	b.hookMu.Lock()
	defer b.hookMu.Unlock()
	f(n)
}

// wakeAt plans a wake-up.
func (b *Balancer) wakeAt(t time.Duration) {
	for {
		old := b.nextWake.Load()
		if old <= int64(t) || b.nextWake.CompareAndSwap(old, int64(t)) {
			return
		}
	}
}

// wakeNodes ends the ejections and probations that are over.
func (b *Balancer) wakeNodes(now time.Duration) {
	b.nextWake.Store(never) // what is still to come is planned again below
	for _, n := range *b.all.Load() {
		if !b.awaitProbationEnd(n, now) {
			b.review.Store(true)
		}
		until, connect := n.wake(now)
		if until >= 0 {
			b.wakeAt(until)
		}
		if connect {
			b.config.Connections.Connect(n)
		}
	}
	b.settle()
}

// Tick performs work that is due: it ends ejections and probations, starts
// pings, and releases connections that have been idle for too long. It returns
// the time until the next call, which is at most a minute.
//
// Tick is required if the balancer has Connections or Ping. Without them,
// regular requests are sufficient.
func (b *Balancer) Tick() time.Duration {
	now := b.config.Clock()
	if int64(now) >= b.nextWake.Load() {
		b.wakeNodes(now)
	}
	next := time.Minute
	if b.config.Ping != nil {
		next = min(next, b.ping(now))
	}
	if a, ok := b.config.Policy.(Aperture); ok && !b.closed.Load() {
		b.band.sample(b, now, 0)
		next = min(next, max(b.band.window/4, 100*time.Millisecond))
		if a.Idle > 0 && b.config.Connections != nil {
			b.locked(func() { b.expire(a, now) })
			next = min(next, max(a.Idle/2, time.Millisecond))
		}
	}
	if wake := b.nextWake.Load(); wake != never {
		next = min(next, max(time.Duration(wake)-now, 0))
	}
	return next
}

// SetPeer sets the position of this client among all clients of the same
// endpoints, for the Aperture policy. The zero Peer means that the position is
// unknown. Other policies ignore it.
func (b *Balancer) SetPeer(p Peer) error {
	if err := p.check(); err != nil {
		return err
	}
	b.locked(func() {
		if _, ok := b.config.Policy.(Aperture); !ok || b.peer == p || b.closed.Load() {
			return
		}
		b.peer = p
		b.peersChanged.Add(1)
		b.band.extra.Store(0)
		b.rebuild()
	})
	return nil
}

// Status returns the best status of the endpoints that Pick can select, or
// Closed if there are none.
func (b *Balancer) Status() Status {
	best := Closed
	look := func(n *Node) { best = max(best, n.Status()) }
	if d, ok := (*b.dist.Load()).(*ring); ok {
		for i := range d.list {
			look(d.list[i].node)
		}
		return best
	}
	for _, n := range *b.all.Load() {
		look(n)
	}
	return best
}

// Nodes returns the nodes of the current set, in the order that was passed to
// Update.
func (b *Balancer) Nodes() []*Node { return slices.Clone(*b.all.Load()) }

// Close removes all endpoints permanently. Requests in progress can finish.
func (b *Balancer) Close() {
	b.locked(func() {
		if b.closed.Swap(true) {
			return
		}
		if b.config.Registry != nil {
			b.config.Registry.remove(b)
		}
		if len(b.nodes) > 0 {
			b.apply(nil)
		}
	})
}
