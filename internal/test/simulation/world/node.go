package world

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/internal/base/feature"
	switchyardnode "github.com/switchyard-dev/switchyard/internal/node"
	"github.com/switchyard-dev/switchyard/internal/node/serverhook"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftengine"
	"github.com/switchyard-dev/switchyard/internal/test/simulation/disk"
	"github.com/switchyard-dev/switchyard/internal/test/simulation/network"
	"github.com/switchyard-dev/switchyard/internal/test/simulation/process"
	"github.com/switchyard-dev/switchyard/internal/test/simulation/verdict"
	"github.com/switchyard-dev/switchyard/server"
)

const (
	publicPort  = 7480
	clusterPort = 7481
	gossipPort  = 7482

	// maxSkew is how far a machine's clock is from the true time.
	maxSkew = 5 * time.Millisecond
	// restartDelay is how long a node that has ended by itself stays down.
	restartDelay = time.Second
)

// A node is a machine, and the server that runs on it now and then.
type node struct {
	w    *world
	name string
	set  int
	host *network.Host
	disk *disk.Disk
	skew time.Duration

	server    *incarnation // nil while it is down
	starts    int
	notBefore time.Duration

	// These count the faults in progress that keep it down, and that keep it paused.
	keptDown, paused int
	// diskFault is that of its disk, of which there is one kind at a time.
	diskFault diskFault
	// freed is when its disk last ceased to be full.
	freed time.Duration
	// incomplete says that it may have lost its data or its vote, and has not been seen with them since.
	incomplete bool
	// damaged says that its disk has failed since it last had its vote and its rows. It may then end in order to be rebuilt.
	damaged bool
	// replacing says that an operator is at work on its membership.
	replacing bool
	// logged is the end of its log when it last served, and lacked how far that was behind when the faults last changed.
	logged, lacked uint64
}

type diskFault struct {
	slow          time.Duration
	full, failing bool
}

// An incarnation is one process of a node.
type incarnation struct {
	process process.Process
	stop    context.CancelFunc
	member  *switchyardnode.Member // nil until it has opened its data
	status  engine.Status          // as of the last look
	// homeOf has the probes whose queues were wholly in its replica set at the last look.
	homeOf []*probe
	probe  *probe
	// stopping says that it was asked to end, and mayFail that its disk has given it a reason to.
	stopping, mayFail bool
	diskFailed        bool  // while it ran
	turns, dials      int64 // at the last check of limits
}

func newNode(w *world, i int) *node {
	n := &node{
		w: w, name: fmt.Sprint("n", i+1), set: i / w.Plan.Cluster.Members,
		host: w.network.Host(netip.AddrFrom4([4]byte{10, 0, 0, byte(i + 1)})),
		skew: between(-maxSkew, maxSkew),
	}
	n.newDisk()
	return n
}

func (n *node) newDisk() { n.disk = disk.New(n.w.Plan.Cluster.SyncTime, rand.Uint64()) }

func setName(set int) string { return fmt.Sprint("s", set+1) }

func (n *node) config() server.Config {
	cluster := n.w.Plan.Cluster
	c := server.DefaultConfig()
	c.Listen = n.host.Address(publicPort)
	c.Admin.Shared = true
	c.Access.AllowAnonymous = true
	c.DataDir = "/data"
	c.BucketCount = cluster.Buckets
	c.Node.Name = n.name
	c.Cluster.ID = "simulation"
	c.Cluster.AllowInsecure = true
	c.Cluster.Listen = n.host.Address(clusterPort)
	c.Cluster.Gossip = n.host.Address(gossipPort)
	c.Cluster.ReplicaSet = setName(n.set)
	c.Cluster.Bootstrap = server.BootstrapConfig{ReplicaSets: cluster.Sets, Members: cluster.Members}
	for _, seed := range n.w.nodes {
		c.Cluster.Seeds = append(c.Cluster.Seeds, seed.host.Address(gossipPort))
	}
	c.Matching.Partitions = n.w.Plan.Load.Partitions
	if cluster.Ring {
		c.Matching.Placement = "ring"
	}
	if cluster.Small {
		c.Storage.MemtableBytes = 1 << 20
		c.Storage.BlockCacheBytes = 1 << 20
		c.Storage.SnapshotLogBytes = 1 << 20
	}
	return c
}

// supervise starts the node unless something keeps it down, and notices when it is complete again.
func (n *node) supervise() {
	if n.server == nil && n.keptDown == 0 && process.Now() >= n.notBefore {
		n.start()
	}
	if !n.incomplete && !n.damaged && !n.diskFault.full {
		return
	}
	n.look()
	s := n.server
	if s == nil || n.diskFault.failing || n.replacing || !hasVote(s.status) {
		return
	}
	n.damaged = n.damaged && s.status.State == engine.Damaged
	if n.incomplete {
		n.incomplete = false
		n.w.disturbed(n.name + " has its vote")
	}
}

func hasVote(s engine.Status) bool {
	return s.State != engine.Failed && !s.Voteless && !s.Incomplete && slices.ContainsFunc(s.Members, func(m engine.Member) bool { return m.ID == s.Member && m.Voter })
}

func (n *node) diskBroken() bool { return n.diskFault.full || n.diskFault.failing }

func (n *node) start() {
	ctx, stop := context.WithCancel(context.Background())
	s := &incarnation{stop: stop, mayFail: n.diskFault.full || n.damaged, dials: n.host.Dials()}
	s.process.Wall = int64(n.skew)
	// Periodic work follows this clock, so each process has its own phase.
	s.process.Monotonic = int64(rand.N(time.Hour))
	n.server = s
	n.starts++
	n.host.PowerOn()
	// The starts and ends of a node that cannot work excuse nobody, or a crash loop would hide every stall.
	doomed := n.diskBroken()
	report := func(what string) {
		if doomed && n.diskBroken() {
			n.w.say("%s", what)
		} else {
			n.w.disturbed(what)
		}
	}
	report(n.name + " starts")
	if n.paused > 0 {
		s.process.Pause()
	}
	s.process.Go(func() {
		label(fmt.Sprint(n.name, "-", n.starts))
		err := n.serve(ctx, s)
		if !s.stopping && (err == nil || !s.mayFail) {
			n.w.fail(verdict.Exit, "%s has ended: %v", n.name, err)
		}
		// A look that was taken just before it noticed may have made it seem whole.
		n.damaged = n.damaged || (s.diskFailed && err != nil)
		n.kill()
		n.notBefore = process.Now() + restartDelay
		report(fmt.Sprintf("%s has ended: %v", n.name, err))
	})
	if n.w.liveness.probing {
		s.probe = n.w.startProbe(n)
	}
}

func (n *node) serve(ctx context.Context, s *incarnation) error {
	gossip, err := n.host.Gossip(gossipPort)
	n.w.must(err)
	options := serverhook.Options{
		Network: n.host, Gossip: gossip, Disk: raftengine.Disk{Files: n.disk.Files(), Log: n.disk.Log()},
		Opened: func(core switchyardnode.Core) { s.member = core.(*switchyardnode.Member) },
	}
	if n.w.Plan.Cluster.Upgrade {
		options.BeginAt = feature.Newest - 1
	}
	made, err := serverhook.New(ctx, n.config(), n.w.logger(n.name), options)
	if err != nil {
		return err
	}
	return made.(*server.Server).Run(ctx)
}

// freeze ends the process for good, and leaves its sockets and files as they are.
func (n *node) freeze() {
	if s := n.server; s != nil {
		s.process.Pause()
		if s.probe != nil {
			s.probe.process.Pause()
		}
		n.server = nil
	}
}

// stop asks the server to end.
func (n *node) stop() {
	if s := n.server; s != nil {
		s.stopping = true
		s.process.Go(s.stop)
	}
}

func (n *node) kill() {
	n.freeze()
	n.host.CloseAll()
	n.disk.Release()
}

func (n *node) cutPower() {
	n.freeze()
	n.host.PowerOff()
	n.disk.PowerCut()
}

// look refreshes the status in the background. The node's own process reads it, because that takes locks which a paused
// process may hold.
func (n *node) look() {
	if s := n.server; s != nil && s.member != nil && n.paused == 0 {
		s.process.Go(func() {
			store := s.member.Storage
			s.status = store.Status()
			n.logged = cmp.Or(s.status.Logged, n.logged)
			n.w.committed[n.set] = max(n.w.committed[n.set], s.status.Committed)
			s.homeOf = slices.DeleteFunc(n.w.probes(), func(p *probe) bool {
				return slices.ContainsFunc(p.buckets(s.member.Queues), func(b shard.BucketID) bool {
					state, _ := store.BucketState(b)
					return state != shard.Active
				})
			})
		})
	}
}

func (n *node) isMaster() bool { return n.server != nil && n.server.status.State == engine.Master }

// members returns the nodes of a replica set.
func (w *world) members(set int) []*node {
	size := w.Plan.Cluster.Members
	return w.nodes[set*size : (set+1)*size]
}

// master returns the master with the highest term and that term, or nil.
func (w *world) master(set int) (master *node, term uint64) {
	for _, n := range w.members(set) {
		n.look()
	}
	time.Sleep(time.Microsecond)
	for _, n := range w.members(set) {
		if n.isMaster() && n.server.status.Term > term {
			master = n
			term = n.server.status.Term
		}
	}
	return master, term
}
