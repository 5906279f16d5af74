package upgrade

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/cluster/legacy"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/membership"
)

const (
	// stepRows is how many rows one command migrates, and parallel how many partitions share a sync.
	stepRows = 4096
	parallel = 32
	// reportEvery is how often a migration logs its progress, or what it waits for.
	reportEvery = 2 * time.Second
)

// catchUp raises the level of this node's replica set to that of the cluster, if this node is its master.
func (s *Service) catchUp(ctx context.Context) {
	if err := s.raise(ctx, s.o.Gate.Level()); err != nil && ctx.Err() == nil && s.progress.due() {
		s.o.Logger.Warn("the replica set cannot move to the cluster's feature level yet; retrying", "level", s.o.Gate.Level(), "err", err)
	}
}

// raise migrates the rows of this node's replica set and records a level there. It does nothing on other nodes than
// the master.
func (s *Service) raise(ctx context.Context, to feature.Level) error {
	member := s.o.Storage
	if member == nil || member.Level() >= to || member.Status().State != engine.Master {
		return nil
	}
	select {
	case s.raising <- struct{}{}:
		defer func() { <-s.raising }()
	case <-ctx.Done():
		return ctx.Err()
	}
	// A member that was filled during a migration does not know of it, so every replica set is searched.
	if member.Level() == feature.Base {
		if err := s.migrate(ctx); err != nil {
			return err
		}
	}
	return member.RaiseLevel(ctx, to)
}

// migrate returns nil once the replica set has no rows of feature.First.
func (s *Service) migrate(ctx context.Context) error {
	member := s.o.Storage
	// A bucket that was on its way when the cluster stopped may still arrive, or stay. No other move begins meanwhile.
	if counts := member.BucketCounts(); member.Status().Migrating && counts[shard.Sending]+counts[shard.Receiving] > 0 {
		return legacy.ErrMoving
	}
	partitions, err := legacy.Partitions(ctx, member)
	if err != nil || len(partitions) == 0 {
		return err
	}
	began := time.Now()
	s.progress.begin(partitions)
	// These are warnings because the node takes no calls meanwhile, and there is no way back.
	s.o.Logger.Warn("migrating the data of release 15dfdb1; it is safe to stop the node meanwhile", "partitions", len(partitions), "tasks", s.progress.total.Load())
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(parallel)
	for _, p := range partitions {
		group.Go(func() error {
			for {
				tasks, finished, err := p.Step(ctx, member, stepRows)
				if err != nil {
					return fmt.Errorf("partition %q: %w", p.Key, err)
				}
				if s.progress.done.Add(tasks); s.progress.due() {
					s.o.Logger.Warn("migrating", "progress", s.progress.String())
				}
				if finished {
					return nil
				}
			}
		})
	}
	if err := group.Wait(); err != nil {
		return err
	}
	s.o.Logger.Warn("the migration is finished", "partitions", len(partitions), "took", time.Since(began).Round(time.Millisecond))
	return nil
}

// progress counts the tasks of a migration.
type progress struct {
	done, total atomic.Int64
	reported    atomic.Pointer[time.Time]
}

func (p *progress) begin(partitions []legacy.Partition) {
	var done, total int64
	for _, part := range partitions {
		done, total = done+part.Migrated, total+part.Tasks
	}
	p.done.Store(done)
	p.total.Store(total)
}

// due reports whether it is time for another line in the log. The first call only starts the wait.
func (p *progress) due() bool {
	last, now := p.reported.Load(), time.Now()
	return (last == nil || now.Sub(*last) >= reportEvery) && p.reported.CompareAndSwap(last, &now) && last != nil
}

func (p *progress) String() string {
	done, total := p.done.Load(), p.total.Load()
	return fmt.Sprintf("%d of %d tasks (%d %%)", done, total, 100*done/max(total, 1))
}

// noteMigrations finds a replica set none of whose running members has seen the end of its migration. It needs s.mu.
func (s *Service) noteMigrations(nodes []membership.Node) {
	for _, n := range nodes {
		if n.Levels.Stored > feature.First {
			s.migrated[n.ReplicaSet] = true
		}
	}
	set := ""
	for _, n := range nodes {
		if n.Levels.Stored == feature.First && !s.migrated[n.ReplicaSet] {
			set = n.ReplicaSet
		}
	}
	s.unmigrated.Store(&set)
}

// Ready returns an error while the data of any replica set is being migrated. Until then a queue may look emptier than
// it is, so the node must not take calls.
func (s *Service) Ready() error {
	set := *s.unmigrated.Load()
	if set == "" {
		return nil
	}
	how := "that needs a master, which logs the progress"
	if s.progress.total.Load() > 0 && s.o.Storage.ReplicaSet() == set {
		how = s.progress.String()
	}
	return reason.New(codes.Unavailable, reason.NotReady, nil, "replica set %s has yet to finish migrating the data of release 15dfdb1: %s", set, how)
}
