package queues

import (
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

// Peers finds the owner of any partition. Implementations are safe for concurrent
// use.
type Peers interface {
	// Owner returns the way to the partition's owner: the Engine itself when it is
	// in this process (local), else a client. It looks nothing up over the network.
	// An error means that there is no owner at the moment; it should carry the
	// reason NOT_READY.
	Owner(id routing.Partition) (service v1.MatchingServiceServer, local bool, err error)
}

// OwnerNamer is implemented by Peers whose nodes have names.
type OwnerNamer interface {
	// OwnerName returns the name of the node that owns a partition, or "" if there is none at the moment.
	OwnerName(id routing.Partition) string
}
