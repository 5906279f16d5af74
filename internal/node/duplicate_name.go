package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/switchyard-dev/switchyard/internal/shard/membership"
)

// A copy of a data directory has the same member identity. If both ran, they would share one vote, and each would
// acknowledge writes that only it stores. So a node whose name is taken stays out of its replica set. A node that
// restarts at a new address joins once the others see that its old self is dead. A node on a copy never joins: it
// marks its data and exits.

const (
	// namesakePause is the interval between checks for a node with the same name.
	namesakePause = 200 * time.Millisecond
	// namesakeDetections is how long an unreachable namesake must stay in gossip to count as alive, in multiples of the
	// failure detection time.
	namesakeDetections = 10
)

var errNotJoined = errors.New("the node has not contacted the others yet")

// watchNamesake keeps this member out of its replica set while another live node has its name. It returns once the
// node has joined the cluster.
func (n *Member) watchNamesake(ctx context.Context) {
	tick := time.NewTicker(namesakePause)
	defer tick.Stop()
	for {
		// A node that has not heard of the original yet lets a copy in, so having joined proves nothing.
		joined := isClosed(n.Members.Joined())
		other, met := n.Members.LastNamesake()
		if met {
			n.raft.KeepOut(fmt.Errorf("there is another node %q, at %s", other.Name, other.InternalAddress))
			if n.isCopy(ctx, other, joined) {
				n.Storage.HoldBack(copied(n.config, other))
				return
			}
		}
		if joined || !met {
			n.raft.KeepOut(nil)
		}
		if joined {
			return
		}
		select {
		case <-n.Members.Joined():
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// isCopy tells whether this node and its namesake run on the same data.
func (n *Member) isCopy(ctx context.Context, other membership.Namesake, joined bool) bool {
	if other.Member == "" || other.ReplicaSet != n.config.ReplicaSet {
		return false
	}
	same, err := n.raft.Namesake(ctx, other.InternalAddress)
	switch status.Code(err) {
	case codes.OK:
		return same
	case codes.Unavailable, codes.DeadlineExceeded:
		return !joined && len(n.Storage.Status().Members) > 0 && other.Last.Sub(other.First) > namesakeDetections*n.config.Gossip.Detection
	}
	return false
}

func copied(c Options, other membership.Namesake) error {
	return fmt.Errorf("replica set %s: another node %q, at %s, runs on the same data as this one: the data directory of one of the two, here %s, is a copy. "+
		"Both would share one vote and acknowledge tasks that only the other stores, so this node stays out of service and keeps its data. "+
		"Start it with an empty data directory, which the other members will rebuild, and with a unique name if the other node is to keep running. "+
		"Only if the rest of the replica set is lost and this is the best remaining copy, stop all its nodes and run: switchyard recover %s",
		c.ReplicaSet, c.Name, other.InternalAddress, c.Engine.Dir, c.Engine.Dir)
}
