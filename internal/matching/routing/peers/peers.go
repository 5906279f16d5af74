package peers

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/fanout"
	"github.com/switchyard-dev/switchyard/internal/net/link"
	"github.com/switchyard-dev/switchyard/internal/shard/membership"
	"github.com/switchyard-dev/switchyard/internal/shard/membership/reach"
	"github.com/switchyard-dev/switchyard/internal/shard/membership/ring"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
)

const (
	defaultCloseDelay = 30 * time.Second
	defaultSilence    = 2 * time.Second
	// lostDelay replaces CloseDelay for a node that gossip no longer lists. It may be frozen or cut off, and the calls
	// that wait for it go to the new owners only when its connection is closed.
	lostDelay = time.Second
	// settleEvery is how often the engine is told while the batch size changes, or buckets move.
	settleEvery = time.Second
)

// Options configure Peers.
type Options struct {
	// Members are the nodes of the cluster. Required. Close Peers before it.
	Members *membership.Membership
	// Router knows the masters and their placement rules. Without it, the ring places all partitions.
	Router *router.Router
	// Credentials and DialOptions are for gRPC connections to other nodes. Credentials are required, and replace any in DialOptions.
	Credentials credentials.TransportCredentials
	DialOptions []grpc.DialOption
	// Stream returns a client for the stream to a node, which is used once Level allows it. It must pass its sockets through
	// watch. Without it, all calls use gRPC.
	Stream func(address string, watch func(net.Conn) net.Conn) *link.Client
	Level  *feature.Gate
	// Silence is how long calls wait for a node that sends nothing, not even the answer to a ping. Default 2 s.
	Silence time.Duration
	// BatchSize of spread routing: how many partitions of a queue are laid on successive
	// nodes; 0 for basic routing. All nodes must have the same.
	BatchSize routing.Gradual[int]
	// CloseDelay is how long a connection outlives the departure of a node that is still alive. Default 30 s.
	CloseDelay time.Duration
	// Logger; default slog.Default().
	Logger *slog.Logger
}

// Engine is this node's own engine: a *matching.Engine.
type Engine interface {
	v1.MatchingServiceServer
	OwnershipChanged()
	PartitionsMoved()
}

// Peers finds the owners of partitions in a cluster. All methods may be called from any
// goroutine.
type Peers struct {
	o    Options
	self string
	log  *slog.Logger
	now  atomic.Pointer[snapshot]
	here atomic.Pointer[Engine]

	disagreeing atomic.Int64                 // see Disagreeing
	told        map[string]membership.Spread // of nodes that disagree; used only by Peers.run

	silent    []string // see SetSilent; used only by Peers.run
	setSilent chan []string

	links map[string]*connection // by address; used only by Peers.run
	stop  chan struct{}
	done  chan struct{}
	once  sync.Once
}

var (
	_ fanout.Peers      = (*Peers)(nil)
	_ fanout.OwnerNamer = (*Peers)(nil)
)

// snapshot is what an owner is found with. It never changes.
type snapshot struct {
	ready       bool     // this node knows the cluster
	active      []string // the matching nodes, which are on the ring unless their links are broken
	ring        *ring.Ring
	assignments assignments
	links       map[string]*connection // by the names of nodes; not of this one
	silent      []string
	cutOff      cutOff
}

// reduced reports whether the ring lacks some of the matching nodes.
func (s *snapshot) reduced() bool { return s.ring != nil && s.ring.Len() < len(s.active) }

// New begins to follow the membership. This node owns nothing, and no owner is found,
// before the membership has joined the cluster; call Attach before the node takes calls.
func New(o Options) (*Peers, error) {
	if o.Members == nil {
		return nil, errors.New("peers: Options.Members is missing")
	}
	if o.Credentials == nil {
		return nil, errors.New("peers: Options.Credentials are missing")
	}
	for _, size := range [...]int{o.BatchSize.Old, o.BatchSize.New} {
		if size < 0 || size > routing.MaxBatchSize {
			return nil, fmt.Errorf("peers: the batch size is %d; it must be between 0 and %d", size, routing.MaxBatchSize)
		}
	}
	if o.CloseDelay <= 0 {
		o.CloseDelay = defaultCloseDelay
	}
	if o.Silence <= 0 {
		o.Silence = defaultSilence
	}
	if o.Logger == nil {
		o.Logger = slog.Default()
	}
	o.DialOptions = append(slices.Clip(o.DialOptions), grpc.WithChainUnaryInterceptor(addNodeHeader))
	p := &Peers{
		o: o, self: o.Members.Self().Name, log: o.Logger,
		links: map[string]*connection{}, setSilent: make(chan []string), stop: make(chan struct{}), done: make(chan struct{}),
	}
	sub := o.Members.Subscribe(membership.Matching)
	<-sub.C() // for what is seen now
	p.now.Store(new(snapshot))
	links := o.Members.SubscribeLinks()
	<-links.C()
	news := p.storeNews()
	p.refresh(time.Now())
	go p.run(sub, links, news)
	return p, nil
}

// Attach says which engine owns this node's partitions. The engine's options take Peers,
// so it is made after New.
func (p *Peers) Attach(e Engine) {
	p.here.Store(&e)
	e.OwnershipChanged()
}

// Close ends all connections; calls under way fail. Stop the engine before.
func (p *Peers) Close() error {
	p.once.Do(func() { close(p.stop) })
	<-p.done
	return nil
}

// SetSilent names the nodes that are known not to answer, although gossip may still list them. Calls
// that wait for them fail, and so do new ones until SetSilent no longer names them. Partitions keep
// their owners.
func (p *Peers) SetSilent(names []string) {
	select {
	case p.setSilent <- names:
	case <-p.stop:
	}
}

func (p *Peers) Owner(id routing.Partition) (v1.MatchingServiceServer, bool, error) {
	s := p.now.Load()
	name, err := p.owner(s, id)
	if err != nil {
		return nil, false, err
	}
	// A master that cannot be called is never heard, so its predecessor would stay the owner here, and refuse every call.
	if next, ok := s.assignments.successorFor(id); ok && s.cutOff.lasts(next, time.Now) {
		return nil, false, fanout.CutOff(id, next)
	}
	if name == p.self {
		if e := p.here.Load(); e != nil {
			return *e, true, nil
		}
		return nil, false, notReady(id, "this node, which owns it, is starting")
	}
	if s.cutOff.lasts(name, time.Now) {
		return nil, false, fanout.CutOff(id, name)
	}
	if l, ok := s.links[name]; ok {
		return l.client, false, nil
	}
	if slices.Contains(s.silent, name) || !slices.Contains(s.active, name) {
		return nil, false, notReady(id, fmt.Sprintf("its owner %q does not answer", name))
	}
	return nil, false, notReady(id, fmt.Sprintf("its owner %q does not publish an address for other nodes", name))
}

// Owns says whether a partition belongs to this node; it is for matching.Options.
func (p *Peers) Owns(id routing.Partition) bool {
	name, err := p.owner(p.now.Load(), id)
	return err == nil && name == p.self
}

func (p *Peers) OwnerName(id routing.Partition) string {
	name, _ := p.owner(p.now.Load(), id) // It is empty after an error.
	return name
}

// OwnsAsMaster reports whether this node owns partitions because it is a master.
func (p *Peers) OwnsAsMaster() bool {
	return slices.ContainsFunc(p.now.Load().assignments.list, func(s assignment) bool { return s.node == p.self })
}

// owner is the name of the node that owns a partition.
func (p *Peers) owner(s *snapshot, id routing.Partition) (string, error) {
	if !s.ready {
		return "", notReady(id, "this node has not reached the cluster yet")
	}
	if master := s.assignments.owner(id); master != "" {
		return master, nil
	}
	at := id
	batch := p.o.BatchSize.New
	if p.o.BatchSize.Old != batch {
		batch = routing.BatchSize(p.o.BatchSize, at, p.o.Members.Now())
	}
	name, err := routing.Owner(s.ring, at, batch)
	if err != nil {
		return "", notReady(id, err.Error())
	}
	return name, nil
}

func notReady(id routing.Partition, why string) error {
	return reason.New(codes.Unavailable, reason.NotReady, map[string]string{"queue": id.Queue},
		"partition %v is not available: %s", id, why)
}

// storeNews has the channels that are closed when masters change, and when buckets move.
type storeNews struct{ masters, buckets <-chan struct{} }

func (p *Peers) storeNews() storeNews {
	if r := p.o.Router; r != nil {
		return storeNews{r.Changed(), r.Rerouted()}
	}
	return storeNews{}
}

// run follows the membership and the masters.
func (p *Peers) run(sub, links *membership.Subscription, news storeNews) {
	defer close(p.done)
	defer p.closeAll()
	defer sub.Close()
	defer links.Close()
	joined := p.o.Members.Joined()
	settling := time.After(p.untilSettling(p.o.Members.Now()))
	var rescan <-chan time.Time // set while the engine has yet to look into buckets that have moved
	for {
		old := p.now.Load()
		changed := false
		select {
		case <-p.stop:
			return
		case <-sub.C():
			changed = true
		case <-joined:
			changed = true
			joined = nil
		case <-settling:
			changed = true
			settling = time.After(p.untilSettling(p.o.Members.Now()))
		case <-rescan:
			changed = true
			rescan = nil
		case p.silent = <-p.setSilent:
		case <-links.C():
		case <-news.masters:
		case <-news.buckets:
		case <-time.After(min(p.closeGone(time.Now()), old.assignments.validFor)):
		}
		news = p.storeNews() // before the state is read, so that no change is missed
		p.refresh(time.Now())
		e := p.here.Load()
		shift := p.now.Load().assignments.since(&old.assignments, p.self)
		switch {
		case e == nil:
		case changed || shift == reassigned || p.now.Load().ring != old.ring:
			(*e).OwnershipChanged()
		case shift != unmoved:
			(*e).PartitionsMoved()
			if shift == movedHere && rescan == nil {
				rescan = time.After(settleEvery)
			}
		}
	}
}

// untilSettling is how long until the engine should be told of keys that have changed
// their batch size.
func (p *Peers) untilSettling(now time.Time) time.Duration {
	g := p.o.BatchSize
	switch {
	case g.Old == g.New || now.After(g.End.Add(settleEvery)): // the last time was after its end
		return never
	case now.Before(g.Start):
		return g.Start.Sub(now) + settleEvery
	}
	return settleEvery
}

// refresh makes the snapshot anew.
func (p *Peers) refresh(now time.Time) {
	view := p.o.Members.View()
	nodes := view.Active(membership.Matching)
	s := &snapshot{links: make(map[string]*connection, len(nodes))}
	for _, n := range nodes {
		s.active = append(s.active, n.Name)
	}
	s.cutOff = p.now.Load().cutOff.next(view.Links(), p.self, now)
	p.place(s, reach.Ring(view.Links()), now)
	select {
	case <-p.o.Members.Joined():
		s.ready = true
	default:
	}
	p.compare(nodes, p.o.Members.Now())
	here := map[string]bool{}
	for _, n := range nodes {
		if n.Name == p.self || n.InternalAddress == "" {
			continue
		}
		if slices.Contains(s.silent, n.Name) {
			if l := p.links[n.InternalAddress]; l != nil {
				p.close(n.InternalAddress, l)
			}
			continue
		}
		l, err := p.link(n.InternalAddress)
		if err != nil {
			p.log.Error("cannot reach a matching node", "node", n.Name, "address", n.InternalAddress, "err", err)
			continue
		}
		here[n.InternalAddress] = true
		s.links[n.Name] = l
	}
	for address, l := range p.links {
		switch {
		case here[address]:
			l.gone = time.Time{}
		case l.gone.IsZero():
			l.gone = now
		}
	}
	p.now.Store(s)
}

// place fills in what decides among the active nodes of a new snapshot.
func (p *Peers) place(s *snapshot, onRing []string, now time.Time) {
	old := p.now.Load()
	if s.ring = old.ring; s.ring == nil || !slices.Equal(onRing, s.ring.Servers()) {
		s.ring = ring.New(onRing)
		if s.reduced() {
			p.log.Warn("the hash ring leaves out nodes with broken links", "ring", onRing, "matching_nodes", s.active)
		} else if old.reduced() {
			p.log.Info("the hash ring has all matching nodes again")
		}
	}
	var sets []router.Mastership
	var ofBucket []int32
	if p.o.Router != nil {
		sets, ofBucket = p.o.Router.Masters()
	}
	s.assignments = old.assignments.next(sets, ofBucket, s.active, now, p.o.Members.Now())
	s.silent = slices.Concat(p.silent, s.assignments.silent)
}

// compare logs which nodes place partitions differently. Calls for these partitions wander between nodes that do not take
// them, and each node by itself looks healthy.
func (p *Peers) compare(nodes []membership.Node, now time.Time) {
	own, told := p.o.Members.Self().Spread, map[string]membership.Spread{}
	for _, n := range nodes {
		if n.Spread.Agrees(own, now) {
			continue
		}
		told[n.Name] = n.Spread
		if before, ok := p.told[n.Name]; !ok || before != n.Spread {
			p.log.Error("another node places partitions differently, so that some of them cannot be reached; set the same matching.spread on all nodes",
				"node", n.Name, "its_size", n.Spread.String(), "size_here", own.String())
		}
	}
	p.told = told
	p.disagreeing.Store(int64(len(told)))
}

// Disagreeing returns the number of matching nodes whose setting of spread routing is not that of this node.
func (p *Peers) Disagreeing() int { return int(p.disagreeing.Load()) }

// link returns the connection to an address. It connects when it is first used.
func (p *Peers) link(address string) (*connection, error) {
	if l, ok := p.links[address]; ok {
		return l, nil
	}
	l, err := p.connectWatched(address)
	if err != nil {
		return nil, err
	}
	p.links[address] = l
	return l, nil
}

// closeGone closes the connections whose time has come and returns how long until the
// next.
func (p *Peers) closeGone(now time.Time) time.Duration {
	wait := never
	for address, l := range p.links {
		if l.gone.IsZero() {
			continue
		}
		delay := p.o.CloseDelay
		if !slices.ContainsFunc(p.o.Members.View().Nodes(), func(n membership.Node) bool { return n.InternalAddress == address }) {
			delay = min(delay, lostDelay)
		}
		if left := l.gone.Add(delay).Sub(now); left > 0 {
			wait = min(wait, left, lostDelay) // a node can also be lost while it is leaving
			continue
		}
		p.close(address, l)
	}
	return wait
}

func (p *Peers) closeAll() {
	for address, l := range p.links {
		p.close(address, l)
	}
}

func (p *Peers) close(address string, l *connection) {
	delete(p.links, address)
	if err := l.Close(); err != nil {
		p.log.Warn("cannot close the connection to a matching node", "address", address, "err", err)
	}
}
