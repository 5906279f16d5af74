package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access/keys"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/cluster/admin"
	"github.com/switchyard-dev/switchyard/internal/cluster/backup"
	"github.com/switchyard-dev/switchyard/internal/cluster/upgrade"
	"github.com/switchyard-dev/switchyard/internal/frontend"
	"github.com/switchyard-dev/switchyard/internal/frontend/namespaces"
	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// singleReplicaSet is the name of a single node's replica set.
const singleReplicaSet = "main"

// Single is the core of a node without a cluster.
type Single struct {
	*matching.Engine
	frontend.Services
	Storage *storage.Storage
	// StoreMetrics are those of its engine.
	StoreMetrics prometheus.Collector
	cluster      v1.ClusterServiceServer
	keys         *followedKeys
	quotas       *namespaces.Service
	upgrades     *upgrade.Service
	backups      *backup.Service
}

// openSingle opens the store, or makes it, and starts the queues over it.
func openSingle(ctx context.Context, p Prepared, reg prometheus.Registerer) (_ Core, err error) {
	c, logger, functions, quotas := p.options, p.logger, p.functions, p.quotas
	var opened engine.Engine
	store, err := storage.Open(ctx, storage.Options{
		Registry:    functions,
		BucketCount: c.Engine.BucketCount,
		ReplicaSet:  singleReplicaSet,
		Logger:      logger,
		OpenEngine: func(ctx context.Context, m engine.Machine) (engine.Engine, error) {
			e, err := p.openEngine(ctx, m, nil, reg)
			opened = e
			return e, err
		},
	})
	if err != nil {
		return nil, err
	}
	ctx, cancel := bounded(ctx)
	defer cancel()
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
	o := c.Matching
	o.Router, o.Level, o.Partitions = r, level, max(o.Partitions, 1)
	queues, err := matching.New(o)
	if err != nil {
		return nil, err
	}
	operators, err := admin.New(admin.Options{Router: r, Level: level, Internal: functions.Internal, Functions: functions.Callable(), RepairQueue: queues.RepairQueue, Logger: logger})
	if err != nil {
		return nil, errors.Join(err, queues.Stop(ctx))
	}
	access, err := openKeys(c, r, level, logger)
	if err == nil {
		err = access.Read(ctx) // nobody is let in before it is known who may come
	}
	if err != nil {
		return nil, errors.Join(err, queues.Stop(ctx))
	}
	access.follow()
	quotas.Start(r, queues.Queues)
	upgrades := upgrade.New(upgrade.Options{Gate: level, Storage: store, Router: r, Logger: logger})
	// A single node has no cluster ID, so its backups are named after a random one that is kept with its data.
	id := store.Status().DataID()
	restored := func() {
		access.StoreRestored()
		queues.OwnershipChanged()
	}
	backups := backup.New(backup.Options{
		Router: r, Queues: queues.Queues, Cluster: fmt.Sprintf("%s%.8s", backup.SinglePrefix, id), Level: level,
		Migrating: upgrades.Ready, Restored: restored, Logger: logger,
	})
	return &Single{Engine: queues, Storage: store, StoreMetrics: opened, cluster: operators, keys: access, quotas: quotas, upgrades: upgrades, backups: backups}, nil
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

func (n *Single) Cluster() v1.ClusterServiceServer { return n.cluster }

func (n *Single) Upgrades() *upgrade.Service { return n.upgrades }

func (n *Single) Backups() *backup.Service { return n.backups }

func (n *Single) Keys() *keys.Service { return n.keys.Service }

func (n *Single) Namespaces() *namespaces.Service { return n.quotas }

func (n *Single) Status() error {
	s := n.Storage.Status()
	switch s.State {
	case engine.Master:
		return cmp.Or(n.upgrades.Ready(), n.backups.Ready())
	case engine.Failed:
		return s.Err
	case engine.Closed:
		return reason.New(codes.Unavailable, reason.ShuttingDown, nil, "the store is closed")
	}
	if s.Warning != "" {
		return reason.New(codes.Unavailable, reason.NotReady, nil, "%s", s.Warning)
	}
	return reason.New(codes.Unavailable, reason.NotReady, nil, "the store is %v and does not accept writes yet", s.State)
}

func (n *Single) Ready(time.Time) error { return stalled(n.Storage.Status()) }

// stalled returns why nothing can be written to a store that has no other member to take its place.
func stalled(s engine.Status) error {
	if s.State == engine.Master && s.DiskStalled {
		return reason.New(codes.Unavailable, reason.NotReady, nil, "%s", s.Warning)
	}
	return nil
}

func (n *Single) Stop(ctx context.Context) error {
	n.backups.Stop()
	n.upgrades.Stop()
	n.keys.stop()
	n.quotas.Stop()
	return errors.Join(n.Engine.Stop(ctx), n.Storage.Close(ctx))
}

func (n *Single) Reconfigure(c Settings) {
	n.SetAutoCreate(c.AutoCreateQueues)
	c.applyTo(n.Storage)
}
