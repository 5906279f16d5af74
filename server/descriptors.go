package server

import "github.com/switchyard-dev/switchyard/internal/shard/membership"

// The table files that the store keeps open, at most and at least.
const (
	maxStoreFiles = 4096
	minStoreFiles = 64
)

// maxClusterConns limits the connections to cluster.listen.
const maxClusterConns = 16384

// shares are the file descriptors of the store's tables, and of the connections to each listener.
type shares struct{ store, public, admin, cluster, gossip int }

// descriptors divides the process's file descriptors. The store gets its share first, so that no number of
// connections can keep it from writing its log.
func (c Config) descriptors() shares {
	limit := int(min(descriptorLimit(), 1<<30))
	s := shares{store: max(minStoreFiles, min(maxStoreFiles, limit/4)), admin: max(1, min(adminConns, limit/16))}
	if c.clustered() {
		s.cluster, s.gossip = max(8, min(maxClusterConns, limit/8)), max(4, min(membership.DefaultMaxConns, limit/32))
	}
	// These are for the log, snapshots, the admin address, connections to other nodes and the runtime.
	reserve := min(1024, limit/4)
	if c.Console.Listen != "" {
		reserve += s.admin // The console's address gets as many as the admin address.
	}
	s.public = max(8, min(c.Connections.Max, limit-s.store-reserve-s.cluster-s.gossip))
	return s
}
