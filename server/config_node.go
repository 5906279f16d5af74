package server

import (
	"cmp"

	"github.com/switchyard-dev/switchyard/internal/base/certs"
	"github.com/switchyard-dev/switchyard/internal/cluster/admin"
	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/node"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/pgengine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftengine"
	"github.com/switchyard-dev/switchyard/internal/shard/membership"
	"github.com/switchyard-dev/switchyard/internal/shard/rebalancer"
)

// nodeOptions derives the options of package node from a valid Config.
func (c Config) nodeOptions() (o node.Options, err error) {
	cl, conns := c.Cluster, c.descriptors()
	o = node.Options{
		ClusterID: cl.ID, ReplicaSet: cl.ReplicaSet, Name: c.Node.Name, Zone: c.Node.Zone, Roles: c.roles(), Shape: admin.Shape(cl.Bootstrap),
		PublicAddress: cmp.Or(c.Advertise, c.Listen), Listen: cl.Listen, Advertise: cl.Advertise,
		TLS: certs.Files(cl.TLS), MaxConns: conns.cluster, MemoryBytes: c.Connections.MemoryBytes, Settings: c.nodeSettings(),
		Gossip: membership.Options{
			Listen: cl.Gossip, Advertise: cl.GossipAdvertise, Seeds: cl.Seeds, Secret: cl.Secret, OtherSecrets: cl.OtherSecrets,
			Detection: cl.Detection, Align: cl.AlignChanges, MaxConns: conns.gossip,
		},
		Matching: matching.Options{
			MetricQueues:   cmp.Or(c.Matching.MetricQueues, -1), // 0 would select the default
			MetricBacklogs: cmp.Or(c.Matching.MetricBacklogs, -1),
			HistoryQueues:  cmp.Or(c.Matching.HistoryQueues, -1),
			Partitions:     c.Matching.Partitions,
			IdleTime:       c.Matching.IdleTime,
			MaxPartitions:  c.Matching.MaxPartitions,
			MemoryBytes:    c.Matching.MemoryBytes,
			Limits: partition.Limits{
				KeepCompleted: c.Matching.KeepCompleted,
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
		},
		Engine: raftengine.Options{
			MaxOpenFiles:     conns.store,
			Dir:              c.DataDir,
			Memory:           c.Memory,
			BucketCount:      uint32(c.BucketCount),
			Durability:       raftengine.Fsync,
			SyncInterval:     c.SyncInterval,
			MaxInFlight:      c.Storage.InFlightCommands,
			MaxInFlightBytes: c.Storage.InFlightBytes,
			SnapshotBytes:    c.Storage.SnapshotLogBytes,
			CacheBytes:       c.Storage.BlockCacheBytes,
			MemTableBytes:    uint64(c.Storage.MemtableBytes),
		},
	}
	if c.Durability == DurabilityInterval {
		o.Engine.Durability = raftengine.Interval
	}
	o.Placement = c.Matching.placement()
	o.Spread, _ = c.Matching.Spread.gradual() // Validate has checked it.
	if o.Postgres, err = c.database(); err != nil {
		return o, err
	}
	o.PostgresStart = pgengine.Start{MustExist: c.Postgres.MustExist, Wait: c.Postgres.Wait, Standby: c.Postgres.Standby}
	o.RootKey, err = rootKey(c.Access.RootKeyFile)
	return o, err
}

func (c Config) nodeSettings() node.Settings {
	r := c.Rebalancer
	return node.Settings{
		AutoCreateQueues: c.AutoCreateQueues, MinFreeBytes: uint64(c.Storage.MinFreeBytes),
		CopyRate: c.Storage.CopyBytesPerSecond, CompareRate: c.Storage.CompareBytesPerSecond, RebalanceThreshold: r.Threshold,
		RebalanceLimits: rebalancer.Limits{MaxSending: r.MaxSending, MaxReceiving: r.MaxReceiving, MaxSendingBytes: r.MaxSendingBytes, BusyShare: r.BusyShare},
	}
}
