package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access/keys"
	"github.com/switchyard-dev/switchyard/internal/admin"
	"github.com/switchyard-dev/switchyard/internal/feature"
	"github.com/switchyard-dev/switchyard/internal/frontend"
	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/matching/peers"
	"github.com/switchyard-dev/switchyard/internal/matching/queues"
	"github.com/switchyard-dev/switchyard/internal/membership"
	"github.com/switchyard-dev/switchyard/internal/namespaces"
	"github.com/switchyard-dev/switchyard/internal/port"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftrpc"
	"github.com/switchyard-dev/switchyard/internal/shard/rebalancer/routed"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/internal/shard/storage/storagerpc"
	"github.com/switchyard-dev/switchyard/internal/shard/storage/transferrpc"
	"github.com/switchyard-dev/switchyard/internal/upgrade"
)

// handOverTime bounds how long a stopping master tries to make another member the master.
const handOverTime = 3 * time.Second

// leaveTime bounds the leave notice.
const leaveTime = time.Second

// member is the core of a node of a cluster: the parts that its roles ask for, and the port
// on which other nodes reach them.
type member struct {
	*queues.Queues
	frontend.Services
	config Config
	logger *slog.Logger

	listener net.Listener // for other nodes
	port     *port.Port   // has the listener once the node serves
	grpc     *grpc.Server
	served   sync.WaitGroup

	members  *membership.Membership
	topology atomic.Pointer[topology]
	router   *router.Router
	peers    *peers.Peers

	// With the role storage.
	raft    *raftrpc.Transport
	storage *storage.Storage
	server  *storagerpc.Server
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
	deaf     atomic.Pointer[error] // why other nodes cannot reach this one any more
	unfit    atomic.Pointer[error] // why it cannot work with the other nodes, before it becomes active
	opened   atomic.Bool           // it has once seen a bucket
	// What the node waits for, if it does.
	outlook     atomic.Pointer[outlook]
	looking     sync.WaitGroup
	stopLooking context.CancelFunc
	// For Ready: the master of its own replica set, and of any.
	ownMaster, anyMaster absence
	// For checkFit: when it last logged.
	warnedUnfit time.Time
}

// openMember opens the parts of a node of a cluster. It does not wait for the cluster.
func openMember(c Config, logger *slog.Logger, reg prometheus.Registerer, spans *spans, p prepared) (_ core, err error) {
	functions, quotas := p.functions, p.quotas
	ctx, cancel := context.WithTimeout(context.Background(), openTimeout)
	defer cancel()
	security, err := newTransport(c.Cluster.TLS, c.Roles, logger)
	if err != nil {
		return nil, err
	}
	n := &member{config: c, logger: logger, quotas: quotas}
	n.outlook.Store(&outlook{waits: "this node has just started to look for it"})
	defer func() {
		if err != nil {
			err = errors.Join(err, n.close(ctx))
		}
	}()
	if n.listener, err = listenForNodes(c); err != nil {
		return nil, err
	}
	n.grpc = grpc.NewServer(append([]grpc.ServerOption{
		grpc.StaticStreamWindowSize(streamWindow),
		grpc.StaticConnWindowSize(connWindow),
		grpc.WriteBufferSize(writeBuffer),
		grpc.ReadBufferSize(readBuffer),
		grpc.ForceServerCodecV2(newCodec()),
		grpc.MaxRecvMsgSize(storagerpc.MaxMessage),
		grpc.MaxSendMsgSize(storagerpc.MaxMessage),
		grpc.MaxConcurrentStreams(maxStreams),
		grpc.ConnectionTimeout(helloTimeout),
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: pingAfter, Timeout: pingTimeout}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: time.Second, PermitWithoutStream: true}),
		grpc.StreamInterceptor(recoverStream(logger)),
	}, security.serve...)...)

	// The storage sends buckets through the router, and the router calls the storage. So the storage
	// gets a link that is connected to the router below.
	link := new(transferrpc.Link)
	if c.has(RoleStorage) {
		if err := n.openStorage(ctx, p, link, security, reg); err != nil {
			return nil, err
		}
	}
	upgrades := upgrade.Options{Gate: &n.level, Storage: n.storage, Dial: security.dial, Logger: logger}
	var known *knownNodes
	if n.storage != nil && !c.Memory { // the others need no data directory
		known = loadKnownNodes(c.DataDir, logger)
		upgrades.Known, upgrades.Remember = known.Nodes, known.setNodes
	}
	if err := n.join(ctx, known, security, reg); err != nil {
		return nil, err
	}
	t := newTopology(n.members)
	n.topology.Store(t)
	if n.storage != nil {
		if err := n.checkRivals(ctx); err != nil {
			return nil, err
		}
	}
	retries, balancers, err := clientStack(reg)
	if err != nil {
		return nil, err
	}
	lift := n.fenceStart(t) // before any router hears of this member's buckets
	if n.router, err = router.New(router.Options{
		Topology: t, Local: n.server, ClusterID: c.Cluster.ID, BucketCount: uint32(c.BucketCount),
		Zone: c.Node.Zone, Dial: security.dial, Secure: security.secure, Logger: logger,
		Retries: retries, Balancers: balancers,
	}); err != nil {
		return nil, err
	}
	link.Attach(n.router)
	upgrades.Router, upgrades.Members = n.router, n.members
	n.upgrades = upgrade.New(upgrades)
	v1.RegisterUpgradeServiceServer(n.grpc, n.upgrades.ForPeers())
	if err := n.openQueues(security, reg, spans); err != nil {
		return nil, err
	}
	operators, err := admin.New(admin.Options{
		Router: n.router, Members: n.members, ClusterID: c.Cluster.ID, Forget: t.forget, Internal: functions.Internal, Logger: logger,
		RepairQueue: n.RepairQueue, Level: &n.level, Created: n.upgrades.BeginAtNewest,
	})
	if err != nil {
		return nil, err
	}
	n.cluster = operators
	v1.RegisterClusterServiceServer(n.grpc, n.cluster)
	if n.keys, err = openKeys(c, n.router, logger); err != nil {
		return nil, err
	}
	n.keys.follow()
	if n.storage != nil {
		if err := n.rebalance(reg); err != nil {
			return nil, err
		}
	}
	// ctx ends when the start is over, but these go on until the node stops.
	look, stop := context.WithCancel(context.Background())
	n.stopLooking = stop
	n.looking.Go(func() { n.lookAround(look) })
	n.looking.Go(func() { operators.Watch(look) })
	n.looking.Go(func() { n.watchMajorities(look) })
	if n.storage != nil {
		n.looking.Go(func() { n.watchNamesake(look) })
		n.looking.Go(func() { n.watchRivals(look) })
		n.looking.Go(func() { n.dropStaleBuckets(look) })
		n.looking.Go(func() { n.watchRemoval(look, lift) })
	}
	if err := n.serve(security); err != nil {
		return nil, err
	}
	logger.Info("accepting connections from other nodes", "node", c.Node.Name, "cluster", c.Cluster.ID,
		"addr", n.listener.Addr().String(), "gossip", n.members.Address(), "roles", c.roles().String())
	return n, nil
}

func listenForNodes(c Config) (net.Listener, error) {
	l, err := net.Listen("tcp", c.Cluster.Listen)
	if err != nil {
		return nil, fmt.Errorf("cannot listen for other nodes on %s: %w", c.Cluster.Listen, err)
	}
	return l, nil
}

// address is where other nodes reach this one.
func (n *member) address() string {
	if a := n.config.Cluster.Advertise; a != "" {
		return a
	}
	return n.listener.Addr().String()
}

// openStorage opens this node's member of its replica set.
func (n *member) openStorage(ctx context.Context, p prepared, link storage.Link, security transport, reg prometheus.Registerer) error {
	c := n.config
	tr, err := raftrpc.New(raftrpc.Options{
		ID: c.Node.Name, ReplicaSet: c.Cluster.ReplicaSet, Address: n.address(), DialOptions: security.dial, Logger: n.logger,
		Resolve: func(id string) string {
			if t := n.topology.Load(); t != nil {
				return t.address(id)
			}
			return ""
		},
		Others: func() map[string]string {
			if t := n.topology.Load(); t != nil {
				return t.addresses(c.Cluster.ReplicaSet)
			}
			return nil
		},
	})
	if err != nil {
		return err
	}
	tr.KeepOut(errNotJoined)
	n.raft = tr
	// For the storage, 0 means its default. In the configuration it turns the comparison off.
	compare := c.Storage.CompareBytesPerSecond
	if compare == 0 {
		compare = -1
	}
	n.storage, err = storage.Open(ctx, storage.Options{
		Registry:    p.functions,
		BucketCount: uint32(c.BucketCount),
		ReplicaSet:  c.Cluster.ReplicaSet,
		Logger:      n.logger,
		Link:        link,
		CopyRate:    c.Storage.CopyBytesPerSecond,
		CompareRate: compare,
		OpenEngine: func(ctx context.Context, m engine.Machine) (engine.Engine, error) {
			return openEngine(ctx, c, m, tr, p.adopt, n.logger, reg)
		},
	})
	if err != nil {
		return errors.Join(err, tr.Close())
	}
	if err := reg.Register(n.storage.Collector()); err != nil {
		return fmt.Errorf("metrics of the store: %w", err)
	}
	n.server, err = storagerpc.NewServer(storagerpc.ServerOptions{
		Storage: n.storage, Member: c.Node.Name, Level: &n.level, NodeFunctions: matching.FunctionPrefix, Logger: n.logger,
	})
	if err != nil {
		return err
	}
	tr.Register(n.grpc)
	n.server.Register(n.grpc)
	transferrpc.Register(n.grpc, n.storage, n.logger)
	return nil
}

// join begins to gossip. known is nil without a data directory.
func (n *member) join(ctx context.Context, known *knownNodes, security transport, reg prometheus.Registerer) (err error) {
	c := n.config
	self := membership.Node{
		Name: c.Node.Name, ClusterID: c.Cluster.ID, BucketCount: uint32(c.BucketCount), SplitFrom: n.splitFrom(), Roles: c.roles(),
		PublicAddress: c.Advertise, InternalAddress: n.address(), Zone: c.Node.Zone, Levels: upgrade.Levels(&n.level, n.storage),
	}
	if self.Spread, err = c.Matching.Spread.announced(); err != nil {
		return err
	}
	if self.PublicAddress == "" {
		self.PublicAddress = c.Listen
	}
	if c.has(RoleStorage) {
		self.ReplicaSet, self.Member = c.Cluster.ReplicaSet, c.Node.Name
	}
	o := membership.Options{
		Self: self, Listen: c.Cluster.Gossip, Advertise: c.Cluster.GossipAdvertise, Seeds: c.Cluster.Seeds,
		Secret: c.Cluster.Secret, Detection: c.Cluster.Detection, Align: c.Cluster.AlignChanges, Logger: n.logger,
		MaxConns: c.descriptors().gossip, Level: &n.level,
		Check: func(ctx context.Context, nodes []membership.Node) error { return n.checkFit(ctx, security, nodes) },
	}
	if known != nil {
		o.Known, o.Remember = known.Gossip, known.setGossip
	}
	n.members, err = membership.Start(ctx, o)
	if err != nil {
		return fmt.Errorf("cannot join cluster %q: %w", c.Cluster.ID, err)
	}
	err = reg.Register(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "switchyard_cluster_clock_ahead_seconds",
		Help: "Seconds by which the clock of this node is ahead of the active nodes; negative if it is behind.",
	}, func() float64 { return n.members.ClockAhead().Seconds() }))
	if err != nil {
		return fmt.Errorf("metrics of the cluster: %w", err)
	}
	return nil
}

// openQueues opens what stands behind the frontend, and this node's partitions.
func (n *member) openQueues(security transport, reg prometheus.Registerer, spans *spans) (err error) {
	batch, err := n.config.Matching.Spread.gradual()
	if err != nil {
		return err
	}
	n.peers, err = peers.New(peers.Options{Members: n.members, DialOptions: append([]grpc.DialOption{
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(storagerpc.MaxMessage), grpc.MaxCallSendMsgSize(storagerpc.MaxMessage)),
		// Without windows of a fixed size, gRPC sends a ping after nearly every answer.
		grpc.WithStaticStreamWindowSize(streamWindow), grpc.WithStaticConnWindowSize(connWindow),
	}, security.dial...), BatchSize: batch, Logger: n.logger})
	if err != nil {
		return err
	}
	err = reg.Register(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "switchyard_cluster_spread_differs",
		Help: "Number of matching nodes that place partitions differently than this one, because matching.spread is not the same.",
	}, func() float64 { return float64(n.peers.Disagreeing()) }))
	if err != nil {
		return fmt.Errorf("metrics of the cluster: %w", err)
	}
	o := matchingOptions(n.config, n.logger, reg)
	o.Router, o.Peers, o.Owns, o.Quota = n.router, n.peers, n.peers.Owns, n.quotas.QueueQuota
	o.AdmitTasks, o.OnDispatch, o.Level = n.quotas.AdmitTasks, spans.onDispatch(), &n.level
	if !n.config.has(RoleMatching) {
		q, err := queues.New(queues.Options{
			Router: o.Router, Peers: o.Peers, Logger: o.Logger, AutoCreateQueues: o.AutoCreateQueues, Partitions: o.Partitions, Quota: o.Quota,
		})
		if err == nil {
			n.Queues = q
			n.quotas.Start(n.router, q)
		}
		return err
	}
	if n.engine, err = matching.New(o); err != nil {
		return err
	}
	n.Queues = n.engine.Queues
	n.quotas.Start(n.router, n.engine.Queues)
	n.peers.Attach(n.engine)
	registerPartitions(n.grpc, n.engine, n.config.Connections.MemoryBytes, n.logger)
	return nil
}

// Cluster implements core.
func (n *member) Cluster() v1.ClusterServiceServer { return n.cluster }

// Upgrades implements core.
func (n *member) Upgrades() *upgrade.Service { return n.upgrades }

// Keys implements core.
func (n *member) Keys() *keys.Service { return n.keys.Service }

// Namespaces implements core.
func (n *member) Namespaces() *namespaces.Service { return n.quotas }

// rebalance begins to spread the buckets, whenever this node is the one to do so.
func (n *member) rebalance(reg prometheus.Registerer) error {
	c := n.config.Rebalancer
	node, err := routed.New(routed.Options{
		Router: n.router, Storage: n.storage, Server: n.server, Threshold: c.Threshold,
		Limits: c.limits(), Logger: n.logger, Registerer: reg,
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

// Stop implements core: the other nodes take over first.
func (n *member) Stop(ctx context.Context) error {
	var errs []error
	if a := n.config.Cluster.AlignChanges; a > 0 {
		errs = append(errs, n.members.Drain(ctx, time.Now().Add(a)))
	}
	return errors.Join(append(errs, n.close(ctx))...)
}

// close ends what there is, from the top to the ground.
func (n *member) close(ctx context.Context) error {
	var errs []error
	add := func(err error) { errs = append(errs, err) }
	// The parts stop in an order in which each still has what it needs. The queues come first: they write
	// through the store until the end. Then the node gives up its duties, while others can still reach it.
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
	if n.members != nil {
		// When all nodes stop at once, nobody is left to hear it.
		bounded, cancel := context.WithTimeout(ctx, leaveTime)
		err := n.members.Leave(bounded)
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
		n.served.Wait()
	}
	if n.port != nil {
		_ = n.port.Close() // Status has reported a listener that was closed already.
	} else if n.listener != nil {
		add(n.listener.Close())
	}
	if n.server != nil {
		n.server.Close()
	}
	if n.router != nil {
		n.router.Close()
	}
	if n.storage != nil {
		add(n.storage.Close(ctx))
	}
	if n.peers != nil {
		add(n.peers.Close())
	}
	if t := n.topology.Load(); t != nil {
		t.close()
	}
	if n.members != nil {
		add(n.members.Close())
	}
	return errors.Join(errs...)
}

// handOver makes another member the master, so that nobody has to find out that this one is
// gone.
func (n *member) handOver(ctx context.Context) {
	s := n.storage.Status()
	if s.State != engine.Master || len(s.Members) < 2 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, handOverTime)
	defer cancel()
	if err := n.storage.HandOver(ctx, ""); err != nil {
		n.logger.Warn("cannot hand over mastership; the other members will elect a new master", "replicaset", n.config.Cluster.ReplicaSet, "err", err)
	}
}
