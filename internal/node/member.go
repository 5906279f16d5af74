package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access/keys"
	"github.com/switchyard-dev/switchyard/internal/base/clustertime"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/cluster/admin"
	"github.com/switchyard-dev/switchyard/internal/cluster/backup"
	"github.com/switchyard-dev/switchyard/internal/cluster/upgrade"
	"github.com/switchyard-dev/switchyard/internal/frontend"
	"github.com/switchyard-dev/switchyard/internal/frontend/namespaces"
	"github.com/switchyard-dev/switchyard/internal/gateway"
	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/matching/observe/explain"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/fanout"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/peers"
	"github.com/switchyard-dev/switchyard/internal/net/port"
	"github.com/switchyard-dev/switchyard/internal/net/sockets"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftrpc"
	"github.com/switchyard-dev/switchyard/internal/shard/membership"
	"github.com/switchyard-dev/switchyard/internal/shard/rebalancer/routed"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/internal/shard/storage/storagerpc"
	"github.com/switchyard-dev/switchyard/internal/shard/storage/transferrpc"
)

// handOverTime bounds how long a stopping master tries to make another member the master.
const handOverTime = 3 * time.Second

// leaveTime bounds the leave notice.
const leaveTime = time.Second

// Member is the core of a node in a cluster: the parts for its roles, and the port for other nodes.
type Member struct {
	*fanout.Queues
	*explain.Explainer
	frontend.Services
	config Options
	logger *slog.Logger

	Listener net.Listener // for other nodes
	port     *port.Port   // has the listener once the node serves
	servers  gateway.PeerServers
	grpc     *grpc.Server // of servers
	served   sync.WaitGroup

	Members  *membership.Membership
	topology atomic.Pointer[topology]
	Router   *router.Router
	peers    *peers.Peers
	witness  *witness
	// Neighbours serves alerts.
	Neighbours *Neighbours

	// With the role storage.
	raft    *raftrpc.Transport
	Storage *storage.Storage
	Group   engine.Group // the engine of Storage
	server  *storagerpc.Server
	stops   stops
	// Of the rebalancer.
	rebalancer      *routed.Node
	rebalancing     sync.WaitGroup
	stopRebalancing context.CancelFunc
	// With the role matching.
	engine *matching.Engine

	cluster  v1.ClusterServiceServer
	keys     *followedKeys
	quotas   *namespaces.Service
	level    feature.Gate
	upgrades *upgrade.Service
	backups  *backup.Service
	deaf     atomic.Pointer[error] // why other nodes cannot reach this one any more
	unfit    atomic.Pointer[error] // why it cannot work with the other nodes, before it becomes active
	opened   atomic.Bool           // it has once seen a bucket
	// What the node waits for, if it does.
	outlook     atomic.Pointer[outlook]
	formation   atomic.Pointer[string]
	looking     sync.WaitGroup
	stopLooking context.CancelFunc
	// For Ready: the master of its own replica set, and of any.
	ownMaster, anyMaster absence
	// For checkFit: when it last logged.
	warnedUnfit time.Time
}

// openMember opens the parts of a node of a cluster. It does not wait for the cluster.
func openMember(ctx context.Context, p Prepared, reg prometheus.Registerer) (_ Core, err error) {
	p.options.Clock = cmp.Or(p.options.Clock, new(clustertime.Clock))
	c, logger, functions, quotas := p.options, p.logger, p.functions, p.quotas
	security, err := newTransport(c.TLS, strings.Split(c.Roles.String(), ","), c.Clock, logger)
	if err != nil {
		return nil, err
	}
	places := &locator{network: sockets.OrSystem(c.Network), hosts: map[string]*location{}}
	switch {
	case c.followsGossip():
		security = security.through(places.dial)
	case c.Network != nil:
		security = security.through(c.Network.Dial)
	}
	n := &Member{config: c, logger: logger, quotas: quotas}
	n.outlook.Store(&outlook{waits: "this node has just started"})
	defer func() {
		if err != nil {
			ctx, cancel := bounded(ctx)
			defer cancel()
			err = errors.Join(err, n.close(ctx))
		}
	}()
	if n.Listener, err = Listen(c.Network, c.Listen); err != nil {
		return nil, err
	}
	n.servers = gateway.NewPeerServers(logger, security.serve...)
	n.grpc = n.servers.GRPC
	n.witness = newWitness(n, security.dial)
	v1.RegisterWitnessServiceServer(n.grpc, n.witness)
	n.Neighbours = newNeighbours(n, security.dial)
	v1.RegisterAlertServiceServer(n.grpc, n.Neighbours)

	// The storage sends buckets through the router, and the router calls the storage. So the storage
	// gets a link that is connected to the router below.
	link := new(transferrpc.Link)
	if c.Roles.Has(membership.Storage) {
		if err := n.openStorage(ctx, p, link, security, reg); err != nil {
			return nil, err
		}
	}
	ctx, cancel := bounded(ctx)
	defer cancel()
	upgrades := upgrade.Options{Gate: &n.level, Storage: n.Storage, Dial: security.dial, BeginAt: c.BeginAt, Logger: logger}
	var known *knownNodes
	if c.hasDirectory() {
		known = loadKnownNodes(c.Disk, c.Engine.Dir, logger)
		upgrades.Known, upgrades.Remember = known.Nodes, known.setNodes
	}
	if err := n.join(ctx, known, security, reg); err != nil {
		return nil, err
	}
	t := newTopology(n.Members, n.witness.forget)
	n.topology.Store(t)
	close(n.witness.joined)
	if n.Storage != nil {
		if err := n.checkRivals(ctx); err != nil {
			return nil, err
		}
	}
	retries, balancers, err := clientStack(reg)
	if err != nil {
		return nil, err
	}
	lift := n.fenceStart(t) // before any router hears of this member's buckets
	if n.Router, err = router.New(router.Options{
		Topology: t, Local: n.server, ClusterID: c.ClusterID, BucketCount: c.Engine.BucketCount,
		Zone: c.Zone, Dial: security.dial, Secure: security.secure, Logger: logger,
		Retries: retries, Balancers: balancers, Silence: c.silence(),
	}); err != nil {
		return nil, err
	}
	link.Attach(n.Router)
	upgrades.Router, upgrades.Members = n.Router, n.Members
	n.upgrades = upgrade.New(upgrades)
	v1.RegisterUpgradeServiceServer(n.grpc, n.upgrades.ForPeers())
	if err := n.openQueues(security, reg); err != nil {
		return nil, err
	}
	operators, err := admin.New(admin.Options{
		Router: n.Router, Members: n.Members, ClusterID: c.ClusterID, Forget: t.forget, Internal: functions.Internal, Functions: functions.Callable(), Logger: logger,
		RepairQueue: n.RepairQueue, Level: &n.level, Created: n.upgrades.BeginAtNewest, Placement: c.Placement, NotReady: n.Neighbours.notReady,
	})
	if err != nil {
		return nil, err
	}
	n.cluster = operators
	v1.RegisterClusterServiceServer(n.grpc, n.cluster)
	if n.keys, err = openKeys(c, n.Router, &n.level, logger); err != nil {
		return nil, err
	}
	n.keys.follow()
	n.backups = backup.New(backup.Options{
		Router: n.Router, Queues: n.Queues, Cluster: c.ClusterID, Level: &n.level, Migrating: n.upgrades.Ready, Restored: n.restored,
		Clock: c.Clock, Logger: logger,
	})
	if n.Storage != nil {
		if err := n.rebalance(reg); err != nil {
			return nil, err
		}
	}
	// ctx ends when the start is over, but these go on until the node stops.
	look, stop := context.WithCancel(context.Background())
	n.stopLooking = stop
	n.form(look, operators)
	n.looking.Go(func() { places.follow(look, n.Members) })
	n.looking.Go(func() { n.lookAround(look) })
	n.looking.Go(func() { operators.Watch(look) })
	n.looking.Go(func() { n.watchMajorities(look) })
	n.looking.Go(func() { t.forgetOutsiders(look, n.Router) })
	if n.Storage != nil {
		if n.Storage.Status().MembersHoldRows() {
			n.looking.Go(func() { n.watchNamesake(look) })
			n.looking.Go(func() { n.watchRivals(look) })
		}
		n.looking.Go(func() { n.copyPlacement(look) })
		n.looking.Go(func() { n.dropStaleBuckets(look) })
		n.looking.Go(func() { n.watchRemoval(look, lift) })
	}
	if err := n.serve(security); err != nil {
		return nil, err
	}
	n.looking.Go(func() { watchLinks(look, n.Members, security, c.silence(), logger) })
	logger.Info("accepting connections from other nodes", "node", c.Name, "cluster", c.ClusterID,
		"addr", n.Listener.Addr().String(), "gossip", n.Members.Address(), "roles", c.Roles.String())
	return n, nil
}

// Listen binds the address for other nodes. network may be nil.
func Listen(network sockets.Network, address string) (net.Listener, error) {
	l, err := sockets.OrSystem(network).Listen(address)
	if err != nil {
		return nil, fmt.Errorf("cannot listen for other nodes on %s: %w", address, err)
	}
	return l, nil
}

// Address returns where other nodes reach this one.
func (n *Member) Address() string {
	if a := n.config.Advertise; a != "" {
		return a
	}
	return n.Listener.Addr().String()
}

// openStorage opens this node's member of its replica set.
func (n *Member) openStorage(ctx context.Context, p Prepared, link storage.Link, security transport, reg prometheus.Registerer) error {
	c := n.config
	tr, err := raftrpc.New(raftrpc.Options{
		ID: c.Name, ReplicaSet: c.ReplicaSet, Address: n.Address(), DialOptions: security.dial, Logger: n.logger,
		HeartbeatTimeout: max(c.heartbeatTimeout(), minHeartbeatCall),
		Resolve: func(id string) string {
			if t := n.topology.Load(); t != nil {
				return t.address(id)
			}
			return ""
		},
		Others: func() map[string]string {
			if t := n.topology.Load(); t != nil {
				return t.addresses(c.ReplicaSet)
			}
			return nil
		},
	})
	if err != nil {
		return err
	}
	tr.KeepOut(errNotJoined)
	n.raft = tr
	n.Storage, err = storage.Open(ctx, storage.Options{
		Registry:    p.functions,
		BucketCount: c.Engine.BucketCount,
		ReplicaSet:  c.ReplicaSet,
		Logger:      n.logger,
		Link:        link,
		CopyRate:    c.CopyRate,
		CompareRate: cmp.Or(c.CompareRate, -1), // 0 would select the default
		OpenEngine: func(ctx context.Context, m engine.Machine) (engine.Engine, error) {
			e, err := p.openEngine(ctx, m, n, reg)
			n.Group = e
			return e, err
		},
	})
	if err != nil {
		return errors.Join(err, tr.Close())
	}
	if err := reg.Register(n.Storage.Collector()); err != nil {
		return fmt.Errorf("cannot register the store metrics: %w", err)
	}
	n.server, err = storagerpc.NewServer(storagerpc.ServerOptions{
		Storage: n.Storage, Member: c.Name, Level: &n.level, NodeFunctions: matching.FunctionPrefix, Logger: n.logger,
	})
	if err != nil {
		return err
	}
	tr.Register(n.grpc)
	n.server.Register(n.grpc)
	n.stops.n = n
	n.stops.dial = security.dial
	v1.RegisterStopServiceServer(n.grpc, &n.stops)
	transferrpc.Register(n.grpc, n.Storage, n.logger)
	return nil
}

// join begins to gossip. known is nil without a data directory.
func (n *Member) join(ctx context.Context, known *knownNodes, security transport, reg prometheus.Registerer) (err error) {
	c := n.config
	self := membership.Node{
		Name: c.Name, ClusterID: c.ClusterID, BucketCount: c.Engine.BucketCount, SplitFrom: n.splitFrom(), Roles: c.Roles,
		PublicAddress: c.PublicAddress, InternalAddress: n.Address(), Zone: c.Zone, Levels: upgrade.Levels(&n.level, n.Storage),
	}
	self.Spread = membership.Spread{Known: true, Size: uint16(c.Spread.New), From: uint16(c.Spread.Old)}
	if !c.Spread.End.IsZero() {
		self.Spread.Start, self.Spread.End = c.Spread.Start.Unix(), c.Spread.End.Unix()
	}
	if c.Roles.Has(membership.Storage) {
		self.ReplicaSet, self.Member = c.ReplicaSet, c.Name
	}
	o := c.Gossip
	o.Self, o.Level, o.Logger = self, &n.level, n.logger
	o.Clock = c.Clock
	o.Check = func(ctx context.Context, nodes []membership.Node) error { return n.checkFit(ctx, security, nodes) }
	if known != nil {
		o.Known, o.Remember = known.Gossip, known.setGossip
	}
	n.Members, err = membership.Start(ctx, o)
	if err != nil {
		return fmt.Errorf("cannot join cluster %q: %w", c.ClusterID, err)
	}
	return n.registerClockMetrics(reg)
}

// openQueues opens the frontend's backend and, on a matching node, the partitions.
func (n *Member) openQueues(security transport, reg prometheus.Registerer) (err error) {
	n.peers, err = peers.New(peers.Options{
		Members: n.Members, Router: n.Router, DialOptions: append(gateway.PeerDialOptions(), security.dial...),
		Credentials: security.creds, Stream: security.stream, Silence: n.config.silence(),
		Level: &n.level, BatchSize: n.config.Spread, Logger: n.logger,
	})
	if err != nil {
		return err
	}
	err = reg.Register(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "switchyard_cluster_spread_differs",
		Help: "Number of matching nodes that place partitions differently than this one, because matching.spread is not the same.",
	}, func() float64 { return float64(n.peers.Disagreeing()) }))
	if err = cmp.Or(err, reg.Register(n.placementMetric()), reg.Register(n.servers.Messages), reg.Register(memberMetrics{n})); err != nil {
		return fmt.Errorf("cannot register the cluster metrics: %w", err)
	}
	o := n.config.Matching
	o.Router, o.Peers, o.Owns, o.Level = n.Router, n.peers, n.peers.Owns, &n.level
	o.ClusterTime = n.config.Clock
	if !n.config.Roles.Has(membership.Matching) {
		q, err := fanout.New(fanout.Options{
			Router: o.Router, Peers: o.Peers, Logger: o.Logger, AutoCreateQueues: o.AutoCreateQueues, Partitions: o.Partitions, Quota: o.Quota,
			KeepCompleted: o.Limits.KeepCompleted, ScheduleBytes: o.Limits.ScheduleBytes, Level: o.Level, Now: o.ClusterTime.UnixNano,
		})
		if err == nil {
			n.Queues, n.Explainer = q, explain.New(q.Inspector())
			n.quotas.Start(n.Router, q)
		}
		return err
	}
	if n.engine, err = matching.New(o); err != nil {
		return err
	}
	n.Queues, n.Explainer = n.engine.Queues, n.engine.Explainer
	n.quotas.Start(n.Router, n.engine.Queues)
	n.peers.Attach(n.engine)
	n.servers.RegisterPartitions(n.engine, peers.Relay{Partitions: n.engine, Peers: n.peers}, n.config.MemoryBytes, n.logger)
	return nil
}

func (n *Member) Cluster() v1.ClusterServiceServer { return n.cluster }

func (n *Member) Upgrades() *upgrade.Service { return n.upgrades }

func (n *Member) Backups() *backup.Service { return n.backups }

// restored makes the node look for partitions that have work to do.
func (n *Member) restored() {
	n.keys.StoreRestored()
	if n.engine != nil {
		n.engine.OwnershipChanged()
	}
}

func (n *Member) Keys() *keys.Service { return n.keys.Service }

func (n *Member) Namespaces() *namespaces.Service { return n.quotas }

// rebalance starts the rebalancer, which acts only while it is this node's turn.
func (n *Member) rebalance(reg prometheus.Registerer) error {
	node, err := routed.New(routed.Options{
		Router: n.Router, Storage: n.Storage, Server: n.server, Threshold: n.config.RebalanceThreshold,
		Queues: queueLoad{n}, Limits: n.config.RebalanceLimits, Logger: n.logger, Registerer: reg,
	})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(context.Background())
	n.rebalancer, n.stopRebalancing = node, cancel
	n.rebalancing.Go(func() { _ = node.Run(ctx) }) // its error is that of ctx
	n.rebalancing.Go(func() { n.announceSplit(ctx) })
	return nil
}

func (n *Member) Reconfigure(c Settings) {
	n.SetAutoCreate(c.AutoCreateQueues)
	if n.Storage != nil {
		c.applyTo(n.Storage)
		n.rebalancer.Configure(c.RebalanceThreshold, c.RebalanceLimits)
	}
}

// Stop lets the other nodes take over first.
func (n *Member) Stop(ctx context.Context) error {
	n.stops.stopping.Store(true)
	// If the node drained first, its partitions would move twice: to the ring, and then to the next master.
	if n.Storage != nil && n.peers.OwnsAsMaster() {
		n.handOver(ctx)
	}
	var errs []error
	if a := n.config.Gossip.Align; a > 0 {
		errs = append(errs, n.Members.Drain(ctx, n.Members.Now().Add(a)))
	}
	return errors.Join(append(errs, n.close(ctx))...)
}

// close stops the parts that were opened, from the top down.
func (n *Member) close(ctx context.Context) error {
	var errs []error
	add := func(err error) { errs = append(errs, err) }
	// The parts stop in an order in which each still has what it needs. The queues come first: they write
	// through the store until the end. Then the node gives up its duties, while others can still reach it.
	if n.backups != nil {
		n.backups.Stop()
	}
	if n.engine != nil {
		add(n.engine.Stop(ctx))
	}
	n.quotas.Stop()
	if n.keys != nil {
		n.keys.stop()
	}
	if n.stopLooking != nil {
		n.stopLooking()
		n.looking.Wait()
	}
	if n.stopRebalancing != nil {
		n.stopRebalancing()
		n.rebalancing.Wait()
	}
	if n.server != nil {
		n.handOver(ctx)
		add(n.server.Drain(ctx))
	}
	if n.Members != nil {
		// When all nodes stop at once, nobody is left to hear it.
		bounded, cancel := context.WithTimeout(ctx, leaveTime)
		err := n.Members.Leave(bounded)
		cancel()
		if err != nil {
			n.logger.Warn("the other nodes may not have been notified that this one is leaving; they will detect it", "err", err)
		}
	}
	if n.upgrades != nil {
		n.upgrades.Stop() // It may wait for the disk, so it comes after the duties.
	}
	// From here on, no other node needs this one, so its port can close.
	if n.grpc != nil {
		n.grpc.Stop()
		n.servers.Streams.Stop()
		if n.port != nil {
			n.port.Link().Close()
		}
		n.served.Wait()
	}
	if n.port != nil {
		_ = n.port.Close() // Status has reported a listener that was closed already.
	} else if n.Listener != nil {
		add(n.Listener.Close())
	}
	if n.server != nil {
		n.server.Close()
	}
	if n.Router != nil {
		n.Router.Close()
	}
	if n.Storage != nil {
		add(n.Storage.Close(ctx))
	}
	if n.witness != nil {
		n.witness.keep(nil)
		n.Neighbours.close()
	}
	if n.peers != nil {
		add(n.peers.Close())
	}
	if t := n.topology.Load(); t != nil {
		t.close()
	}
	if n.Members != nil {
		add(n.Members.Close())
	}
	return errors.Join(errs...)
}

// handOver transfers mastership, which spares the replica set a failure detection and an election.
func (n *Member) handOver(ctx context.Context) {
	s := n.Storage.Status()
	if s.State != engine.Master || len(s.Members) < 2 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, handOverTime)
	defer cancel()
	if err := n.Storage.HandOver(ctx, ""); err != nil {
		n.logger.Warn("cannot hand over mastership; the other members will elect a new master", "replicaset", n.config.ReplicaSet, "err", err)
	}
}
