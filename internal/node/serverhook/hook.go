package serverhook

import (
	"context"
	"log/slog"

	"github.com/hashicorp/memberlist"

	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/base/testclock"
	"github.com/switchyard-dev/switchyard/internal/frontend"
	"github.com/switchyard-dev/switchyard/internal/net/sockets"
	"github.com/switchyard-dev/switchyard/internal/node"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftengine"
)

// Options are what a server for tests has beyond its configuration. The zero value is an ordinary server.
type Options struct {
	// Development keeps relays from giving it the outbox of a production server.
	Development bool
	// Clock needs a single node with its data in memory.
	Clock *testclock.Clock
	// Around, if set, sees the calls that the frontend has checked.
	Around func(frontend.Backend) frontend.Backend
	// Opened, if set, is shown the node's core before it serves.
	Opened func(node.Core)
	// Network, Gossip and Disk, if set, replace the sockets and the disk of the machine.
	Network sockets.Network
	Gossip  memberlist.NodeAwareTransport
	Disk    raftengine.Disk
	// BeginAt, if set, is the feature level of a new cluster, as if an older release had created it.
	BeginAt feature.Level
}

// New is server.NewContext with options: it takes a server.Config and returns a *server.Server. Package server sets it.
var New func(ctx context.Context, config any, logger *slog.Logger, o Options) (any, error)
