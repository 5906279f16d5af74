package upgrade

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/cadence"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/base/version"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/membership"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// lookEvery is how often a node compares its level with those of its member and of the other nodes.
// It does so less often once its member has the newest level.
const (
	lookEvery           = 100 * time.Millisecond
	lookEveryWhenNewest = 500 * time.Millisecond
)

// Options of New.
type Options struct {
	// Gate is the node's level. Required.
	Gate *feature.Gate
	// Storage is the node's member of a replica set, nil if it has none.
	Storage *storage.Storage
	// Router reaches the replica sets. Required.
	Router *router.Router
	// Members are the nodes of the cluster, and Dial how to reach them; nil for a single node.
	Members *membership.Membership
	Dial    []grpc.DialOption
	// Known are the records of the node's last run. Remember, if set, is called with those for the next one when they change.
	Known    []Record
	Remember func([]Record)
	// BeginAt, if set, limits the level of a new store.
	BeginAt feature.Level
	// Logger is required.
	Logger *slog.Logger
}

// Service keeps a node at the level of its cluster, and implements v1.UpgradeService for operators. It is safe for
// concurrent use.
type Service struct {
	v1.UnimplementedUpgradeServiceServer
	o       Options
	started time.Time
	stop    context.CancelFunc
	running sync.WaitGroup

	// raising has an element while this node raises the level of its replica set.
	raising  chan struct{}
	progress progress
	// unmigrated is the name of a replica set whose migration is not finished, or "".
	unmigrated atomic.Pointer[string]
	// newest says that the node's member has the newest level.
	newest atomic.Bool

	mu       sync.Mutex
	roster   Roster
	migrated map[string]bool // the replica sets that were seen to be past feature.First
	// withoutData is when no running member had data for the last time.
	withoutData time.Time
	logged      struct {
		level     feature.Level
		canFinish bool
	}
}

// New starts the service. Stop it before the storage is closed.
func New(o Options) *Service {
	s := &Service{o: o, started: time.Now(), raising: make(chan struct{}, 1), roster: Roster{}, migrated: map[string]bool{}}
	s.withoutData = s.started
	s.roster.Merge(o.Known...)
	s.logged.level = o.Gate.Level()
	s.look()
	ctx, stop := context.WithCancel(context.Background())
	s.stop = stop
	s.running.Go(func() { s.every(ctx, s.look) })
	if o.Storage != nil {
		s.running.Go(func() { s.every(ctx, func() { s.catchUp(ctx) }) })
	}
	return s
}

// Gate returns the node's level.
func (s *Service) Gate() *feature.Gate { return s.o.Gate }

// Stop ends the work. A migration continues with the next master.
func (s *Service) Stop() {
	s.stop()
	s.running.Wait()
}

func (s *Service) every(ctx context.Context, fn func()) {
	for pace.Sleep(ctx, cadence.Until(s.period())) {
		fn()
	}
}

func (s *Service) period() time.Duration {
	if s.newest.Load() && s.unmigrated.Load() == nil {
		return lookEveryWhenNewest
	}
	return lookEvery
}

// Levels raises the gate to the level of a node's member, which may be nil, and returns what the node should announce.
func Levels(gate *feature.Gate, member *storage.Storage) membership.Levels {
	l := membership.Levels{Version: version.String(), Max: feature.Newest}
	if member != nil {
		s := member.Status()
		switch gate.Raise(s.Level); {
		case len(s.Members) == 0 || s.State == engine.Damaged:
		case s.Migrating:
			l.Stored = feature.First
		default:
			l.Stored = s.Level
		}
	}
	l.Current = gate.Level()
	return l
}

// nodes returns the running nodes. A single node is the only one of its cluster.
func (s *Service) nodes() []membership.Node {
	if s.o.Members != nil {
		return s.o.Members.View().Nodes()
	}
	return []membership.Node{{Name: s.o.Storage.ReplicaSet(), ReplicaSet: s.o.Storage.ReplicaSet(), Levels: Levels(s.o.Gate, s.o.Storage)}}
}

// look brings everything up to date that follows from the levels of the nodes.
func (s *Service) look() {
	s.mu.Lock()
	defer s.mu.Unlock()
	levels := Levels(s.o.Gate, s.o.Storage)
	s.newest.Store(levels.Stored == feature.Newest)
	if m := s.o.Members; m != nil && m.Self().Levels != levels {
		_ = m.Announce(func(n *membership.Node) { n.Levels = levels }) // It fails only once the node is stopping.
	}
	nodes, now := s.nodes(), time.Now()
	s.noteMigrations(nodes)
	running := make([]Record, len(nodes))
	for i, n := range nodes {
		running[i] = Record{Name: n.Name, Version: n.Version(), Max: n.Supports()}
		if s.o.Members != nil {
			running[i].Gossip = s.o.Members.GossipAddress(n.Name)
		}
	}
	changed, before := s.roster.See(running, now), len(s.roster)
	s.roster.Forget(s.o.Gate.Level(), s.started, now)
	if s.o.Remember != nil && (changed || len(s.roster) != before) {
		s.o.Remember(s.roster.List())
	}
	s.logLevel(nodes)
}

// logLevel says when the level has risen, and when an upgrade only waits for the operator.
func (s *Service) logLevel(nodes []membership.Node) {
	level := s.o.Gate.Level()
	if level != s.logged.level {
		s.o.Logger.Info("the feature level has risen", "from", s.logged.level, "to", level)
	}
	// Until a member with data has spoken, this may be a new cluster, or a node that has yet to learn the level.
	stored := false
	for _, n := range nodes {
		stored = stored || n.Levels.Stored != 0
	}
	// A new cluster gets its level a moment after its data, so this waits.
	if !stored {
		s.withoutData = time.Now()
	}
	canFinish := stored && level < feature.Newest && len(behind(s.roster.List(), feature.Newest, nil)) == 0 &&
		(s.o.Members == nil || time.Since(s.withoutData) > settleTime)
	if canFinish && !s.logged.canFinish {
		s.o.Logger.Warn("the upgrade is not finished: newer features are off, and going back is still possible; to finish it, run: "+feature.FinishCommand,
			"level", level, "newest_level", feature.Newest)
	}
	s.logged.level, s.logged.canFinish = level, canFinish
}

// Collectors returns the metrics of the service.
func (s *Service) Collectors() []prometheus.Collector {
	gauge := func(name, help string, labels prometheus.Labels, value func() float64) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help, ConstLabels: labels}, value)
	}
	return []prometheus.Collector{
		gauge("switchyard_feature_level", "The feature level at which this node runs.", nil,
			func() float64 { return float64(s.o.Gate.Level()) }),
		gauge("switchyard_newest_feature_level", "The highest feature level that this node's version supports.", prometheus.Labels{"version": version.String()},
			func() float64 { return float64(feature.Newest) }),
	}
}
