package node

import (
	"context"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/internal/shard/membership"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// stalePause is the time between two attempts to drop the stale buckets of a recovered replica set.
const stalePause = 200 * time.Millisecond

// dropStaleBuckets lifts the fence of a recovered replica set as soon as all others have said which buckets they have.
func (n *Member) dropStaleBuckets(ctx context.Context) {
	n.awaitStrangers(ctx)
	var logged time.Time
	var last string
	for n.Storage.Recovering() {
		info := n.Router.Info(ctx)
		others := otherSets(info, n.config.ReplicaSet, slices.Concat(n.Storage.KnownReplicaSets(), n.Storage.Status().Neighbours))
		if s := n.Storage.Status(); len(info.ReplicaSets) == 1 && len(s.Neighbours) == 0 && n.isolated(s) {
			others = nil
		}
		err := n.Storage.DropStaleBuckets(ctx, others)
		if err == nil || !pace.Sleep(ctx, stalePause) {
			return
		}
		if time.Since(logged) > time.Minute || err.Error() != last {
			logged, last = time.Now(), err.Error()
			n.logger.Warn("the recovered replica set serves no buckets yet", "replicaset", n.config.ReplicaSet, "err", err)
		}
	}
}

// strangerTime is how long running nodes may take to try their seeds again.
const strangerTime = 12 * time.Second

// awaitStrangers gives the nodes of later replica sets time to find a recovered one. Without a directory, a node does not remember
// them, and they are not among its seeds.
func (n *Member) awaitStrangers(ctx context.Context) {
	stranger := func(o membership.Node) bool { return o.ReplicaSet != n.config.ReplicaSet }
	for end := time.Now().Add(strangerTime); n.Storage.Recovering() && !n.config.hasDirectory() && time.Now().Before(end); {
		if slices.ContainsFunc(n.Members.View().Nodes(), stranger) {
			end = time.Now() // One more pause lets the router follow.
		}
		if !pace.Sleep(ctx, stalePause) {
			return
		}
	}
}

// otherSets returns the replica sets that may own buckets besides the recovered one, own. What that one
// remembers is not enough, because it may have missed that replica sets were added or removed.
func otherSets(info router.Info, own string, remembered []string) []string {
	var sets, gone []string
	for i := range info.ReplicaSets {
		f := &info.ReplicaSets[i]
		if f.Master != "" {
			gone = append(gone, f.Gone...)
		}
		// Empty nodes that have not been added yet have no buckets, and no master to ask.
		empty := len(f.Remains.Holders)+len(f.Remains.Damaged) == 0 && len(f.Answering()) == len(f.Members)
		if f.Name != own && !empty {
			sets = append(append(sets, f.Name), f.Known...)
		}
	}
	for _, name := range remembered {
		if !slices.Contains(gone, name) {
			sets = append(sets, name)
		}
	}
	slices.Sort(sets)
	return slices.DeleteFunc(slices.Compact(sets), func(name string) bool { return name == own })
}
