package balance

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Stats has the current state of a balancer, and counters since New.
type Stats struct {
	Name   string
	Policy string
	Load   LoadMetric

	// Gauges.
	Size, Open, Busy, Closed int // endpoints, and by status
	Outstanding              int // requests
	Status                   Status
	Panic                    PanicMode
	MeanWeight               float64
	WeightClasses            int
	Ejected                  int // endpoints currently ejected by failure accrual or fail-fast
	Unreachable              int // endpoints whose last attempt to connect failed
	Silent                   int // endpoints whose last ping failed
	OnProbation              int // endpoints that are in use but no longer listed

	// Counters.
	Adds, Removes, Updates, Rebuilds       uint64
	Panicked                               uint64 // picks that ignored health
	Idle                                   uint64 // draws in which neither endpoint had any load
	BusyClasses                            uint64 // picks that moved to another weight class because none of its endpoints was open
	Results                                [outcomes]uint64
	Removals, Revivals, Probes             uint64 // failure accrual: ejections, their ends, and probes
	RemovedFor                             time.Duration
	MarkedUnreachable, MarkedReachable     uint64 // fail-fast
	Expired, Widened, Narrowed, PeerChange uint64 // aperture
	MarkedSilent                           uint64 // times that an endpoint stopped answering pings
	Pings, Connects                        Operations

	// Config.ConnectLimit, for all balancers that share it; zero without one.
	ConnectLimit, ConnectsWaiting int
	ConnectsWaited                time.Duration // in total

	// Aperture; zero for other policies.
	Deterministic    bool
	LogicalAperture  int     // endpoints of average weight in the aperture
	PhysicalAperture int     // endpoints that are at least partly in the aperture
	SmoothedLoad     float64 // outstanding requests, averaged
	Laps             int     // deterministic: units of 1/Peer.Total covered
	VectorHash       uint64  // the same in all clients that see the same endpoints
	Peer             Peer

	// Convicted is the former name of Ejected.
	//
	// Deprecated: Use Ejected.
	Convicted int
}

// Operations counts finished pings or attempts to connect.
type Operations struct {
	Total, Failed uint64
	Time          time.Duration // the sum of their durations
}

type operationCounter struct {
	total, failed atomic.Uint64
	time          atomic.Int64
}

func (c *operationCounter) add(took time.Duration, ok bool) {
	c.total.Add(1)
	c.time.Add(int64(max(took, 0)))
	if !ok {
		c.failed.Add(1)
	}
}

func (c *operationCounter) load() Operations {
	return Operations{Failed: c.failed.Load(), Total: c.total.Load(), Time: time.Duration(c.time.Load())}
}

// NodeStats has the current state of an endpoint.
type NodeStats struct {
	Address     string
	Replica     int
	Weight      float64
	Status      Status
	Outstanding int
	Latency     time.Duration // PeakEWMA's; 0 without history or with another metric
	Failing     float64       // SuccessBias's recent share of failures
	InAperture  bool          // true for policies that use all endpoints
	Results     [outcomes]uint64

	Ejected        bool          // by failure accrual or fail-fast
	Silent         bool          // its last ping failed
	OnProbation    bool          // it is in use but no longer listed
	FailedConnects int           // attempts to connect that have failed in a row
	UnreachableFor time.Duration // since the first of them
}

// Stats returns the current statistics. It looks at all nodes.
func (b *Balancer) Stats() Stats {
	c := &b.count
	s := Stats{
		Name: b.config.Name, Policy: b.config.Policy.Name(), Load: b.config.Load, Status: b.Status(), Panic: b.config.Panic,
		Adds: b.adds.Load(), Removes: b.removes.Load(), Updates: b.updates.Load(), Rebuilds: c.rebuilds.Load(),
		Panicked: c.panicked.Load(), BusyClasses: c.busyClasses.Load(),
		Removals: c.removals.Load(), Revivals: c.revivals.Load(), Probes: c.probes.Load(), RemovedFor: time.Duration(c.removedFor.Load()),
		MarkedUnreachable: c.markedDead.Load(), MarkedReachable: c.markedAvailable.Load(),
		Expired: c.expired.Load(), Widened: c.widened.Load(), Narrowed: c.narrowed.Load(), PeerChange: b.peersChanged.Load(),
		MarkedSilent: c.markedSilent.Load(), Pings: c.pings.load(), Connects: c.connects.load(),
	}
	if l := b.config.ConnectLimit; l != nil {
		s.ConnectLimit, s.ConnectsWaiting, s.ConnectsWaited = cap(l.slots), int(l.waiting.Load()), time.Duration(l.waited.Load())
	}
	defer b.settle() // Others leave their work to whoever holds the lock.
	b.mu.Lock()
	nodes := b.nodes
	s.Idle, s.Results = b.past.idle, b.past.results
	s.VectorHash, s.Peer = b.vectorHash, b.peer
	classes := map[float64]bool{}
	for _, n := range nodes {
		s.MeanWeight += n.weight / float64(len(nodes))
		classes[n.weight] = true
	}
	b.mu.Unlock()
	s.WeightClasses = len(classes)
	for _, n := range nodes {
		s.Size++
		switch n.Status() {
		case Open:
			s.Open++
		case Busy:
			s.Busy++
		default:
			s.Closed++
		}
		s.Outstanding += n.Load()
		s.Idle += n.zero.Load()
		for i := range n.results {
			s.Results[i] += n.results[i].Load()
		}
		n.mu.Lock()
		if n.health.life != alive {
			s.Ejected++
		}
		if n.health.failedConnects > 0 {
			s.Unreachable++
		}
		if n.health.silent {
			s.Silent++
		}
		if n.onProbation() {
			s.OnProbation++
		}
		n.mu.Unlock()
	}
	s.Convicted = s.Ejected
	if b.band != nil {
		s.SmoothedLoad = b.band.average()
	}
	switch d := (*b.dist.Load()).(type) {
	case *window:
		s.LogicalAperture, s.PhysicalAperture = d.logical(), d.physical()
	case *ring:
		s.Deterministic, s.Laps = true, d.laps
		s.LogicalAperture, s.PhysicalAperture = int(d.width*float64(d.n)+0.5), len(d.list)
	}
	return s
}

// NodeStats returns the state of each endpoint, in the order that was passed to
// Update.
func (b *Balancer) NodeStats() []NodeStats {
	now := b.config.Clock()
	defer b.settle() // Others leave their work to whoever holds the lock.
	b.mu.Lock()
	nodes := b.nodes
	weights := make([]float64, len(nodes))
	for i, n := range nodes {
		weights[i] = n.weight
	}
	b.mu.Unlock()
	inAperture := b.inAperture()
	out := make([]NodeStats, len(nodes))
	for i, n := range nodes {
		n.mu.Lock()
		// The copy points to a verdict that the node's replicas go on changing, so that is read under the lock too.
		h, ejected := n.health, n.health.life != alive
		n.mu.Unlock()
		out[i] = NodeStats{
			Address: n.endpoint.Address, Replica: n.endpoint.Replica, Weight: weights[i], Status: n.Status(), Outstanding: n.Load(),
			Latency: n.latency(now, b.tau), Failing: n.failures(now, b.tau), InAperture: inAperture(n),
			Ejected: ejected, Silent: h.silent, OnProbation: n.onProbation(), FailedConnects: h.failedConnects,
		}
		if h.failedConnects > 0 {
			out[i].UnreachableFor = max(now-h.unreachableSince, 0)
		}
		for o := range n.results {
			out[i].Results[o] = n.results[o].Load()
		}
	}
	return out
}

// Registry lists balancers, for metrics and status pages.
type Registry struct {
	mu   sync.Mutex
	list []*Balancer
}

func (r *Registry) add(b *Balancer) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.list = append(r.list, b)
}

func (r *Registry) remove(b *Balancer) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.list = slices.DeleteFunc(r.list, func(x *Balancer) bool { return x == b })
}

// Balancers returns all balancers that have not been closed, oldest first.
func (r *Registry) Balancers() []*Balancer {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.list)
}
