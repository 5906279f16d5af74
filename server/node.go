package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access/keys"
	"github.com/switchyard-dev/switchyard/internal/admin"
	"github.com/switchyard-dev/switchyard/internal/crud"
	"github.com/switchyard-dev/switchyard/internal/feature"
	"github.com/switchyard-dev/switchyard/internal/frontend"
	"github.com/switchyard-dev/switchyard/internal/legacy"
	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/namespaces"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftengine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftrpc"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/internal/storehook"
	"github.com/switchyard-dev/switchyard/internal/upgrade"
	"github.com/switchyard-dev/switchyard/store"
)

// loneReplicaSet is the name of the one replica set of a node by itself.
const loneReplicaSet = "main"

// openTimeout bounds the recovery of the store at start.
const openTimeout = 5 * time.Minute

// node is the core of a node by itself: the task queues over the router over the store.
type node struct {
	*matching.Engine
	frontend.Services
	storage  *storage.Storage
	cluster  v1.ClusterServiceServer
	keys     *followedKeys
	quotas   *namespaces.Service
	upgrades *upgrade.Service
}

// prepared is what a node has before it listens or changes anything.
type prepared struct {
	quotas    *namespaces.Service
	functions *storage.Registry
	adopt     *raftengine.Description // see inspectData
}

func prepareNode(c Config, logger *slog.Logger, register []func(*store.Functions)) (p prepared, err error) {
	p.quotas = namespaces.New(logger)
	p.functions = functions(p.quotas, register)
	p.adopt, err = inspectData(c, p.functions, logger)
	return p, err
}

// open opens what the node runs.
func (p prepared) open(c Config, logger *slog.Logger, reg prometheus.Registerer, spans *spans) (core, error) {
	if err := reg.Register(p.quotas); err != nil {
		return nil, fmt.Errorf("metrics of the namespaces: %w", err)
	}
	if c.clustered() {
		return openMember(c, logger, reg, spans, p)
	}
	return openSingle(c, logger, reg, spans, p)
}

// openSingle opens the store, or makes it, and starts the queues over it.
func openSingle(c Config, logger *slog.Logger, reg prometheus.Registerer, spans *spans, p prepared) (_ core, err error) {
	functions, quotas := p.functions, p.quotas
	ctx, cancel := context.WithTimeout(context.Background(), openTimeout)
	defer cancel()
	store, err := storage.Open(ctx, storage.Options{
		Registry:    functions,
		BucketCount: uint32(c.BucketCount),
		ReplicaSet:  loneReplicaSet,
		Logger:      logger,
		OpenEngine: func(ctx context.Context, m engine.Machine) (engine.Engine, error) {
			return openEngine(ctx, c, m, nil, p.adopt, logger, reg)
		},
	})
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, store.Close(ctx))
		}
	}()
	if err := createStore(ctx, store); err != nil {
		return nil, err
	}
	level := new(feature.Gate)
	upgrade.Levels(level, store) // raises the gate to the stored level, before any partition writes
	r, err := router.New(router.Options{ReplicaSets: []router.ReplicaSet{store}})
	if err != nil {
		return nil, err
	}
	o := matchingOptions(c, logger, reg)
	o.Router, o.Quota, o.Level = r, quotas.QueueQuota, level
	o.AdmitTasks, o.OnDispatch = quotas.AdmitTasks, spans.onDispatch()
	o.Partitions = max(o.Partitions, 1)
	queues, err := matching.New(o)
	if err != nil {
		return nil, err
	}
	operators, err := admin.New(admin.Options{Router: r, Level: level, Internal: functions.Internal, RepairQueue: queues.RepairQueue, Logger: logger})
	if err != nil {
		return nil, errors.Join(err, queues.Stop(ctx))
	}
	access, err := openKeys(c, r, logger)
	if err == nil {
		err = access.Read(ctx) // nobody is let in before it is known who may come
	}
	if err != nil {
		return nil, errors.Join(err, queues.Stop(ctx))
	}
	access.follow()
	quotas.Start(r, queues.Queues)
	upgrades := upgrade.New(upgrade.Options{Gate: level, Storage: store, Router: r, Logger: logger})
	return &node{Engine: queues, storage: store, cluster: operators, keys: access, quotas: quotas, upgrades: upgrades}, nil
}

// createStore makes the buckets of a single node at its first start, at the newest feature level.
func createStore(ctx context.Context, store *storage.Storage) error {
	// The level comes first, so that a crash in between does not leave what looks like the store of an earlier release.
	if store.BucketCounts()[shard.Absent] == int(store.BucketCount()) && !store.Status().Migrating {
		if err := store.RaiseLevel(ctx, feature.Newest); err != nil {
			return fmt.Errorf("cannot record the feature level: %w", err)
		}
	}
	if err := store.Bootstrap(ctx); err != nil && !errors.Is(err, shard.NonEmpty) {
		return fmt.Errorf("cannot create the buckets: %w", err)
	}
	return nil
}

// functions are what can be called in the store of a node.
func functions(quotas *namespaces.Service, register []func(*store.Functions)) *storage.Registry {
	r := storage.NewRegistry()
	matching.RegisterFunctions(r)
	legacy.RegisterFunctions(r)
	keys.Register(r)
	quotas.Register(r)
	own := storehook.Functions(r).(*store.Functions)
	crud.Register(own)
	r.MarkInternal()
	for _, add := range register {
		add(own)
	}
	return r
}

// matchingOptions are the options of the queues that the configuration says.
func matchingOptions(c Config, logger *slog.Logger, reg prometheus.Registerer) matching.Options {
	return matching.Options{
		Logger:           logger,
		Registerer:       reg,
		MetricQueues:     cmp.Or(c.Matching.MetricQueues, -1), // in the options, 0 is the default
		MetricBacklogs:   cmp.Or(c.Matching.MetricBacklogs, -1),
		HistoryQueues:    cmp.Or(c.Matching.HistoryQueues, -1),
		AutoCreateQueues: c.AutoCreateQueues,
		Partitions:       c.Matching.Partitions,
		IdleTime:         c.Matching.IdleTime,
		MaxPartitions:    c.Matching.MaxPartitions,
		Limits: partition.Limits{
			Leases:        c.Matching.Leases,
			Keys:          c.Matching.Keys,
			WaitingPolls:  c.Matching.WaitingPolls,
			WindowTasks:   c.Matching.WindowTasks,
			WindowBytes:   c.Matching.WindowBytes,
			ScheduleBytes: c.Matching.ScheduleBytes,
			PendingCalls:  c.Matching.PendingCalls,
			PendingBytes:  c.Matching.PendingBytes,
			PollBytes:     c.Matching.PollBytes,
		},
	}
}

// openEngine opens the engine of the store and registers its metrics. tr leads to the other
// members of its group, nil for a group of one.
func openEngine(ctx context.Context, c Config, m engine.Machine, tr *raftrpc.Transport, adopt *raftengine.Description, logger *slog.Logger, reg prometheus.Registerer) (engine.Engine, error) {
	durability := raftengine.Fsync
	if c.Durability == DurabilityInterval {
		durability = raftengine.Interval
	}
	e, err := raftengine.Open(ctx, raftengine.Options{
		MaxOpenFiles:     c.descriptors().store,
		Dir:              c.DataDir,
		Memory:           c.Memory,
		Machine:          m,
		ClusterID:        c.Cluster.ID,
		Transport:        tr,
		Adopt:            adopt,
		BucketCount:      uint32(c.BucketCount),
		Durability:       durability,
		SyncInterval:     c.SyncInterval,
		MaxInFlight:      c.Storage.InFlightCommands,
		MaxInFlightBytes: c.Storage.InFlightBytes,
		MinFreeBytes:     uint64(c.Storage.MinFreeBytes),
		SnapshotBytes:    c.Storage.SnapshotLogBytes,
		CacheBytes:       c.Storage.BlockCacheBytes,
		MemTableBytes:    uint64(c.Storage.MemtableBytes),
		Logger:           logger,
		// OnFatal is not needed: the node looks at the engine's status and ends by itself.
	})
	if err != nil {
		return nil, err
	}
	if err := reg.Register(e); err != nil {
		return nil, errors.Join(fmt.Errorf("metrics of the store: %w", err), e.Close(ctx))
	}
	return e, nil
}

// Cluster implements core.
func (n *node) Cluster() v1.ClusterServiceServer { return n.cluster }

// Upgrades implements core.
func (n *node) Upgrades() *upgrade.Service { return n.upgrades }

// Keys implements core.
func (n *node) Keys() *keys.Service { return n.keys.Service }

// Namespaces implements core.
func (n *node) Namespaces() *namespaces.Service { return n.quotas }

// Status implements core.
func (n *node) Status() error {
	s := n.storage.Status()
	switch s.State {
	case engine.Master:
		return n.upgrades.Ready()
	case engine.Failed:
		return s.Err
	case engine.Closed:
		return reason.New(codes.Unavailable, reason.ShuttingDown, nil, "the store is closed")
	}
	return reason.New(codes.Unavailable, reason.NotReady, nil, "the store is %v and does not accept writes yet", s.State)
}

// Ready implements core.
func (n *node) Ready(time.Time) error { return stalled(n.storage.Status()) }

// stalled returns why nothing can be written to a store that has no other member to take its place.
func stalled(s engine.Status) error {
	if s.State == engine.Master && s.DiskStalled {
		return reason.New(codes.Unavailable, reason.NotReady, nil, "%s", s.Warning)
	}
	return nil
}

// Stop implements core.
func (n *node) Stop(ctx context.Context) error {
	n.upgrades.Stop()
	n.keys.stop()
	n.quotas.Stop()
	return errors.Join(n.Engine.Stop(ctx), n.storage.Close(ctx))
}
