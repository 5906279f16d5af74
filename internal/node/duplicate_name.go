package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/switchyard-dev/switchyard/internal/membership"
)

// A data directory that is copied takes the identity of its member along. When both are started, each would vote
// with the vote of the other, and confirm what only the other one keeps. So a node whose name is taken keeps out of its
// replica set. One that was killed and comes back at another address gets in as soon as the others know that it
// was dead. One that runs on a copy never does: it ends, and marks its data.

const (
	// namesakePause is between two looks at a node of the same name.
	namesakePause = 200 * time.Millisecond
	// namesakeDetections is how long a namesake that cannot be asked must be seen to count as alive, in multiples of
	// the time that it takes to detect a dead node.
	namesakeDetections = 10
)

var errNotJoined = errors.New("the node has not contacted the others yet")

// watchNamesake lets this node's member take part in its replica set, except while another living node
// has its name, until this node has joined the cluster.
func (n *Member) watchNamesake(ctx context.Context) {
	tick := time.NewTicker(namesakePause)
	defer tick.Stop()
	for {
		other, taken := n.Members.Namesake()
		if !taken {
			n.raft.KeepOut(nil)
		} else {
			n.raft.KeepOut(fmt.Errorf("there is another node %q, at %s", other.Name, other.InternalAddress))
			if n.isCopy(ctx, other) {
				if err := n.Storage.HoldBack(copied(n.config, other)); err != nil {
					n.logger.Error("a node is still running on a copy of another node's data", "err", err)
				}
				return
			}
		}
		select {
		case <-n.Members.Joined():
			n.raft.KeepOut(nil)
			return
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// isCopy tells whether this node and its namesake run on the same data.
func (n *Member) isCopy(ctx context.Context, other membership.Namesake) bool {
	if other.Member == "" || other.ReplicaSet != n.config.ReplicaSet {
		return false
	}
	same, err := n.raft.Namesake(ctx, other.InternalAddress)
	switch status.Code(err) {
	case codes.OK:
		return same
	case codes.Unavailable, codes.DeadlineExceeded:
		return len(n.Storage.Status().Members) > 0 && other.Last.Sub(other.First) > namesakeDetections*n.config.Gossip.Detection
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
