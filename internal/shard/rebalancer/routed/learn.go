package routed

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// Replica sets can be removed, and their names used again, while one without buckets is silent. When that one returns,
// it copies the records of the others. It would otherwise wait for replica sets that no longer exist.

// runLearn calls learn whenever the cluster changes, until ctx ends.
func (s *store) runLearn(ctx context.Context) {
	for pace.Sleep(ctx, rememberAgain) {
		changed := s.router.Changed()
		if err := s.learn(ctx); err != nil && ctx.Err() == nil {
			s.log.LogAttrs(ctx, slog.LevelWarn, "cannot record the removal of a replica set; retrying", slog.Any("err", err))
		}
		select {
		case <-ctx.Done():
		case <-changed:
		case <-time.After(rememberIdle):
		}
	}
}

// learn records the removals and generations that other masters know, if this node is a master.
func (s *store) learn(ctx context.Context) (err error) {
	cluster := s.storage.ClusterID()
	if cluster == "" || !s.Master() {
		return nil
	}
	others := slices.DeleteFunc(s.router.RouteAll(), func(name string) bool { return name == s.storage.ReplicaSet() })
	said := map[string]*v1.StorageInfoResponse{}
	for _, a := range askAll(ctx, s.router, others) {
		if a.info.GetClusterId() == cluster {
			said[a.name] = a.info
		}
	}
	ctx, cancel := context.WithTimeout(ctx, askTime)
	defer cancel()
	for _, info := range said {
		err = errors.Join(err, s.learnRemovals(ctx, info, said), s.learnGenerations(ctx, info))
	}
	return err
}

// learnRemovals records the removals in a report. A replica set that has buckets stays, as in router.RemovedSets.
func (s *store) learnRemovals(ctx context.Context, info *v1.StorageInfoResponse, said map[string]*v1.StorageInfoResponse) (err error) {
	removed := s.storage.RemovedReplicaSets()
	own := s.storage.Generations()
	for _, name := range info.GetRemovedReplicaSets() {
		generation := info.GetGenerations()[name]
		recorded := own[name] > generation || (own[name] == generation && slices.Contains(removed, name))
		if !recorded && name != s.storage.ReplicaSet() && !router.HasBuckets(said[name]) {
			err = errors.Join(err, s.storage.ForgetReplicaSet(ctx, name, generation))
		}
	}
	return err
}

// learnGenerations records the names in a report that were used again.
func (s *store) learnGenerations(ctx context.Context, info *v1.StorageInfoResponse) (err error) {
	own := s.storage.Generations()
	for _, name := range info.GetKnownReplicaSets() {
		if generation := info.GetGenerations()[name]; generation > own[name] && name != s.storage.ReplicaSet() {
			err = errors.Join(err, s.storage.RememberReplicaSet(ctx, name, generation))
		}
	}
	return err
}
