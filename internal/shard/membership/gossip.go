package membership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"net"
	"net/netip"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/switchyard-dev/switchyard/internal/base/clustertime"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/base/logthrottle"
)

// Options configure gossip.
type Options struct {
	// Self is this node. Required: its name and its cluster. Its Start is not used.
	Self Node
	// Listen is the address for gossip, over UDP and TCP; host:port. With port 0 the system
	// chooses one. Default 127.0.0.1:0.
	Listen string
	// Advertise is the address at which others reach it, if it is another; host:port. A name
	// is looked up by Start, which gives it time to lead to this machine.
	Advertise string
	// Seeds are addresses for gossip of nodes that are asked for the others; host:port.
	// This node may be among them. Without seeds it waits to be found.
	Seeds []string
	// Known are addresses for gossip of nodes that were there when this node last ran. They are asked
	// like seeds, since the seeds may all have been replaced meanwhile.
	Known []string
	// Remember is called with the addresses that the next start should have as Known, whenever they
	// change; never twice at a time. Nil does without.
	Remember func(known []string)
	// Secret, if not empty, encrypts and authenticates all gossip that this node sends; all others
	// must accept it. At least MinSecret bytes.
	Secret string
	// OtherSecrets are accepted beside Secret, while that is being replaced.
	OtherSecrets []string
	// Detection is about how long it takes until a node that vanished is known to be dead.
	// Less means more false alarms on busy machines. The default is DefaultDetection, the minimum 100 ms.
	Detection time.Duration
	// Rejoin is how often seeds and vanished nodes are looked for that are not in view.
	// Default 10 s, and a tenth of it for nodes that have just vanished.
	Rejoin time.Duration
	// Align is how far ahead this node announces the second from which on it acts, so that all
	// nodes change their minds together. It acts at once with 0, or when nobody else does.
	Align time.Duration
	// MaxConns limits the incoming TCP connections. The default is DefaultMaxConns.
	MaxConns int
	// Check, if set, returns why this node cannot work with the nodes in view, which include itself.
	// The node begins to act only once it has returned nil.
	Check func(context.Context, []Node) error
	// Level, if set, is raised to the feature level of any other node, and keeps out those that do not support it.
	Level *feature.Gate
	// Clock, if set, is kept at the time that a majority of the nodes agrees on.
	Clock *clustertime.Clock
	// Logger; default slog.Default().
	Logger *slog.Logger
	// Transport, if set, replaces the machine's sockets. It listens at Listen already, and Advertise is not used.
	Transport memberlist.NodeAwareTransport

	// wrap changes how packets travel, in tests.
	wrap func(*memberlist.NetTransport) memberlist.NodeAwareTransport
	// lookup replaces DNS, in tests.
	lookup func(ctx context.Context, host string) ([]netip.Addr, error)
}

// DefaultDetection is the default of Options.Detection.
const DefaultDetection = 1500 * time.Millisecond

// Bounds of Options.
const (
	minDetection  = 100 * time.Millisecond
	defaultRejoin = 10 * time.Second
	// tellTimeout bounds how long news of this node, and its leave notice, wait to be sent.
	tellTimeout = 10 * time.Second
	// maxSeeds bounds the list.
	maxSeeds = 1000
)

// gossip is the part of a Membership that talks to other nodes.
type gossip struct {
	m      *Membership
	list   *memberlist.Memberlist
	self   string // own address
	names  resolver
	rejoin time.Duration
	queue  memberlist.TransmitLimitedQueue
	stop   context.CancelFunc
	work   sync.WaitGroup // what stop ends
	heard  chan struct{}  // has a value when another node has told its time
	// moved has a value when the addresses of other nodes have changed.
	moved chan struct{}
	// clockStatus is never nil.
	clockStatus atomic.Pointer[clockStatus]
	misplaced   atomic.Pointer[error]

	updating sync.Mutex // see updateSelf

	mu       sync.Mutex
	seeds    []string
	address  map[string]string    // of nodes alive, by name
	vanished map[string]vanished  // nodes that went without a leave notice, by name
	seen     map[string]time.Time // when a node was last at an address; for Options.Remember
	told     map[string]toldTime  // by the nodes alive, by name
	refusal  *RefusedError        // the last one
	namesake Namesake             // that keeps this node out
	left     bool
}

// Start begins to gossip and asks the seeds once. That none is reached is no error: it
// asks on until Close. It returns a *RefusedError when the others refuse this node because
// of its cluster, its number of buckets or its version.
func Start(ctx context.Context, o Options) (*Membership, error) {
	if o.Logger == nil {
		o.Logger = slog.Default()
	}
	// Anybody can send packets that are worth a warning.
	o.Logger = logthrottle.New(o.Logger)
	if err := o.Self.check(); err != nil {
		return nil, err
	}
	if o.Self.ClusterID == "" {
		return nil, errors.New("membership: a cluster node needs a cluster id")
	}
	if len(o.Seeds) > maxSeeds {
		return nil, fmt.Errorf("membership: %d seeds, at most %d are allowed", len(o.Seeds), maxSeeds)
	}
	o.Self.Start = NotYet
	m := newMembership(o.Self, o.Logger)
	m.gate = o.Level
	m.clock = cmp.Or(o.Clock, new(clustertime.Clock))
	g := &gossip{
		m: m, heard: make(chan struct{}, 1), moved: make(chan struct{}, 1), seeds: o.Seeds, rejoin: o.Rejoin, names: o.resolver(o.Logger),
		address: map[string]string{}, vanished: map[string]vanished{}, seen: map[string]time.Time{}, told: map[string]toldTime{},
	}
	for _, a := range o.Known[:min(len(o.Known), maxVanished)] {
		// They are looked for as long as other nodes that have vanished. Their names are not known yet.
		g.vanished[a] = vanished{address: a, at: time.Now()}
		g.seen[a] = time.Now()
	}
	g.clockStatus.Store(&clockStatus{waits: whyWaits(difference{}, false)})
	if g.rejoin <= 0 {
		g.rejoin = defaultRejoin
	}
	m.gossip = g
	conf, err := o.config(ctx, g)
	if err != nil {
		return nil, err
	}
	g.queue = memberlist.TransmitLimitedQueue{RetransmitMult: conf.RetransmitMult, NumNodes: func() int { return max(len(m.View().Nodes()), 1) }}
	ip, port, err := conf.Transport.FinalAdvertiseAddr(conf.AdvertiseAddr, conf.AdvertisePort)
	if err == nil {
		g.self = net.JoinHostPort(ip.String(), strconv.Itoa(port))
		g.list, err = memberlist.Create(conf)
	}
	if err != nil {
		_ = conf.Transport.Shutdown() // the error above says more
		return nil, fmt.Errorf("membership: gossip at %s: %w", o.Listen, err)
	}
	var loop context.Context
	loop, g.stop = context.WithCancel(context.Background())
	first := make(chan error, 1)
	g.work.Go(func() { g.keepJoining(loop, first) })
	g.work.Go(func() { g.keepTime(loop, o.Align, o.Check) })
	g.work.Go(func() { g.watchName(loop, o.Advertise) })
	if o.Remember != nil {
		g.work.Go(func() { g.remember(loop, o.Remember) })
	}
	select {
	case err = <-first:
	case <-ctx.Done():
		err = fmt.Errorf("membership: contacting the seeds: %w", ctx.Err())
	}
	if err != nil {
		return nil, errors.Join(err, m.Close())
	}
	return m, nil
}

// config is that of memberlist.
func (o Options) config(ctx context.Context, g *gossip) (*memberlist.Config, error) {
	listen := o.Listen
	if listen == "" {
		listen = "127.0.0.1:0"
	}
	host, port, err := g.names.own(ctx, listen)
	if err != nil {
		return nil, err
	}
	d := o.Detection
	if d <= 0 {
		d = DefaultDetection
	}
	d = max(d, minDetection)
	c := memberlist.DefaultLANConfig()
	c.Name = o.Self.Name
	c.Logger = log.New(withSecretAdvice{logWriter{o.Logger}}, "", 0)
	// A probe each quarter, and three quarters of suspicion: one probe that fails and time
	// for the suspect to object.
	c.ProbeInterval = d / 4
	c.ProbeTimeout = d / 8
	c.SuspicionMult = 3
	c.SuspicionMaxTimeoutMult = 2
	c.AwarenessMaxMultiplier = 4
	c.GossipInterval = min(d/10, 200*time.Millisecond)
	c.PushPullInterval = min(5*d, 30*time.Second)
	c.TCPTimeout = min(max(d, 2*time.Second), 10*time.Second)
	c.GossipToTheDeadTime = 15 * d
	c.DeadNodeReclaimTime = time.Nanosecond // a node may come back elsewhere once it is dead
	c.Delegate, c.Events, c.Alive, c.Merge, c.Conflict, c.Ping = g, g, g, g, g, g
	c.RequireNodeNames = false
	if c.Keyring, err = o.keyring(); err != nil {
		return nil, err
	}
	c.BindAddr, c.BindPort = host, port
	inner := o.Transport
	if inner == nil {
		if inner, err = o.bind(ctx, g, c, listen); err != nil {
			return nil, err
		}
	}
	c.Transport, err = bound(inner, cmp.Or(o.MaxConns, DefaultMaxConns), c.TCPTimeout, o.Logger)
	return c, err
}

// bind opens the sockets at the address of c, and completes the addresses there.
func (o Options) bind(ctx context.Context, g *gossip, c *memberlist.Config, listen string) (_ memberlist.NodeAwareTransport, err error) {
	host, port := c.BindAddr, c.BindPort
	nc := &memberlist.NetTransportConfig{BindAddrs: []string{host}, BindPort: port, Logger: c.Logger}
	tries := 1
	if port == 0 {
		tries = 20 // the port must be free for UDP and TCP
	}
	var t *memberlist.NetTransport
	for range tries {
		if t, err = memberlist.NewNetTransport(nc); err == nil {
			break
		}
	}
	if err != nil {
		return nil, fmt.Errorf("membership: gossip at %s: %w", listen, err)
	}
	c.BindPort = t.GetAutoBindPort()
	c.AdvertisePort = c.BindPort
	if o.Advertise != "" {
		if c.AdvertiseAddr, c.AdvertisePort, err = g.names.own(ctx, o.Advertise); err != nil {
			_ = t.Shutdown()
			return nil, err
		}
		// Debian maps a machine's own name to 127.0.1.1.
		if name, _, _ := net.SplitHostPort(o.Advertise); net.ParseIP(name) == nil && net.ParseIP(c.AdvertiseAddr).IsLoopback() && net.ParseIP(host).IsUnspecified() {
			c.AdvertiseAddr = cmp.Or(g.names.towards(ctx, o.Seeds), c.AdvertiseAddr)
		}
		if c.AdvertisePort == 0 {
			c.AdvertisePort = c.BindPort
		}
	}
	if o.wrap != nil {
		return o.wrap(t), nil
	}
	return t, nil
}

// Address returns the address of this node's gossip, for the seeds of others; empty
// without gossip.
func (m *Membership) Address() string {
	if m.gossip == nil {
		return ""
	}
	return m.gossip.self
}

// Refusal returns the last error with which nodes were refused on joining, nil for none.
func (m *Membership) Refusal() error {
	if m.gossip == nil {
		return nil
	}
	m.gossip.mu.Lock()
	defer m.gossip.mu.Unlock()
	if m.gossip.refusal == nil {
		return nil
	}
	return m.gossip.refusal
}

// Namesake is a living node that has the name of this one.
type Namesake struct {
	Node
	// First and Last are when this node met it, on trying to join.
	First, Last time.Time
}

// Namesake returns the node because of which this one is not let in. ok is false when there is none, and for good
// once this node has joined.
func (m *Membership) Namesake() (n Namesake, ok bool) {
	if isClosed(m.joined) {
		return Namesake{}, false
	}
	return m.LastNamesake()
}

// LastNamesake returns the last one that this node has met, even if it has joined since.
func (m *Membership) LastNamesake() (n Namesake, ok bool) {
	if m.gossip == nil {
		return Namesake{}, false
	}
	m.gossip.mu.Lock()
	defer m.gossip.mu.Unlock()
	return m.gossip.namesake, m.gossip.namesake.Name != ""
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// tell spreads what this node tells of itself.
func (g *gossip) tell(ctx context.Context) error {
	return within(ctx, "notifying the other nodes", g.updateSelf)
}

// updateSelf calls memberlist's UpdateNode, which is not safe for concurrent use: it reads the node's state without a
// lock, and can give older metadata the newer incarnation.
func (g *gossip) updateSelf(timeout time.Duration) error {
	g.updating.Lock()
	defer g.updating.Unlock()
	return g.list.UpdateNode(timeout)
}

func (g *gossip) leave(ctx context.Context) error {
	g.mu.Lock()
	first := !g.left
	g.left = true
	g.mu.Unlock()
	g.m.mu.Lock()
	closed := g.m.closed
	g.m.mu.Unlock()
	switch {
	case closed:
		return ErrClosed
	case !first:
		return nil
	}
	g.stop()
	g.work.Wait()
	err := g.m.Update(ctx, func(n *Node) { n.Stop = longAgo })
	if err != nil {
		g.m.log.Warn("cluster: other nodes may keep probing this node for a while", "err", err)
	}
	return within(ctx, "sending the leave notice", g.list.Leave)
}

func (g *gossip) close() error {
	g.stop()
	g.work.Wait()
	if err := g.list.Shutdown(); err != nil {
		return fmt.Errorf("membership: %w", err)
	}
	return nil
}

// within runs what takes a timeout for as long as ctx allows.
func within(ctx context.Context, what string, fn func(time.Duration) error) error {
	timeout := tellTimeout
	if at, ok := ctx.Deadline(); ok {
		timeout = min(timeout, time.Until(at))
	}
	if ctx.Err() != nil || timeout <= 0 {
		// A context ends a moment after its deadline.
		return fmt.Errorf("membership: %s: %w", what, cmp.Or(context.Cause(ctx), context.DeadlineExceeded))
	}
	if err := fn(timeout); err != nil {
		return fmt.Errorf("membership: %s: %w", what, err)
	}
	return nil
}
