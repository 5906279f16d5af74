package node

import (
	"cmp"
	"context"
	"errors"
	"syscall"
	"time"

	"github.com/switchyard-dev/switchyard/internal/net/sockets"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftengine"
	"github.com/switchyard-dev/switchyard/internal/shard/membership"
)

// minHeartbeatCall is the least time that a replica gets to answer a heartbeat.
const minHeartbeatCall = 500 * time.Millisecond

// heartbeatTimeout is how long the members of a Raft group wait for each other.
func (o Options) heartbeatTimeout() time.Duration {
	return max(cmp.Or(o.Gossip.Detection, membership.DefaultDetection), raftengine.DefaultHeartbeatTimeout)
}

// silence is how long a router waits for a member's reports, a call for a sign of life from a partition's owner, and a member on
// PostgreSQL for its master's commits. All are rarer than heartbeats, so it is longer than the detection time, and never below
// its default.
func (o Options) silence() time.Duration {
	return max(o.Gossip.Detection, membership.DefaultDetection) * 4 / 3
}

// refuses reports whether a node's port refuses connections.
func (o Options) refuses(ctx context.Context, address string) bool {
	conn, err := sockets.OrSystem(o.Network).Dial(ctx, address)
	if err == nil {
		_ = conn.Close()
	}
	return errors.Is(err, syscall.ECONNREFUSED)
}
