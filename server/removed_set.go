package server

import (
	"context"
	"slices"
	"sync"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/backoff"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
)

// A replica set is removed while its nodes are down or cut off, so only the others know. If its buckets were
// force-created elsewhere, it must not serve its own copies when it returns.

// removalPatience is how long a node waits for the other masters. It cannot wait for good, because a replica set
// has to work while others are down.
const removalPatience = time.Second

// fenceStart keeps a member with data from serving until lift is called, if there are other replica sets to ask.
func (n *member) fenceStart(t *topology) (lift func()) {
	if sets, _ := t.Sets(); n.storage == nil || len(sets) < 2 || len(n.storage.Status().Members) == 0 {
		return func() {}
	}
	return n.storage.FenceStart()
}

// watchRemoval fences this node's member while its replica set is removed and has buckets that others have taken
// over. It calls asked after every round of questions.
func (n *member) watchRemoval(ctx context.Context, asked func()) {
	var remaining []string
	var logged time.Time
	for {
		changed := n.router.Changed() // a removal changes the metadata of the other masters
		sets, complete := n.askWhetherRemoved(ctx)
		// The last report stays in force while those who made it are down.
		if sets != nil {
			remaining = sets
		}
		if remaining != nil {
			if err := n.storage.FenceRemoved(ctx, remaining); err == nil {
				remaining = nil
			} else if time.Since(logged) > time.Minute {
				logged = time.Now()
				n.logger.Warn("the replica set of this node was removed from the store; keep its data directory", "replicaset", n.config.Cluster.ReplicaSet, "err", err)
			}
		}
		asked()
		if !backoff.Sleep(ctx, stalePause) {
			return
		}
		var again <-chan time.Time
		if !complete || sets != nil || remaining != nil {
			again = time.After(lookPause)
		}
		select {
		case <-changed:
		case <-again:
		case <-ctx.Done():
			return
		}
	}
}

// askWhetherRemoved returns the remaining replica sets if a master says that this node's was removed, and reports
// whether all masters have answered.
func (n *member) askWhetherRemoved(ctx context.Context) (remaining []string, complete bool) {
	if len(n.storage.Status().Members) == 0 {
		return nil, true // an empty node has no buckets to fence
	}
	ctx, cancel := context.WithTimeout(ctx, removalPatience)
	defer cancel()
	own := n.config.Cluster.ReplicaSet
	others := slices.DeleteFunc(n.router.RouteAll(), func(set string) bool { return set == own })
	said := make([]*v1.StorageInfoResponse, len(others))
	var asking sync.WaitGroup
	for i, set := range others {
		asking.Go(func() {
			// An error leaves the answer nil.
			_ = n.router.OnMaster(ctx, set, func(ctx context.Context, c v1.StorageServiceClient) (err error) {
				said[i], err = c.StorageInfo(ctx, &v1.StorageInfoRequest{})
				return err
			})
		})
	}
	asking.Wait()
	for _, info := range said {
		if engine.State(info.GetEngineState()) == engine.Master && slices.Contains(info.GetRemovedReplicaSets(), own) {
			remaining = info.GetKnownReplicaSets()
		}
	}
	return remaining, !slices.Contains(said, nil)
}
