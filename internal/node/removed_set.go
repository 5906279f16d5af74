package node

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// A replica set is removed while its nodes are down or cut off, so only the others know. If its buckets were
// force-created elsewhere, it must not serve its own copies when it returns. If its name was given to a new
// replica set, it must not run at all.

// removalTimeout is how long a node waits for the other masters. It cannot wait for good, because a replica set
// has to work while others are down.
const removalTimeout = time.Second

// fenceStart keeps a member with data from serving until lift is called, if there are other replica sets to ask.
func (n *Member) fenceStart(t *topology) (lift func()) {
	if sets, _ := t.Sets(); n.Storage == nil || len(sets) < 2 || len(n.Storage.Status().Members) == 0 {
		return func() {}
	}
	return n.Storage.FenceStart()
}

// watchRemoval fences this node's member while its replica set is removed and has buckets that others have taken
// over. It calls asked after every round of questions.
func (n *Member) watchRemoval(ctx context.Context, asked func()) {
	var remaining []string
	var logged time.Time
	for {
		changed := n.Router.Changed() // a removal changes the metadata of the other masters
		sets, latest, complete := n.askWhetherRemoved(ctx)
		if !n.checkGeneration(ctx, latest) {
			return
		}
		// The last report stays in force while those who made it are down.
		if sets != nil {
			remaining = sets
		}
		if remaining != nil {
			if err := n.Storage.FenceRemoved(ctx, remaining); err == nil {
				remaining = nil
			} else if time.Since(logged) > time.Minute {
				logged = time.Now()
				n.logger.Warn("this node's replica set was removed from the store; keep its data directory", "replicaset", n.config.ReplicaSet, "err", err)
			}
		}
		asked()
		if !pace.Sleep(ctx, stalePause) {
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

// checkGeneration stops the store, which ends the node, if its data is of a generation before latest. It reports
// whether the member may go on.
func (n *Member) checkGeneration(ctx context.Context, latest uint64) bool {
	for {
		own, known := n.Storage.Generation()
		if own >= latest {
			return true
		}
		if known {
			break
		}
		// A starting member stays fenced until it has applied enough of its log to tell.
		if !pace.Sleep(ctx, stalePause) {
			return false
		}
	}
	c := n.config
	remedy := n.Storage.Status().HowToSwitch(c.Engine.Dir)
	why := fmt.Errorf("replica set %[1]s was removed from the store and its name was used again, and this node has data from before that. "+
		"It stops and keeps its data. To join the new replica set, %[2]s, start the node, and if it is not a member run: switchyard shard add-member %[1]s %[3]s",
		c.ReplicaSet, remedy, c.Name)
	n.Storage.HoldBack(why)
	return false
}

// askWhetherRemoved returns the remaining replica sets if a master says that this node's was removed, the latest
// generation of its name, and whether all masters have answered.
func (n *Member) askWhetherRemoved(ctx context.Context) (remaining []string, latest uint64, complete bool) {
	if len(n.Storage.Status().Members) == 0 {
		return nil, 0, true // an empty node has no buckets to fence
	}
	ctx, cancel := context.WithTimeout(ctx, removalTimeout)
	defer cancel()
	own := n.config.ReplicaSet
	others := slices.DeleteFunc(n.Router.RouteAll(), func(set string) bool { return set == own })
	said := make([]*v1.StorageInfoResponse, len(others))
	var asking sync.WaitGroup
	for i, set := range others {
		asking.Go(func() {
			// An error leaves the answer nil.
			_ = n.Router.OnMaster(ctx, set, func(ctx context.Context, c v1.StorageServiceClient) (err error) {
				said[i], err = c.StorageInfo(ctx, &v1.StorageInfoRequest{})
				return err
			})
		})
	}
	asking.Wait()
	latest = n.Router.Generation(own) // the successor may be the only replica set that is left
	for _, info := range said {
		latest = max(latest, info.GetGenerations()[own])
		if engine.State(info.GetEngineState()) == engine.Master && slices.Contains(info.GetRemovedReplicaSets(), own) {
			remaining = info.GetKnownReplicaSets()
		}
	}
	return remaining, latest, !slices.Contains(said, nil)
}
