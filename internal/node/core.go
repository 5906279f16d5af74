package node

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access/keys"
	"github.com/switchyard-dev/switchyard/internal/base/certs"
	"github.com/switchyard-dev/switchyard/internal/base/clustertime"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/cluster/admin"
	"github.com/switchyard-dev/switchyard/internal/cluster/backup"
	"github.com/switchyard-dev/switchyard/internal/cluster/legacy"
	"github.com/switchyard-dev/switchyard/internal/cluster/upgrade"
	"github.com/switchyard-dev/switchyard/internal/frontend"
	"github.com/switchyard-dev/switchyard/internal/frontend/namespaces"
	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/net/sockets"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/pgengine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/pgengine/pgdb"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftengine"
	"github.com/switchyard-dev/switchyard/internal/shard/membership"
	"github.com/switchyard-dev/switchyard/internal/shard/rebalancer"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/internal/spaces/crud"
	"github.com/switchyard-dev/switchyard/internal/spaces/storehook"
	"github.com/switchyard-dev/switchyard/store"
)

// Core is the part of a node behind the frontend.
type Core interface {
	frontend.Backend
	// Status returns nil if the node can serve calls. NOT_READY and SHUTTING_DOWN are temporary. Any other reason, such
	// as STORAGE_FAILED, stops the node, because only a restart can help.
	Status() error
	// Ready returns why load balancers should avoid a node that accepts calls, or nil. The server calls it periodically,
	// from one goroutine.
	Ready(now time.Time) error
	// Cluster serves operators. It may be nil.
	Cluster() v1.ClusterServiceServer
	// Upgrades has the feature level; nil for a core that is always at the newest.
	Upgrades() *upgrade.Service
	// Backups serves operators. It may be nil.
	Backups() *backup.Service
	// Keys decide who may do what; nil lets everybody do everything.
	Keys() *keys.Service
	// Namespaces has the quotas; nil for none.
	Namespaces() *namespaces.Service
	// Reconfigure applies new settings.
	Reconfigure(Settings)
	// Stop ends waiting polls, hands back what it can, flushes and closes the
	// store. It returns when all is done, or soon after ctx is.
	Stop(ctx context.Context) error
}

// Options describes a node. Only Matching, Engine, Postgres, RootKey and Settings apply to a single node.
type Options struct {
	// ClusterID is empty for a single node.
	ClusterID, ReplicaSet, Name, Zone string
	Roles                             membership.Role
	// Shape is the cluster that the nodes form by themselves, if any.
	Shape admin.Shape
	// PublicAddress is for clients. Listen is for other nodes, which use Advertise if it is set.
	PublicAddress, Listen, Advertise string
	// TLS, MaxConns and MemoryBytes secure and limit the traffic with other nodes.
	TLS         certs.Files
	MaxConns    int
	MemoryBytes int64
	Spread      routing.Gradual[int]
	Placement   string // of a store that this node creates
	RootKey     string
	// The node fills in the fields of these that refer to its other parts.
	Gossip   membership.Options
	Matching matching.Options
	Engine   raftengine.Options
	// Postgres, if it has a URL, keeps the store in the place of a data directory. The sizes in Engine apply to it too.
	Postgres      pgdb.Config
	PostgresStart pgengine.Start
	// Clock is kept at the time of the cluster. For a single node it stays at the machine's. It may be nil.
	Clock *clustertime.Clock
	// Network and Disk, if set, replace those of the machine.
	Network sockets.Network
	Disk    raftengine.Disk
	// BeginAt, if set, limits the feature level of a new cluster.
	BeginAt feature.Level
	Settings
}

// Settings are the options that can change while a node runs.
type Settings struct {
	AutoCreateQueues      bool
	MinFreeBytes          uint64
	CopyRate, CompareRate int64
	RebalanceThreshold    float64
	RebalanceLimits       rebalancer.Limits
}

func (c Settings) applyTo(s *storage.Storage) {
	s.SetRates(c.CopyRate, c.CompareRate)
	s.SetMinFreeBytes(c.MinFreeBytes)
}

// openTimeout bounds the recovery of the store at start.
const openTimeout = 5 * time.Minute

// bounded returns the context of a step of the start. Only the wait for a database can be interrupted.
func bounded(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.WithoutCancel(ctx), openTimeout)
}

// Prepared is a node that has checked its data directory, but has not changed anything yet.
type Prepared struct {
	options   Options
	logger    *slog.Logger
	quotas    *namespaces.Service
	functions *storage.Registry
	waiting   func(error)
}

// Prepare checks the data directory. A migration cannot be undone, so it is allowed only if rehearse,
// which tries the rest of the configuration, succeeds.
func Prepare(o Options, logger *slog.Logger, register []func(*store.Functions), rehearse func() error) (p Prepared, err error) {
	p = Prepared{options: o, logger: logger, quotas: namespaces.New(logger)}
	p.functions = Functions(p.quotas, register)
	p.options.Engine.Adopt, err = inspectData(o, p.functions, rehearse, logger)
	return p, err
}

// Open starts the node. It does not wait for the cluster. If it has to wait for its database, it tells waiting why, until ctx
// ends.
func (p Prepared) Open(ctx context.Context, reg prometheus.Registerer, spans *Spans, waiting func(error)) (Core, error) {
	p.waiting = waiting
	if err := reg.Register(p.quotas); err != nil {
		return nil, fmt.Errorf("cannot register the namespace metrics: %w", err)
	}
	o := &p.options.Matching
	o.Logger, o.Registerer, o.AutoCreateQueues = p.logger, reg, p.options.AutoCreateQueues
	o.Quota, o.AdmitTasks, o.OnDispatch = p.quotas.QueueQuota, p.quotas.AdmitTasks, spans.onDispatch()
	if p.options.ClusterID != "" {
		return openMember(ctx, p, reg)
	}
	return openSingle(ctx, p, reg)
}

// Functions returns the functions that can be called in the store of a node.
func Functions(quotas *namespaces.Service, register []func(*store.Functions)) *storage.Registry {
	r := storage.NewRegistry()
	matching.RegisterFunctions(r)
	legacy.RegisterFunctions(r)
	keys.Register(r)
	backup.Register(r)
	quotas.Register(r)
	own := storehook.Functions(r).(*store.Functions)
	crud.Register(own)
	r.MarkInternal()
	for _, add := range register {
		add(own)
	}
	return r
}
