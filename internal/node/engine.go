package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/pgengine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/pgengine/pgdb"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftengine"
	"github.com/switchyard-dev/switchyard/internal/shard/membership"
	"github.com/switchyard-dev/switchyard/internal/shard/membership/reach"
)

// hasDirectory reports whether the node keeps anything on a disk.
func (o Options) hasDirectory() bool {
	return o.Roles.Has(membership.Storage) && !o.Engine.Memory && o.Postgres.URL == ""
}

// openEngine opens the engine of the store and registers its metrics. n is nil for a single node.
func (p Prepared) openEngine(ctx context.Context, m engine.Machine, n *Member, reg prometheus.Registerer) (e engine.Engine, err error) {
	if p.options.Postgres.URL != "" {
		o := p.options.postgres()
		o.Machine = m
		o.Logger = p.logger
		o.Waiting = p.waiting
		if n != nil {
			o.Address, o.Reach = n.Address(), n.reach
			o.Silence = p.options.silence()
			o.Refuses = p.options.refuses
			o.Watermarks = n.witness.watermarks(o.ReplicaSet)
			o.Exchange = n.witness.exchange
			o.Joined = n.witness.joined
			o.CommandTime = p.options.Clock.Now
		}
		e, err = pgengine.Open(ctx, o)
	} else {
		// OnFatal is not needed, because the server watches the engine's status.
		o := p.options.Engine.WithDisk(p.options.Disk)
		o.Machine, o.ClusterID, o.MinFreeBytes, o.Logger = m, p.options.ClusterID, p.options.MinFreeBytes, p.logger
		if n != nil {
			o.Transport = n.raft
			o.BrokenOutside = n.brokenOutside
			o.WrongClock = n.wrongClock
			o.CommandTime = p.options.Clock.Now
			o.HeartbeatTimeout = p.options.heartbeatTimeout()
		}
		ctx, cancel := bounded(ctx)
		defer cancel()
		e, err = raftengine.Open(ctx, o)
	}
	if err != nil {
		return nil, err
	}
	if err := reg.Register(e); err != nil {
		return nil, errors.Join(fmt.Errorf("cannot register the store metrics: %w", err), e.Close(ctx))
	}
	return e, nil
}

// reach returns how well this node is connected, or -1 while another node has its name. A wrong clock counts like a broken link.
func (n *Member) reach() int {
	t := n.topology.Load()
	if t == nil {
		return 0
	}
	if _, taken := t.members.Namesake(); taken && !isClosed(t.members.Joined()) {
		return -1
	}
	count := reachOf(t.members.View(), n.config.Name)
	if n.wrongClock() {
		return max(count-1, 0)
	}
	return count
}

// brokenOutside implements raftengine.Options.BrokenOutside.
func (n *Member) brokenOutside(name string) int {
	t := n.topology.Load()
	if t == nil {
		return 0
	}
	return brokenOutside(t.members.View(), name, n.config.ReplicaSet)
}

func brokenOutside(view *membership.View, name, set string) (count int) {
	from, to := reach.BrokenLinks(view.Links(), name)
	for _, other := range view.Active(0) {
		if other.ReplicaSet != set && (slices.Contains(from, other.Name) || slices.Contains(to, other.Name)) {
			count++
		}
	}
	return count
}

// reachOf counts the nodes that gossip lists, as members of all releases do, less those with which a node cannot exchange
// calls. One that cannot call it counts twice, because a master is mainly called.
func reachOf(view *membership.View, name string) int {
	from, to := reach.BrokenLinks(view.Links(), name)
	to = slices.DeleteFunc(to, func(other string) bool { return slices.Contains(from, other) })
	return max(len(view.Nodes())-2*len(from)-len(to), 0)
}

func (o Options) postgres() pgengine.Options {
	e := o.Engine
	p := pgengine.Options{
		Database: o.Postgres, Start: o.PostgresStart, ClusterID: o.ClusterID, ReplicaSet: singleReplicaSet, BucketCount: cmp.Or(e.BucketCount, raftengine.DefaultBucketCount),
		MaxInFlight: e.MaxInFlight, MaxInFlightBytes: e.MaxInFlightBytes, CheckpointBytes: e.SnapshotBytes, CacheBytes: e.CacheBytes, MemTableBytes: e.MemTableBytes,
	}
	if o.ClusterID != "" {
		p.ReplicaSet, p.Name = o.ReplicaSet, o.Name
	}
	return p
}

// CheckPostgres returns why a node could not start with its database. It only reads, so the node may be running.
func CheckPostgres(ctx context.Context, o Options) (pgdb.Report, error) {
	db, err := pgdb.Connect(ctx, o.Postgres)
	if err != nil {
		return pgdb.Report{}, err
	}
	defer db.Close()
	p := o.postgres()
	report, err := p.Check(ctx, db)
	return report, db.Explain(err)
}
